//! Faults and planned operations under load, on in-process nodes whose disks lose unsynced writes.
//! Nothing is lost. In leader transfers and rolling restarts, clients may only notice a delay, which
//! `fanfare-load --operations` measures.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use fanfare_checker::{Event, Line};
use fanfare_server::dev::Act;
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::load::Traffic;

use crate::support::{TIMEOUT, load_plan, verify_load};

/// One shard for each node to lead.
const SHARDS: u32 = 3;

/// Runs load while the test operates on the cluster; all nodes must be running at the end. Verifies
/// the contract, that each topic keeps its epoch, and that no edge gave up on a draft.
fn story(operate: impl AsyncFnOnce(&Cluster, &Traffic) -> Result<()>) -> Result<()> {
    no_edge_gave_up(&story_with_fault(operate)?)
}

/// Like `story`, for tests with a fault that may leave an edge without a response.
fn story_with_fault(
    operate: impl AsyncFnOnce(&Cluster, &Traffic) -> Result<()>,
) -> Result<Vec<Line>> {
    let mut seen = Vec::new();
    let setup = Setup {
        shards: SHARDS,
        ..Setup::of(3)
    };
    Cluster::run_with(setup, async |cluster| {
        let traffic = Traffic::start(&load_plan(120, 8, 16, 4), cluster.nodes()).await?;
        traffic.acks(100, TIMEOUT).await?;
        operate(cluster, &traffic).await?;
        traffic.acks(100, TIMEOUT).await?;
        seen = verify_load(traffic).await?;
        Ok(())
    })?;
    one_epoch(&seen)?;
    all_acked(&seen)?;
    Ok(seen)
}

fn one_epoch(lines: &[Line]) -> Result<()> {
    let mut epochs: BTreeMap<&str, u64> = BTreeMap::new();
    for line in lines {
        if let Event::Acked { topic, epoch, .. } = &line.event {
            let first = *epochs.entry(topic).or_insert(*epoch);
            ensure!(first == *epoch, "{topic}: epochs {first} and {epoch}");
        }
    }
    Ok(())
}

/// Verifies that an outcome was unknown only when the client's own stream ended.
fn no_edge_gave_up(lines: &[Line]) -> Result<()> {
    for line in lines {
        if let Event::Unknown { why, .. } = &line.event {
            ensure!(why == "the stream ended", "an edge gave up: {why}");
        }
    }
    Ok(())
}

/// Every draft is acked in the end.
fn all_acked(lines: &[Line]) -> Result<()> {
    let mut drafts: BTreeMap<&str, bool> = BTreeMap::new();
    let mut ops: BTreeMap<u64, &str> = BTreeMap::new();
    for line in lines {
        match &line.event {
            Event::Publish { op, draft, .. } => {
                ops.insert(*op, draft);
                drafts.entry(draft).or_default();
            }
            Event::Acked { op, .. } => {
                if let Some(draft) = ops.get(op) {
                    drafts.insert(draft, true);
                }
            }
            _ => {}
        }
    }
    let lost: Vec<_> = drafts.iter().filter(|(_, acked)| !**acked).collect();
    ensure!(lost.is_empty(), "never acked: {lost:?}");
    Ok(())
}

#[test]
fn every_shard_is_handed_over_to_each_node_and_back() -> Result<()> {
    story(async |cluster, traffic| {
        for to in [1, 2, 1, 0] {
            for shard in 0..SHARDS {
                traffic.fault("transfer", &format!("shard {shard} to node {to}"));
                cluster.transfer(shard, to).await?;
            }
            traffic.acks(40, TIMEOUT).await?;
        }
        Ok(())
    })
}

#[test]
fn a_rolling_restart_loses_nothing() -> Result<()> {
    story(async |cluster, traffic| {
        for at in 0..3 {
            traffic.fault("stop", &format!("node {at}"));
            cluster.act(at, Act::Stop).await?;
            traffic.acks(40, TIMEOUT).await?;
            cluster.start_node(at).await?;
            traffic.acks(40, TIMEOUT).await?;
        }
        Ok(())
    })
}

#[test]
fn nodes_that_stop_together_wait_for_no_successor_and_come_back() -> Result<()> {
    // A leader without a successor may leave an edge without a response; the publisher retries.
    story_with_fault(async |cluster, traffic| {
        traffic.fault("stop", "all");
        cluster.act_on_all(Act::Stop).await?;
        cluster.act_on_all(Act::Start).await
    })
    .map(drop)
}

#[test]
fn a_successor_that_is_killed_as_it_takes_over_leaves_the_shard_to_another() -> Result<()> {
    story_with_fault(async |cluster, traffic| {
        let topic = "load.0";
        let shard = cluster.shard_of(topic).await?;
        let old = cluster.leader_of_shard(shard).await?;
        let successor = (old + 1) % 3;
        traffic.fault("transfer", &format!("shard {shard} to node {successor}"));
        cluster.begin_transfer(shard, successor).await?;
        cluster.kill(successor).await?;
        traffic.acks(100, TIMEOUT).await?;
        cluster.new_leader_of(topic, successor).await?;
        cluster.start_node(successor).await
    })
    .map(drop)
}
