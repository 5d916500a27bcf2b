//! Nodes detect replicas of a shard whose states differ although their logs are identical.

use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Result, ensure};
use fanfare_core::shard::{Command, Entry, Shard};
use fanfare_server::barrier::Barriers;
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::wait::until;

use crate::support::{TIMEOUT, metric_total};

#[test]
fn a_diverged_replica_is_detected_through_heartbeats() -> Result<()> {
    let left = AtomicU32::new(5);
    let spoils = move |_, _, state: &mut Shard| {
        // Once, after a few entries, apply an entry that is not in the log.
        let count = |n: u32| n.checked_sub(1);
        if state.begun() && left.try_update(Ordering::Relaxed, Ordering::Relaxed, count) == Ok(1) {
            let entry = Entry {
                running_ms: 0,
                command: Command::ReserveEpochs(1),
            };
            state.apply(state.applied(), &entry);
        }
    };
    let usual = Barriers::default;
    let setup = Setup {
        barriers: vec![usual(), usual(), usual().with_corruption_hook(spoils)],
        ..Setup::of(3)
    };
    Cluster::run_with(setup, async |cluster| {
        // The shard may refuse publishes once the divergence is detected, which can be before the
        // last one.
        let published = cluster.publish(0, "news", 1..=50).await.map(drop);
        until("a node to report the divergence", TIMEOUT, || async {
            let found = metric_total(cluster, "fanfare_replicas_diverged_total").await?;
            ensure!(found > 0.0, "no node reports it; published: {published:?}");
            Ok(())
        })
        .await
    })
}
