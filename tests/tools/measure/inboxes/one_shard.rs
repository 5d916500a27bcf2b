//! Whether a cluster of one shard has room for more subscribed topics and idempotency keys than one
//! of 16 shards has, and keeps them through failovers, snapshots and restarts.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use fanfare_client::PatternRules;
use fanfare_tests::load::status;
use fanfare_tests::process::{Process, Processes};
use fanfare_tests::wait;
use fanfare_tests::wire::grpc::pb::publisher_client::PublisherClient;
use fanfare_tests::wire::grpc::pb::subscribe_response::Event;
use fanfare_tests::wire::grpc::pb::subscriber_client::SubscriberClient;
use fanfare_tests::wire::grpc::{self, pb};
use tokio::task::JoinSet;

use super::transfer::{INSTALLED, lead_all, purge_logs};
use super::{Report, TIMEOUT, start, with_progress};
use crate::cost::publish_all;
use crate::stream::small_draft;
use crate::testbed::{ensure_descriptors, mib, put_rules};

/// The default of `edge.max_topics`.
const TOPICS_PER_SESSION: u64 = 100;
const KEYED_TOPICS: u64 = 1_000;
/// This many of the keys are sent again, spread evenly from the first to the last.
const CHECKED_KEYS: u64 = 2_000;

/// Subscribed topics and idempotency keys of one shard on three nodes.
#[derive(Clone, Debug, clap::Args)]
pub struct OneShardPlan {
    /// Topics with a subscriber. 0 skips this part.
    #[arg(long, default_value_t = 200_000)]
    pub topics: u64,
    /// Idempotency keys. 0 skips this part.
    #[arg(long, default_value_t = 4_000_000)]
    pub keys: u64,
}

/// Runs the measurement and returns its report. Fails if a message or a key is missing.
pub async fn one_shard(plan: &OneShardPlan) -> Result<String> {
    let mut report = Report::default();
    if plan.topics > 0 {
        Box::pin(serve_topics(plan.topics, &mut report)).await?;
    }
    if plan.keys > 0 {
        Box::pin(hold_keys(plan.keys, &mut report)).await?;
    }
    Ok(report.finish())
}

async fn serve_topics(count: u64, report: &mut Report) -> Result<()> {
    ensure_descriptors(count.div_ceil(TOPICS_PER_SESSION) as usize)?;
    let dir = tempfile::tempdir()?;
    let mut cluster = start(3, dir.path(), 1).await?;
    publish_round(&cluster, count, 0).await?;
    let leader = cluster.leader_of(0).await?;
    let address = cluster.nodes[(leader + 1) % 3].node.grpc.clone();
    let (mut sessions, received) = (JoinSet::new(), Arc::new(AtomicU64::new(0)));
    for first in (0..count).step_by(TOPICS_PER_SESSION as usize) {
        let earliest = |number: u64| pb::Start {
            topic: format!("user.{number}"),
            at: Some(pb::start::At::Earliest(true)),
            ..pb::Start::default()
        };
        let numbers = first..count.min(first + TOPICS_PER_SESSION);
        let request = pb::SubscribeRequest {
            topics: numbers.map(earliest).collect(),
            ..pb::SubscribeRequest::default()
        };
        let mut client = SubscriberClient::new(grpc::channel(&address).await?);
        let events = client.subscribe(request).await?.into_inner();
        sessions.spawn(count_messages(events, Arc::clone(&received)));
        until_received(&mut sessions, &received, first.saturating_sub(2_000)).await?;
    }
    until_received(&mut sessions, &received, count).await?;

    let began = Instant::now();
    publish_round(&cluster, count, 1).await?;
    until_received(&mut sessions, &received, 2 * count).await?;
    report.add(format!(
        "one shard delivered a new message to each of {count} subscribed topics in {:.0?}; {}",
        began.elapsed(),
        memory(&cluster)?
    ));

    let began = Instant::now();
    cluster.nodes[leader].kill()?;
    cluster.nodes[leader].start_ready().await?;
    publish_round(&cluster, count, 2).await?;
    until_received(&mut sessions, &received, 3 * count).await?;
    let took = began.elapsed();
    report.add(format!(
        "and another within {took:.0?} of kill -9 of its leader"
    ));
    Ok(())
}

async fn publish_round(cluster: &Processes, count: u64, round: u8) -> Result<()> {
    let draft = |number: u64| pb::Draft {
        payload: round.to_string().into(),
        ..small_draft(format!("user.{number}"))
    };
    publish_all(cluster, count, draft).await.map(drop)
}

