//! The clients of a run: gRPC and HTTP publishers, and subscribers that switch node and transport.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use anyhow::{Context as _, Result};
use fanfare_checker::{Event, Line, Rule, Run};
use fanfare_client::Machine;
use fanfare_host::TcpListener;
use fanfare_tests::load::clients::{Clients, ENDLESS};
use fanfare_tests::load::users::{self, IDLE_TIMEOUT};
use fanfare_tests::wire::grpc::{self, pb};
use fanfare_workload::outbound::{OutboundReaders, ReaderOptions};
use fanfare_workload::{Node, PublisherOptions, Start};

use super::edges::EdgeContainer;
use super::http_publisher::HttpPublisher;
use super::plan::Plan;

pub(super) const DURABLE: usize = 8;
const EPHEMERAL: usize = 4;
/// Messages that the first topic of each class keeps.
const FEW: u64 = 200;
const MANY: u64 = 1_000_000;
/// Bytes that each durable topic retains, which is more than a run publishes to it.
const BYTES: u64 = 256 << 20;
/// The same with an older binary, which keeps history in memory.
const BYTES_IN_MEMORY: u64 = 16 << 20;
/// The bytes of history files for each publish, on average. Seven of twelve topics retain everything,
/// and a message takes about 720 bytes.
pub(super) const RETAINED_PER_PUBLISH: u64 = 420;
/// The number of gRPC streams, which send half of all drafts, and of HTTP publishers, two of which
/// are pinned to a node.
const STREAMS: usize = 3;
const HTTP_PUBLISHERS: usize = 5;
const PINNED: usize = 2;
/// How long subscribers have to catch up after publishing ends.
const SETTLE: Duration = Duration::from_secs(60);
/// T_heal (C26).
pub(super) const HEAL: Duration = Duration::from_secs(30);
/// The driver's address on the clients' network, where hooks and devices receive their requests.
pub(super) const ENDPOINT: &str = "172.31.0.1:8000";

/// The topics: the durable ones first.
pub(super) fn topics() -> Vec<String> {
    let durable = (0..DURABLE).map(|n| format!("chaos.news.{n}"));
    let ephemeral = (0..EPHEMERAL).map(|n| format!("chaos.live.{n}"));
    durable.chain(ephemeral).collect()
}

/// Describes the cluster's configuration for the checker.
pub(super) fn setup() -> Run {
    let rule = |topic: String| Rule {
        retain_count: Some(if topic.ends_with(".0") { FEW } else { MANY }),
        topic,
        ..Rule::default()
    };
    let run = Run {
        replicas: 3,
        heal_ms: u64::try_from(HEAL.as_millis()).unwrap_or(u64::MAX),
        rules: topics().into_iter().map(rule).collect(),
        // After packet loss, TCP can back off for longer than the ping timeout (7 s). Reconnecting
        // then takes another 1.5 s.
        relink_ms: 8_500,
        edge_nodes: EdgeContainer::all()
            .into_iter()
            .map(|edge| edge.node.edge)
            .collect(),
        ..Run::default()
    };
    // The containers inherit this variable.
    match std::env::var_os("FANFARE_RAFT__ELECTION") {
        Some(_) => users::with_slow_nodes(run),
        None => run,
    }
}

/// Describes the replicas that have lost the beginning of a topic that retains everything. The
/// checker would accept that, because a budget may trim any topic.
pub(super) fn trimmed_early(lines: &[Line]) -> Vec<String> {
    let whole = &topics()[1..DURABLE];
    let describe = |line: &Line| {
        let Event::Final {
            node, topic, start, ..
        } = &line.event
        else {
            return None;
        };
        (*start > 1 && whole.contains(topic))
            .then(|| format!("{topic} begins at offset {start} on {node}"))
    };
    lines.iter().filter_map(describe).collect()
}

/// Sets the topic rules and starts the clients. `accepted_invalid` counts the drafts that were
/// accepted although they must be rejected.
pub(super) async fn start(
    plan: &Plan,
    nodes: &[Node],
    accepted_invalid: &Arc<AtomicU64>,
) -> Result<Clients> {
    let address = &nodes.first().context("no node")?.grpc;
    for (pattern, class, count) in [
        ("chaos.news.>", pb::Class::Durable, MANY),
        ("chaos.news.0", pb::Class::Durable, FEW),
        ("chaos.live.>", pb::Class::Ephemeral, MANY),
        ("chaos.live.0", pb::Class::Ephemeral, FEW),
    ] {
        // A rule may not exceed a shard's share, which is small for topics in memory.
        let bytes = match plan.old_binary {
            Some(_) => Some(BYTES_IN_MEMORY),
            None => (class == pb::Class::Durable).then_some(BYTES),
        };
        grpc::retain(address, pattern, class, count, bytes).await?;
    }
    let mut clients = Clients::new(Machine::real(), nodes, ENDLESS, SETTLE);
    let topics = Arc::new(topics());
    // An older binary may have no hooks.
    if plan.old_binary.is_none() {
        let options = ReaderOptions {
            url: format!("http://{ENDPOINT}"),
            topics: topics[..DURABLE].to_vec(),
            rooms: vec!["room.*".to_owned()],
            lossy: true,
        };
        let (env, stop) = (clients.env.clone(), clients.stop_publishing.clone());
        let publisher = OutboundReaders::publisher(env.clone(), stop.clone());
        let listener = TcpListener::bind(ENDPOINT).await?;
        clients.outbound = Some(OutboundReaders::start(env, listener, options, stop).await?);
        clients.publishers.spawn(publisher.run());
    }
    let interval = |publishers: usize| {
        let rate = plan.rate as f64 / 2.0 / publishers as f64;
        Duration::from_secs_f64(1.0 / rate.max(0.1))
    };
    for _ in 0..STREAMS {
        let options = PublisherOptions {
            interval: interval(STREAMS),
            payload_bytes: 256,
            idle_timeout: Some(IDLE_TIMEOUT),
            ..PublisherOptions::default()
        };
        clients.publish(topics.to_vec(), options);
    }
    for n in 0..HTTP_PUBLISHERS {
        let publisher = HttpPublisher {
            name: format!("h{n}"),
            topics: topics.clone(),
            home: n,
            pinned: n < PINNED,
            pace: interval(HTTP_PUBLISHERS),
            env: clients.env.clone(),
            stop: clients.stop_publishing.clone(),
            stopped_at: Arc::default(),
            accepted_invalid: accepted_invalid.clone(),
        };
        clients.publishers.spawn(publisher.run());
    }
    for n in 0..plan.subscribers {
        let start = if n % 5 == 0 {
            Start::Latest
        } else {
            Start::Earliest
        };
        clients.subscribe(&topics[n % topics.len()], &users::roaming(start))?;
    }
    clients.users.start(plan.people, &clients.env);
    Ok(clients)
}
