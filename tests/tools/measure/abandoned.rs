//! The writers of many open topics die together with a leader. Every reader and a hook must then get one
//! `abandoned` for each topic.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use fanfare_client::{Event, Machine, Position, Since, SubscribeOptions, Subscriber, TopicName};
use fanfare_core::end::EndReason;
use fanfare_tests::process::Processes;
use fanfare_tests::wait;
use fanfare_tests::wire::grpc::pb::hook_admin_client::HookAdminClient;
use fanfare_tests::wire::grpc::{self, pb};
use fanfare_tests::wire::seen::{position, text};
use fanfare_tests::wire::session::TRANSPORTS;
use http_body_util::{BodyExt as _, Empty};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use crate::cost::publish_all;
use crate::stream::small_draft;
use crate::testbed::{TIMEOUT, endpoints, put_end_rule, start_three};

/// The most topics that a session may have.
const SESSION_TOPICS: usize = 100;
/// The messages of each topic before its writer dies.
const WORDS: u64 = 3;

/// The topics with the positions of their `abandoned` messages.
type Ends = BTreeSet<(String, Position)>;

/// The time until all readers know that their topics are abandoned, after `kill -9` of a leader.
#[derive(Clone, Debug, clap::Args)]
pub struct AbandonedPlan {
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u64).range(1..))]
    pub topics: u64,
    /// The rule `end_after`, in seconds.
    #[arg(long, default_value_t = 5)]
    pub end_after: u64,
}

/// Runs the measurement and returns its report. Fails unless all readers get the same single ends.
pub async fn abandoned(plan: &AbandonedPlan) -> Result<String> {
    let (dir, count) = (tempfile::tempdir()?, plan.topics);
    let mut cluster = start_three(dir.path(), None).await?;
    let end_after = Duration::from_secs(plan.end_after);
    put_end_rule(&cluster, end_after).await?;
    let bodies = create_hook(&cluster).await?;
    let name = |number: u64| format!("run.{}", number % count);
    let topics = (0..count).map(|number| name(number).parse());
    let topics = topics.collect::<Result<Vec<TopicName>, _>>()?;
    let (machine, mut readers) = (Machine::real(), JoinSet::new());
    for transport in TRANSPORTS {
        for topics in topics.chunks(SESSION_TOPICS) {
            let options = SubscribeOptions {
                from: Since::Earliest,
                transports: vec![transport],
                ..SubscribeOptions::new(topics.to_vec())
            };
            let subscriber = Subscriber::new(machine.clone(), endpoints(&cluster), options);
            let reading = Box::pin(read(subscriber, topics.len()));
            readers.spawn(async move { (transport, reading.await, Instant::now()) });
        }
    }
    let victim = cluster.leader_of(0).await?;
    publish_all(&cluster, WORDS * count, |number| small_draft(name(number))).await?;
    cluster.nodes[victim].kill()?;
    let (killed, limit) = (Instant::now(), end_after + TIMEOUT);

    let at_hook = wait::until("every end at the hook", limit, || async {
        let ends = posted_ends(&bodies.lock())?;
        ensure!(ends.len() >= topics.len(), "{} have arrived", ends.len());
        Ok(ends)
    });
    at_hook.await?;
    let mut report = format!(
        "{count} topics with an `end_after` of {end_after:?}; from the kill until the last end \
         arrived\nhook: {:.1?}",
        killed.elapsed()
    );
    let mut by_transport = BTreeMap::<String, (Ends, Instant)>::new();
    for (transport, ends, at) in wait::within("the readers", limit, readers.join_all()).await? {
        let entry = by_transport.entry(transport.to_string());
        let (all, last) = entry.or_insert((Ends::new(), at));
        all.extend(ends?);
        *last = at.max(*last);
    }
    let posted = posted_ends(&bodies.lock())?;
    ensure!(posted.len() == topics.len(), "a topic has ended twice");
    for (transport, (ends, last)) in by_transport {
        ensure!(ends == posted, "{transport} and the hook got other ends");
        write!(report, "\n{transport}: {:.1?}", last.duration_since(killed))?;
    }
    Ok(report)
}

/// Reads until each of the subscriber's topics has ended, directly after an `abandoned` message.
async fn read(mut subscriber: Subscriber, topics: usize) -> Result<Ends> {
    let (mut abandoned, mut ends) = (BTreeMap::new(), Ends::new());
    while ends.len() < topics {
        match subscriber.next().await? {
            Event::Message(received) => {
                let (topic, message) = (received.topic, received.message);
                ensure!(!abandoned.contains_key(&topic), "{topic} has continued");
                if message.content.meta.end() == Some(EndReason::Abandoned) {
                    abandoned.insert(topic, message.position);
                }
            }
            Event::TopicEnded(end) => {
                let (Some(EndReason::Abandoned), Some(at)) = (end.end(), abandoned.get(&end.topic))
                else {
                    bail!("not abandoned: {end:?}");
                };
                ends.insert((end.topic.to_string(), *at));
            }
            Event::Gap(gap) => bail!("{gap:?}"),
            Event::Attached(_) | Event::Resuming { .. } => {}
        }
    }
    Ok(ends)
}

/// Creates a hook for the ends, with an endpoint on loopback. Returns the bodies of its requests.
async fn create_hook(cluster: &Processes) -> Result<Arc<Mutex<Vec<Bytes>>>> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let request = pb::CreateHookRequest {
        name: "ends".to_owned(),
        url: format!("http://{}/", listener.local_addr()?),
        ends: vec!["run.*".to_owned()],
        ..pb::CreateHookRequest::default()
    };
    let bodies = Arc::default();
    tokio::spawn(serve(listener, Arc::clone(&bodies)));
    let channel = grpc::channel(&cluster.nodes[0].node.grpc).await?;
    HookAdminClient::new(channel).create(request).await?;
    Ok(bodies)
}

async fn serve(listener: TcpListener, bodies: Arc<Mutex<Vec<Bytes>>>) {
    while let Ok((stream, _)) = listener.accept().await {
        let bodies = Arc::clone(&bodies);
        let service = service_fn(move |request| respond(request, Arc::clone(&bodies)));
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}

async fn respond(
    request: Request<Incoming>,
    bodies: Arc<Mutex<Vec<Bytes>>>,
) -> Result<Response<Empty<Bytes>>, hyper::Error> {
    let body = request.into_body().collect().await?.to_bytes();
    bodies.lock().push(body);
    Ok(Response::new(Empty::new()))
}

/// A hook gets a message at least once, so a repeat at the same position is no second end.
fn posted_ends(bodies: &[Bytes]) -> Result<Ends> {
    let mut ends = Ends::new();
    for body in bodies {
        let body: Value = serde_json::from_slice(body)?;
        for item in body["items"].as_array().into_iter().flatten() {
            ensure!(item["end"] == "abandoned", "the hook got {item}");
            ends.insert((text(item, "topic")?, position(item, "position")?));
        }
    }
    Ok(ends)
}