/// Counts the different messages of a session. It ends only with an error.
async fn count_messages(
    mut events: tonic::Streaming<pb::SubscribeResponse>,
    received: Arc<AtomicU64>,
) -> Result<()> {
    // A publish without a key is stored twice if it has to be sent again.
    let mut seen = BTreeSet::new();
    loop {
        let response = events.message().await?.context("a session has ended")?;
        let items = match response.event {
            Some(Event::Items(items)) => items.items,
            Some(Event::Disconnect(why)) => bail!("a session was disconnected: {why:?}"),
            _ => continue,
        };
        for item in items {
            let message = match item.item {
                Some(pb::item::Item::Message(message)) => message,
                other => bail!("a subscriber has received {other:?}"),
            };
            if seen.insert((message.topic, message.payload.to_vec())) {
                received.fetch_add(1, Ordering::Relaxed);
            }
        }
    }
}

async fn until_received(
    sessions: &mut JoinSet<Result<()>>,
    received: &AtomicU64,
    count: u64,
) -> Result<()> {
    let done = || received.load(Ordering::Relaxed);
    let all = wait::until("the messages", TIMEOUT, || async {
        ensure!(done() >= count, "{} of {count} have arrived", done());
        Ok(())
    });
    tokio::select! {
        all = with_progress(("messages received", count), done, all) => all,
        Some(ended) = sessions.join_next() => ended?,
    }
}

fn keyed_draft(number: u64) -> pb::Draft {
    pb::Draft {
        key: number.to_string().into(),
        ..small_draft(format!("keyed.{}", number % KEYED_TOPICS))
    }
}

async fn hold_keys(count: u64, report: &mut Report) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut cluster = start(3, dir.path(), 1).await?;
    let mut rules = PatternRules::default();
    rules.rules.dedup_age = Some(Duration::from_secs(86_400));
    rules.rules.retain_count = Some(10);
    put_rules(&cluster, "keyed.*", &rules).await?;

    let (sent, began) = (AtomicU64::new(0), Instant::now());
    let publishing = publish_all(&cluster, count, |number| {
        sent.fetch_max(number, Ordering::Relaxed);
        keyed_draft(number)
    });
    let done = || sent.load(Ordering::Relaxed);
    let resent = with_progress(("keys", count), done, Box::pin(publishing)).await?;
    let mut elections = 0.0;
    for node in &cluster.nodes {
        elections += node.metric("fanfare_elections_total").await?;
    }
    report.add(format!(
        "one shard took {count} keys at {:.0} a second, with {resent} messages sent again and \
         {elections} elections; {}",
        count as f64 / began.elapsed().as_secs_f64(),
        memory(&cluster)?
    ));

    // The follower misses an entry that then leaves the logs, so it needs the leader's checkpoint.
    let leader = cluster.leader_of(0).await?;
    let follower = (leader + 1) % 3;
    cluster.nodes[follower].kill()?;
    is_duplicate(&cluster.nodes[leader], count).await?;
    purge_logs(&cluster).await?;
    let began = Instant::now();
    cluster.nodes[follower].start()?;
    wait::until("a snapshot", TIMEOUT, || async {
        let installed = cluster.nodes[follower].metric(INSTALLED).await?;
        ensure!(installed > 0.0, "none is installed");
        Ok(())
    })
    .await?;
    let took = began.elapsed();
    status::until_stable(&cluster, TIMEOUT).await?;
    lead_all(&cluster, follower, 1).await?;
    check_keys(&cluster.nodes[follower], count).await?;
    report.add(format!(
        "a follower started and received them in a snapshot in {took:.1?}, and knew them as the leader"
    ));

    cluster.kill_all()?;
    let began = Instant::now();
    cluster.nodes.iter_mut().try_for_each(Process::start)?;
    status::until_stable(&cluster, TIMEOUT).await?;
    let took = began.elapsed();
    check_keys(&cluster.nodes[0], count).await?;
    report.add(format!(
        "after kill -9 of all nodes, the cluster was back in {took:.1?}, and knew them too"
    ));
    Ok(())
}

async fn check_keys(node: &Process, count: u64) -> Result<()> {
    for nth in 0..CHECKED_KEYS {
        let number = nth * (count - 1) / (CHECKED_KEYS - 1);
        ensure!(is_duplicate(node, number).await?, "key {number} is lost");
    }
    Ok(())
}

/// Publishes the keyed message with this number, and returns true if it was stored before.
async fn is_duplicate(node: &Process, number: u64) -> Result<bool> {
    wait::until("a receipt", TIMEOUT, || async {
        let mut client = PublisherClient::new(grpc::channel(&node.node.grpc).await?);
        let request = pb::PublishRequest {
            draft: Some(keyed_draft(number)),
        };
        let receipt = client.publish(request).await?.into_inner().receipt;
        anyhow::Ok(receipt.context("no receipt")?.duplicate)
    })
    .await
}

fn memory(cluster: &Processes) -> Result<String> {
    let all = Vec::from_iter(cluster.resident()?.into_iter().map(mib));
    Ok(format!("the nodes have {all:.0?} MiB of memory"))
}
