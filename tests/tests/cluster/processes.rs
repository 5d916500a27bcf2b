//! Failure tests with real processes: `kill -9` of the leader, and a leader that resumes after
//! SIGSTOP and must not ack in its expired term.

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::load::{Plan, Traffic, run};
use fanfare_tests::wait::until;
use fanfare_tests::wire::grpc;
use fanfare_workload::shard_of;

use super::membership::id;
use crate::support::{TIMEOUT, in_temp_dir, load_plan, verify_contract, with_node, with_processes};

#[test]
fn a_process_killed_and_started_again_loses_nothing() -> Result<()> {
    in_temp_dir(async |dir| {
        let plan = Plan {
            seconds: 15,
            kill_at: Some(4),
            start_at: Some(9),
            dir: Some(dir.to_owned()),
            pattern_readers: 2,
            ..load_plan(150, 12, 12, 3)
        };
        let outcome = run(&plan).await?;
        ensure!(outcome.is_clean(), "{outcome}");
        Ok(())
    })
}

#[test]
fn a_suspended_leader_process_sends_no_false_ack_when_it_resumes() -> Result<()> {
    with_processes(async |cluster| {
        let traffic = Traffic::start(&load_plan(150, 12, 12, 3), &cluster.endpoints()).await?;
        traffic.acks(100, TIMEOUT).await?;
        let shard = shard_of(&Plan::topic(0), 4);
        let leader = cluster.leader_of(shard).await?;
        let (sleeper, other) = (&cluster.nodes[leader], &cluster.nodes[(leader + 1) % 3]);
        traffic.fault("stop", &sleeper.name);
        sleeper.signal("STOP")?;
        until("another leader", TIMEOUT, || async {
            let view = grpc::view(&other.node.grpc).await?;
            let leader = view.shards[shard as usize].leader.context("no leader")?;
            ensure!(leader != id(&view, &sleeper.name)?, "it still leads");
            Ok(())
        })
        .await?;
        traffic.acks(300, TIMEOUT).await?;
        sleeper.signal("CONT")?;
        traffic.acks(100, TIMEOUT).await?;
        verify_contract(traffic).await
    })
}

#[test]
fn sigterm_ends_a_process_cleanly() -> Result<()> {
    with_node(&[], async |node| {
        node.stop(TIMEOUT).await?;
        // Every task must have reacted to the shutdown signal.
        let hung = node.tail().contains("ending tasks");
        ensure!(!hung, "{}", node.tail());
        Ok(())
    })
}

/// Starts one node of three and stops it: once as soon as it responds, and once while it looks for
/// the others.
#[test]
fn a_process_that_waits_for_its_peers_stops_on_request() -> Result<()> {
    with_processes(async |cluster| {
        cluster.kill_all()?;
        let node = &mut cluster.nodes[0];
        for so_far in ["listening", "started"] {
            std::fs::write(node.log(), "")?;
            node.start()?;
            node.wait_for_log(&[so_far]).await?;
            node.stop(TIMEOUT).await?;
            let hung = node.tail().contains("took too long");
            ensure!(!hung, "{}", node.tail());
        }
        Ok(())
    })
}
