//! Checks presence during a rolling upgrade from a release without it. Until the feature level is
//! raised, new nodes must reject presence requests as old nodes do, without side effects.
//! Afterwards presence must work on every node without a restart.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use fanfare_tests::load::{Operator, print_progress};
use fanfare_tests::wait;
use fanfare_tests::wire::grpc::{self, pb};
use fanfare_tests::wire::machine;
use fanfare_tests::wire::presence::{self, Connection, QueryTransport, Visit};
use fanfare_tests::wire::refused::Refused;
use fanfare_tests::wire::seen::Seen;
use fanfare_tests::wire::session::{Begin, Node, Session, TRANSPORTS, Transport};
use fanfare_tests::wire::ws::Ws;
use serde_json::json;

const TOPIC: &str = "upgrade.here";
const MEMBERS: &str = "$members.upgrade.here";
/// The command that a new node's error must suggest.
pub(super) const ADVICE: &str = "fanfare cluster upgrade";
/// The counters that increase when a node loses a link.
const BREAKS: [&str; 2] = [
    "fanfare_reattached_total",
    "fanfare_publish_links_lost_total",
];
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// How a node refuses each request for presence.
pub(super) struct Refusals(BTreeMap<String, Refused>);

impl Refusals {
    /// `None` if the node offers presence.
    pub(super) async fn of(node: &Node) -> Result<Option<Self>> {
        if offers_presence(node).await? {
            return Ok(None);
        }
        let mut all = BTreeMap::new();
        let mut record = |what: String, result: Result<()>| {
            let Err(why) = result else {
                bail!("{what} is not refused at {}", node.edge);
            };
            let refused = why.downcast::<Refused>().context(what.clone())?;
            all.insert(what, refused);
            Ok(())
        };
        for transport in TRANSPORTS {
            let joined = join(transport, node, "early").await;
            record(format!("a join over {transport}"), joined.map(drop))?;
        }
        for transport in [Transport::Ws, Transport::Sse, Transport::Poll] {
            let followed = follow(transport, node).await;
            record(format!("{MEMBERS} over {transport}"), followed.map(drop))?;
        }
        let result = query_members(QueryTransport::Http, node).await;
        record("/v1/members".to_owned(), result.map(drop))?;
        Ok(Some(Self(all)))
    }

    /// Verifies that a new node returns the same codes as an old one, and suggests the fix.
    async fn verify_same_on(&self, node: &Node) -> Result<()> {
        let new = Self::of(node).await?;
        let new = new.with_context(|| format!("{} offers presence", node.edge))?;
        for ((what, old), new) in self.0.iter().zip(new.0.values()) {
            // Early releases ask for a credential for system topics, although none would help.
            let is_corrected = matches!(&*old.code, "unauthenticated" | "forbidden")
                && new.code == "invalid_topic";
            ensure!(
                (old.code == new.code || is_corrected) && new.detail.contains(ADVICE),
                "{what}: the old release returns `{old}`, the new one `{new}`"
            );
        }
        // An old node has no comparable error here: it lacks the service and ignores the grant.
        let listed = query_members(QueryTransport::Grpc, node).await;
        let followed = follow(Transport::Grpc, node).await;
        for (what, result) in [
            ("Presence.List", listed.map(drop)),
            ("a subscription", followed.map(drop)),
            ("an API key", create_key(node, "here").await),
        ] {
            let why = result
                .err()
                .with_context(|| format!("{what} is not refused"))?;
            ensure!(format!("{why:#}").contains(ADVICE), "{what}: {why:#}");
        }
        Ok(())
    }
}

/// Verifies the rejections while the first `new` nodes are upgraded and the level is unchanged.
pub(super) async fn verify_no_presence(
    operator: &Operator<'_>,
    old: &Refusals,
    new: usize,
) -> Result<()> {
    let (new, others) = operator.cluster.nodes.split_at(new);
    let limit = operator.limit();
    // Retry, because a leader change can break links at any time. A link that these requests
    // break would break on every attempt.
    let undisturbed = wait::until_every("no link to break", limit, CHECK_INTERVAL, || async {
        let before = breaks(operator, new.len()).await?;
        for process in new {
            if let Err(wrong) = old.verify_same_on(&process.node).await {
                return Ok(Err(wrong.context(process.name.clone())));
            }
        }
        for process in others {
            Refusals::of(&process.node).await?;
        }
        operator.until_stable().await?;
        let after = breaks(operator, new.len()).await?;
        ensure!(before == after, "{before:?} became {after:?}");
        Ok(Ok(()))
    });
    undisturbed.await??;
    let (new, others) = (new.len(), others.len());
    print_progress(format!(
        "{new} new and {others} old nodes reject presence requests, and no link was lost"
    ));
    Ok(())
}

