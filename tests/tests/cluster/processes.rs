//! Failure tests with real processes: `kill -9` of the leader, and a leader that resumes after
//! SIGSTOP and must not ack in its expired term.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::load::{Plan, Traffic, run};
use fanfare_tests::process::Processes;
use fanfare_tests::wait::until;
use fanfare_tests::wire::session::Node;

const TIMEOUT: Duration = Duration::from_secs(120);
const TEST_TIMEOUT: Duration = Duration::from_secs(600);

fn plan() -> Plan {
    let mut plan = Plan::story();
    plan.seconds = 15;
    plan.rate = 300;
    plan.topics = 12;
    plan.subscribers = 24;
    plan.streams = 3;
    plan
}

fn block_on(story: impl Future<Output = Result<()>>) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async { tokio::time::timeout(TEST_TIMEOUT, story).await })?
}

#[test]
fn a_process_killed_and_started_again_loses_nothing() -> Result<()> {
    block_on(async {
        let plan = Plan {
            kill_at: Some(4),
            start_at: Some(9),
            ..plan()
        };
        let outcome = run(&plan).await?;
        ensure!(outcome.is_clean(), "{outcome}");
        Ok(())
    })
}

#[test]
fn a_suspended_leader_process_sends_no_false_ack_when_it_resumes() -> Result<()> {
    block_on(async {
        let dir = tempfile::tempdir()?;
        let cluster = Processes::start(3, dir.path(), 4).await?;
        let nodes: Vec<Node> = cluster.nodes.iter().map(|n| n.node.clone()).collect();
        let plan = Plan {
            seconds: Plan::story().seconds,
            ..plan()
        };
        let traffic = Traffic::start(&plan, &nodes).await?;
        traffic.acks(200, TIMEOUT).await?;
        let sleeper = cluster.nodes.first().context("no node")?;
        traffic.fault("stop", &sleeper.name);
        sleeper.signal("STOP")?;
        traffic.acks(300, TIMEOUT).await?;
        sleeper.signal("CONT")?;
        traffic.acks(200, TIMEOUT).await?;
        let (outcome, _) = traffic.finish().await?;
        ensure!(outcome.is_clean(), "{outcome}");
        Ok(())
    })
}

#[test]
fn sigterm_ends_a_process_cleanly() -> Result<()> {
    block_on(async {
        let dir = tempfile::tempdir()?;
        let mut cluster = Processes::single(dir.path()).await?;
        let node = &mut cluster.nodes[0];
        node.signal("TERM")?;
        let code = node.exited(TIMEOUT).await?;
        ensure!(code == Some(0), "exit code {code:?}\n{}", node.tail());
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
    block_on(async {
        let dir = tempfile::tempdir()?;
        let mut cluster = Processes::start(3, dir.path(), 4).await?;
        cluster.kill_all()?;
        let node = &mut cluster.nodes[0];
        for so_far in ["listening", "started"] {
            std::fs::write(node.log(), "")?;
            node.start()?;
            let said = || async {
                node.tail()
                    .contains(so_far)
                    .then_some(())
                    .context("not yet")
            };
            until(so_far, TIMEOUT, said).await?;
            node.signal("TERM")?;
            let code = node.exited(TIMEOUT).await?;
            ensure!(code == Some(0), "exit code {code:?}\n{}", node.tail());
            let hung = node.tail().contains("took too long");
            ensure!(!hung, "{}", node.tail());
        }
        Ok(())
    })
}

#[test]
fn a_wiped_disk_is_refused_with_an_explanation() -> Result<()> {
    block_on(async {
        let dir = tempfile::tempdir()?;
        let mut cluster = Processes::start(3, dir.path(), 4).await?;
        let node = &mut cluster.nodes[1];
        node.kill()?;
        std::fs::remove_dir_all(node.data())?;
        node.start()?;
        let code = node.exited(TIMEOUT).await?;
        ensure!(
            code.is_some_and(|code| code != 0),
            "exit code {code:?}\n{}",
            node.tail()
        );
        ensure!(node.tail().contains("lost its data"), "{}", node.tail());
        Ok(())
    })
}
