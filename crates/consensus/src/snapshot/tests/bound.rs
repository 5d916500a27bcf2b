//! Tests that the node's log stays near its budget, whatever its followers do.

use super::*;

const BUDGET: u64 = 512 << 10;

#[tokio::test]
async fn an_unresponsive_follower_retains_the_log_for_a_while_and_then_gets_a_snapshot() {
    let (cluster, leader, _) = Cluster::on_threads(3, |options| {
        options.log_budget = BUDGET;
        options.snapshot_after = u64::MAX;
    })
    .await;
    let slow = ReplicaId(leader.0 % 3 + 1);
    let stalled = cluster.power(slow).of_log.hold(Operation::Sync);
    let member = &cluster[leader];
    let (mut count, mut peak) = (0, 0);
    while count < 60_000 {
        propose(&cluster, leader, count..count + 2_000).await;
        count += 2_000;
        let (_, all) = member.store.log().bytes();
        peak = peak.max(all);
        if member.group.due() == Some(Due::Full) {
            member.group.snapshot(Due::Full).await.unwrap();
        }
        if all > 2 * BUDGET {
            // The log is purged no later than when the follower's responses time out.
            soon("room in the log", || member.store.log().bytes().1 < BUDGET).await;
        }
    }
    assert!(peak < 3 * BUDGET, "{peak} bytes");
    drop(stalled);
    cluster[slow].holds(&numbers(count)).await;
}