/// Returns the counters of all nodes, of which the first `new` have been upgraded.
async fn breaks(operator: &Operator<'_>, new: usize) -> Result<BTreeMap<String, f64>> {
    let mut all = BTreeMap::new();
    for (at, process) in operator.cluster.nodes.iter().enumerate() {
        for name in BREAKS {
            match process.metric(name).await {
                Ok(value) => drop(all.insert(format!("{name} of {}", process.name), value)),
                // The oldest binary lacks one of these counters.
                Err(_) if at >= new => {}
                Err(why) => return Err(why),
            }
        }
    }
    Ok(all)
}

/// Verifies presence after the level is raised: members join each node over every transport,
/// and every node lists all of them and none that was rejected earlier.
pub(super) async fn verify_presence(operator: &Operator<'_>) -> Result<()> {
    let limit = operator.limit();
    let (mut connections, mut joined) = (Vec::new(), BTreeSet::new());
    for process in &operator.cluster.nodes {
        let node = &process.node;
        wait::until("presence to be offered", limit, || async {
            ensure!(offers_presence(node).await?, "not at {}", process.name);
            Ok(())
        })
        .await?;
        // A long poll would delay the other joins until the first polls had expired.
        let quick = |transport: &Transport| *transport != Transport::LongPoll;
        for transport in TRANSPORTS.into_iter().filter(quick) {
            let id = format!("{}-{transport}", process.name);
            connections.push(join(transport, node, &id).await?);
            joined.insert(id);
        }
    }
    for process in &operator.cluster.nodes {
        let node = &process.node;
        for way in [QueryTransport::Http, QueryTransport::Grpc] {
            wait::until_every("the full list", limit, CHECK_INTERVAL, || async {
                let listed = query_members(way, node).await?;
                ensure!(listed == joined, "{} lists {listed:?}", process.name);
                Ok(())
            })
            .await?;
        }
        let event = follow(Transport::Ws, node).await?;
        ensure!(event == "$members", "{MEMBERS} begins with {event}");
    }
    // This name would be taken if a rejected request had created the key anyway.
    create_key(&operator.cluster.nodes[0].node, "here").await?;
    let count = joined.len();
    print_progress(format!(
        "{count} users have joined, and every node lists them"
    ));
    Ok(())
}

async fn join(transport: Transport, node: &Node, member: &str) -> Result<Connection> {
    let visit = Visit {
        topics: vec![TOPIC.to_owned()],
        member: Some(member.to_owned()),
        stay: Duration::from_secs(20),
        ..Visit::default()
    };
    Connection::open(&machine::current(), transport, node, &visit, || ()).await
}

/// Returns the IDs of the topic's members.
async fn query_members(via: QueryTransport, node: &Node) -> Result<BTreeSet<String>> {
    let (roll, _) = presence::query_members(&machine::current(), via, node, TOPIC).await?;
    Ok(roll.members.into_iter().map(|member| member.id).collect())
}

async fn offers_presence(node: &Node) -> Result<bool> {
    let mut ws = Ws::open(&node.edge, "").await?;
    let welcome = ws.request(&json!({"type": "hello"}), "welcome").await?;
    let mut features = welcome["features"].as_array().into_iter().flatten();
    Ok(features.any(|feature| feature == "presence"))
}

/// Subscribes to the topic's members and returns the event of the first message.
async fn follow(transport: Transport, node: &Node) -> Result<String> {
    // `Session` does not expose the detail of an error frame, so send the frames directly.
    if transport == Transport::Ws {
        let mut ws = Ws::open(&node.edge, "").await?;
        ws.request(&json!({"type": "hello"}), "welcome").await?;
        let subscribe = json!({"type": "subscribe", "id": 1, "topic": MEMBERS});
        ws.request(&subscribe, "subscribed").await?;
        return match Seen::from_json(&ws.frame().await?["items"][0])? {
            Seen::Message(first) => Ok(first.event.unwrap_or_default()),
            other => bail!("not a message: {other:?}"),
        };
    }
    let begin = Begin::From("latest".to_owned());
    let mut session = Session::open(transport, node, &[MEMBERS], &begin).await?;
    let first = wait::within("a message", Duration::from_secs(30), session.message()).await??;
    Ok(first.event.unwrap_or_default())
}

async fn create_key(node: &Node, name: &str) -> Result<()> {
    let request = pb::CreateKeyRequest {
        name: name.to_owned(),
        subscribe: vec![TOPIC.to_owned()],
        presence: vec![TOPIC.to_owned()],
        ..pb::CreateKeyRequest::default()
    };
    let mut admin = grpc::cluster_admin(&node.grpc).await?;
    admin
        .create_key(request)
        .await
        .map_err(Refused::from_status)?;
    Ok(())
}
