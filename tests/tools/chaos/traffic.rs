//! The clients of a run: gRPC and HTTP publishers, and subscribers that switch node and transport.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use anyhow::{Context as _, Result};
use fanfare_checker::{Line, Rule, RunSettings};
use fanfare_client::{Admin, Machine};
use fanfare_host::TcpListener;
use fanfare_tests::load::clients::{Clients, ENDLESS};
use fanfare_tests::load::users::{self, IDLE_TIMEOUT};
use fanfare_tests::wire::grpc::{self, pb};
use fanfare_workload::outbound::{OutboundReaders, ReaderOptions};
use fanfare_workload::tenants::{self, FLOOD_PREFIX, Flood};
use fanfare_workload::{Node, PublisherOptions, Start, shard_of};

use super::cluster::SHARDS;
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
pub(super) fn setup(plan: &Plan) -> RunSettings {
    let rule = |topic: String| Rule {
        retain_count: Some(if topic.ends_with(".0") { FEW } else { MANY }),
        topic,
        ..Rule::default()
    };
    let mut run = RunSettings {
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
        ..RunSettings::default()
    };
    // An older binary has no quotas, and keeps its history in memory, where the budget may trim it.
    if plan.old_binary.is_none() {
        run.whole = topics()[1..DURABLE].to_vec();
        run.flood = plan.flooded_share().map(|_| FLOOD_PREFIX.to_owned());
        run.quotas = tenants::quotas();
    }
    // The containers inherit this variable.
    match std::env::var_os("FANFARE_RAFT__ELECTION") {
        Some(_) => users::with_slow_nodes(run),
        None => run,
    }
}

/// Returns true for what the tenants have observed. Their refusals and large messages are intended,
/// and would distort the figures of the other clients.
pub(super) fn is_of_tenants(line: &Line) -> bool {
    [tenants::FLOODER, tenants::LIMITED].contains(&line.by.as_str())
}

/// Returns the shard that has the fewest of the topics that retain everything, but at least one.
fn flooded_shard() -> u32 {
    let whole = topics().into_iter().take(DURABLE).skip(1);
    let shards = Vec::from_iter(whole.map(|topic| shard_of(&topic, SHARDS)));
    let topics_in = |shard: &u32| shards.iter().filter(|other| *other == shard).count();
    shards.iter().copied().min_by_key(topics_in).unwrap_or(0)
}

/// Starts the tenants that exceed their quotas, and the flood if the plan has one.
async fn start_tenants(plan: &Plan, node: &Node, clients: &mut Clients) -> Result<()> {
    let (env, stop) = (clients.env.clone(), clients.stop_publishing.clone());
    let admin = Admin::new(env.machine.clone(), &node.endpoints("http"));
    tenants::put_quotas(&admin).await?;
    let limited = tenants::limited(env.clone(), stop.clone());
    clients.publishers.spawn(limited.run());
    if let Some(share) = plan.flooded_share() {
        tenants::put_flood_rule(&admin, share).await?;
        let flood = Flood {
            shard: flooded_shard(),
            shards: SHARDS,
            // Without faults, it would fill the share in half of the run.
            bytes_per_second: 2 * share / plan.seconds().max(60),
        };
        clients.publishers.spawn(flood.publisher(env, stop).run());
    }
    Ok(())
}

/// Sets the topic rules and starts the clients. `accepted_invalid` counts the drafts that were
/// accepted although they must be rejected.
pub(super) async fn start(
    plan: &Plan,
    nodes: &[Node],
    accepted_invalid: &Arc<AtomicU64>,
) -> Result<Clients> {
    let first = nodes.first().context("no node")?;
    let durable_bytes = BYTES.min(plan.flooded_share().unwrap_or(BYTES));
    for (pattern, class, count) in [
        ("chaos.news.>", pb::Class::Durable, MANY),
        ("chaos.news.0", pb::Class::Durable, FEW),
        ("chaos.live.>", pb::Class::Ephemeral, MANY),
        ("chaos.live.0", pb::Class::Ephemeral, FEW),
    ] {
        // A rule may not exceed a shard's share, which is small for topics in memory.
        let bytes = match plan.old_binary {
            Some(_) => Some(BYTES_IN_MEMORY),
            None => (class == pb::Class::Durable).then_some(durable_bytes),
        };
        grpc::retain(&first.grpc, pattern, class, count, bytes).await?;
    }
    let mut clients = Clients::new(Machine::real(), nodes, ENDLESS, SETTLE);
    let topics = Arc::new(topics());
    // An older binary may have no hooks.
    if plan.old_binary.is_none() {
        let options = ReaderOptions {
            url: format!("http://{ENDPOINT}"),
            topics: topics[..DURABLE].to_vec(),
            rooms: vec!["room.*".to_owned()],
            ends: plan.actions().end_writers > 0,
            lossy: true,
        };
        let (env, stop) = (clients.env.clone(), clients.stop_publishing.clone());
        let publisher = OutboundReaders::publisher(env.clone(), stop.clone());
        let listener = TcpListener::bind(ENDPOINT).await?;
        clients.outbound = Some(OutboundReaders::start(env, listener, options, stop).await?);
        clients.publishers.spawn(publisher.run());
        Box::pin(start_tenants(plan, first, &mut clients)).await?;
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
    clients.start_actions(plan.actions()).await?;
    clients.users.start(plan.people, &clients.env);
    Ok(clients)
}
