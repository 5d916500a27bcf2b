//! Makes every task and actor of a node fail in turn. Either it is restarted, or its node exits
//! with a reason. No shard may stop accepting messages, and no subscriber may stop receiving them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_host::FailPoints;
use fanfare_server::dev::Act;
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::wait;
use fanfare_tests::wire::http;
use fanfare_tests::wire::session::Transport;
use fanfare_workload::shard_of;
use futures_util::future::try_join_all;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::support::{TIMEOUT, next_attached, subscribe};

/// The timeout for a message. A node that is about to exit may never respond.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to wait for a part to run again. Some run only once.
const RERUN_TIMEOUT: Duration = Duration::from_secs(1);
const SHARDS: u32 = 2;

/// The source location where a part is spawned, or that of its fail point.
type Part = (&'static str, u32);

/// Fails the targeted part the next time that it runs.
#[derive(Default)]
struct FailureInjector {
    seen: Mutex<BTreeSet<Part>>,
    aimed: watch::Sender<Option<Part>>,
}

impl FailureInjector {
    fn fail_points(self: &Arc<Self>) -> FailPoints {
        let injector = Arc::clone(self);
        FailPoints::new(move |at| {
            let part = (at.file(), at.line());
            injector.seen().insert(part);
            injector.aimed.send_if_modified(|aimed| {
                let hit = *aimed == Some(part);
                if hit {
                    *aimed = None;
                }
                hit
            })
        })
    }

    fn seen(&self) -> parking_lot::MutexGuard<'_, BTreeSet<Part>> {
        self.seen.lock()
    }

    /// Waits until the part has failed. Returns false if it did not run again.
    async fn hits(&self, part: Part) -> Result<bool> {
        let mut aimed = self.aimed.subscribe();
        self.aimed.send_replace(Some(part));
        let hit = aimed.wait_for(Option::is_none);
        match tokio::time::timeout(RERUN_TIMEOUT, hit).await {
            Ok(hit) => hit.map(|_| true).context("no failure is armed"),
            Err(_) => Ok(self.aimed.send_replace(None).is_none()),
        }
    }
}

/// A topic of each shard.
fn topics() -> Vec<String> {
    let of = |shard| {
        let mut names = (0..).map(|number| format!("topic.{number}"));
        names.find(|name| shard_of(name, SHARDS) == shard)
    };
    (0..SHARDS).filter_map(of).collect()
}

/// Verifies that every shard accepts a message through each node and that a subscriber there
/// receives it. Meanwhile it restarts exited nodes as an init system would, since a node may exit
/// shortly after the cause. Returns their exit reasons.
async fn verify_all_shards(cluster: &Cluster) -> Result<Vec<String>> {
    let (topics, reasons) = (topics(), Mutex::new(Vec::new()));
    let is_healthy = || async {
        let ended = restart_exited_nodes(cluster).await?;
        let all = || reasons.lock();
        all().extend(ended);
        let ways = (0..3).flat_map(|at| topics.iter().map(move |topic| (at, topic)));
        try_join_all(ways.map(|(at, topic)| is_healthy(cluster, at, topic))).await
    };
    wait::until("every shard to be healthy", TIMEOUT, is_healthy).await?;
    Ok(reasons.into_inner())
}

async fn is_healthy(cluster: &Cluster, at: usize, topic: &str) -> Result<()> {
    let node = cluster.node(at);
    let delivered = async {
        let mut session = subscribe(Transport::Ws, node, topic, "latest").await?;
        next_attached(&mut session).await?;
        let sent = http::publish(&node.edge, topic, "hello").await?;
        loop {
            let received = session.message().await?;
            if received.position.to_string() == sent {
                return Ok(());
            }
        }
    };
    let way = || format!("{topic} through n{}", at + 1);
    let received = wait::within("a message to be delivered", MESSAGE_TIMEOUT, delivered).await;
    received.flatten().with_context(way)
}

/// Restarts the nodes that have exited and returns their exit reasons.
async fn restart_exited_nodes(cluster: &Cluster) -> Result<Vec<String>> {
    let mut reasons = Vec::new();
    while let Some(why) = cluster.ended() {
        let name = why.split(' ').next().unwrap_or_default();
        let number: usize = name.trim_start_matches('n').parse()?;
        cluster.act(number - 1, Act::Kill).await?;
        cluster.act(number - 1, Act::Start).await?;
        reasons.push(why);
    }
    Ok(reasons)
}

#[test]
fn every_shard_survives_the_failure_of_any_node_component() -> Result<()> {
    let injector = Arc::new(FailureInjector::default());
    let setup = Setup {
        shards: SHARDS,
        fail_points: (0..3).map(|_| injector.fail_points()).collect(),
        ..Setup::of(3)
    };
    Cluster::run_with(setup, async |cluster| {
        verify_all_shards(cluster).await?;
        let (mut tried, mut hits) = (BTreeSet::new(), 0);
        loop {
            let next = injector.seen().difference(&tried).next().copied();
            let Some(part) = next else { break };
            tried.insert(part);
            // Generate traffic, so that the part has a reason to run.
            let (hit, busy) = tokio::join!(injector.hits(part), verify_all_shards(cluster));
            let named = || format!("when {part:?} was to fail");
            let mut reasons = busy.with_context(named)?;
            if !hit? {
                continue;
            }
            hits += 1;
            let named = || format!("after {part:?} had failed ({reasons:?})");
            let later = verify_all_shards(cluster).await.with_context(named)?;
            reasons.extend(later);
            for why in &reasons {
                ensure!(why.contains("a component of the node failed"), "{why}");
            }
        }
        // The last failure may end its node after the last check of the shards.
        for why in restart_exited_nodes(cluster).await? {
            ensure!(why.contains("a component of the node failed"), "{why}");
        }
        ensure!(hits > 15, "{hits} of {} parts failed", tried.len());
        Ok(())
    })
}
