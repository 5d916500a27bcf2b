//! A node that was down until the others purged the log that it needs catches up from snapshots.
//! Also checks that the log stays within its size limit.

use anyhow::{Result, ensure};
use fanfare_server::dev::Act;
use fanfare_tests::cluster::Logs;
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::load::{Plan, Traffic};
use fanfare_tests::wait;

use crate::support::{TIMEOUT, load_plan, metric, verify_load, wait_for_count};

const SHARDS: u32 = 4;

/// Sizes that a few seconds of load fill several times.
const LOGS: Logs = Logs {
    segment: 1 << 20,
    snapshot_after: 256 << 10,
    budget: 4 << 20,
};

fn plan() -> Plan {
    Plan {
        payload: 16 << 10,
        ..load_plan(300, 12, 12, 6)
    }
}

/// Waits until these nodes must have purged entries written from now on, because one shard's share
/// of the traffic exceeds the size of the log.
async fn purged(cluster: &Cluster, nodes: &[usize], traffic: &Traffic) -> Result<()> {
    let before = traffic.events().acks();
    wait::until("logs that begin later", TIMEOUT, || async {
        let acks = traffic.events().acks() - before;
        let part = acks as f64 * plan().payload as f64 / f64::from(SHARDS);
        for &node in nodes {
            let bytes = metric(cluster.ops(node), "fanfare_log_bytes").await?;
            ensure!(bytes < part, "{bytes} of {part} bytes at node {node}");
        }
        Ok(())
    })
    .await
}

#[test]
fn a_node_behind_purged_logs_comes_back_by_snapshots() -> Result<()> {
    let setup = Setup {
        logs: Some(LOGS),
        shards: SHARDS,
        ..Setup::of(3)
    };
    Cluster::run_with(setup, async |cluster| {
        let traffic = Traffic::start(&plan(), cluster.nodes()).await?;
        traffic.acks(100, TIMEOUT).await?;
        let away = (cluster.leader_of("load.0").await? + 1) % 3;
        traffic.fault("kill", "follower");
        cluster.kill(away).await?;
        let others = [(away + 1) % 3, (away + 2) % 3];
        purged(cluster, &others, &traffic).await?;
        cluster.start_node(away).await?;
        wait_for_count(cluster.ops(away), "fanfare_snapshots_installed_total").await?;
        // Only a growing log needs a snapshot, so keep the traffic running until every node has
        // written one, including the node that just came back.
        for node in 0..3 {
            wait_for_count(cluster.ops(node), "fanfare_snapshots_written_total").await?;
        }
        verify_load(traffic).await?;
        for node in 0..3 {
            let is_bounded = |bytes: f64| bytes <= LOGS.budget as f64;
            wait::for_metric(cluster.ops(node), "fanfare_log_bytes", TIMEOUT, is_bounded).await?;
        }
        // Restart all nodes at once, from their snapshots and the log after them.
        cluster.act_on_all(Act::Kill).await?;
        cluster.act_on_all(Act::Start).await?;
        let leader = cluster.leader_of("load.0").await?;
        cluster.publish(leader, "load.0", 1..=1).await
    })
}
