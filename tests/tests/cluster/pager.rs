//! What the commands report to an operator when a node hangs, is cloned, or has just joined.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::operator::{Said, fanfare};
use fanfare_tests::process::{Process, Processes};
use fanfare_tests::wait::until;

const SOON: Duration = Duration::from_secs(120);
const STORY: Duration = Duration::from_secs(600);

fn block_on(story: impl Future<Output = Result<()>>) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async { tokio::time::timeout(STORY, story).await })?
}

/// Runs a command against these nodes.
async fn ask(args: &[&str], nodes: &[Process]) -> Result<Said> {
    let endpoints: Vec<String> = nodes.iter().map(|node| node.node.grpc.clone()).collect();
    fanfare(args, &endpoints, SOON).await
}

/// Waits until `cluster status` prints this text.
async fn shown(what: &str, nodes: &[Process]) -> Result<()> {
    until(what, SOON, || async {
        let said = ask(&["cluster", "status"], nodes).await?.done()?;
        ensure!(said.stdout.contains(what), "{said}");
        Ok(())
    })
    .await
}

#[test]
fn commands_show_the_other_nodes_while_one_hangs() -> Result<()> {
    block_on(async {
        let dir = tempfile::tempdir()?;
        let cluster = Processes::start(3, dir.path(), 4).await?;
        let nodes = &cluster.nodes;
        ask(&["cluster", "status", "--wait", "2m"], nodes)
            .await?
            .done()?;
        nodes[0].signal("STOP")?;
        shown("silent", nodes).await?;
        shown(" 4 of 4 shards have a leader", nodes).await?;
        for command in [
            "topic create news",
            "topic list",
            "topic show news",
            "topic set new.> --retain-count 7",
            "topic rules",
            "cluster shards",
            "cluster upgrade",
            "cluster repair metadata",
            "top",
            "topic delete news",
        ] {
            let args: Vec<&str> = command.split(' ').collect();
            // Retry a change whose outcome is unknown, as its error message advises.
            until(command, SOON, || async {
                let said = ask(&args, nodes).await?;
                let again = said.stderr.contains("outcome_unknown");
                ensure!(!again, "{said}");
                Ok::<_, anyhow::Error>(said)
            })
            .await?
            .done()?;
        }
        // The sessions of the hung node cannot be listed, but those of the others are.
        let said = ask(&["sessions"], nodes).await?;
        ensure!(
            said.code == Some(1) && said.stderr.contains("no response from n1"),
            "{said}"
        );
        nodes[0].signal("CONT")
    })
}

#[test]
fn a_healthy_cluster_survives_the_loss_of_any_node() -> Result<()> {
    block_on(async {
        let dir = tempfile::tempdir()?;
        let mut cluster = Processes::single(dir.path()).await?;
        cluster.add("n2")?;
        cluster.add("n3")?;
        // Wait for the other nodes to appear, because a single node already counts as stable.
        shown(" n2 ", &cluster.nodes[..1]).await?;
        shown(" n3 ", &cluster.nodes[..1]).await?;
        let said = ask(&["cluster", "status", "--wait", "5m"], &cluster.nodes).await?;
        let said = said.done()?;
        ensure!(!said.stdout.contains("no vote"), "{said}");
        cluster.nodes[0].kill()?;
        let left = &cluster.nodes[1..];
        shown("silent", left).await?;
        until("a leader of every shard", SOON, || async {
            let said = ask(&["cluster", "status", "--json"], left).await?.done()?;
            let view: serde_json::Value = serde_json::from_str(&said.stdout)?;
            let shards = view["shards"].as_array().context("no shards")?;
            ensure!(
                shards.iter().all(|shard| shard["leader"].is_u64()),
                "{said}"
            );
            Ok(())
        })
        .await
    })
}

#[test]
fn a_stopped_node_that_does_not_return_is_reported_as_silent() -> Result<()> {
    block_on(async {
        let dir = tempfile::tempdir()?;
        let mut cluster = Processes::start(3, dir.path(), 4).await?;
        ask(&["cluster", "status", "--wait", "2m"], &cluster.nodes)
            .await?
            .done()?;
        for stopped in [2, 1] {
            let node = &mut cluster.nodes[stopped];
            node.signal("TERM")?;
            node.exited(SOON).await?;
        }
        // The second node to stop recorded that the first had not come back.
        let log = std::fs::read_to_string(cluster.nodes[1].log())?;
        ensure!(log.contains("start n3 first"), "{log}");
        shown("n3 was stopped and has not come back", &cluster.nodes).await
    })
}

#[test]
fn a_node_without_a_cluster_says_what_to_do() -> Result<()> {
    block_on(async {
        let dir = tempfile::tempdir()?;
        let cluster = Processes::unmade(2, dir.path(), None)?;
        until("the expected output", SOON, || async {
            let said = ask(&["cluster", "status"], &cluster.nodes).await?;
            ensure!(said.stderr.contains("fanfare cluster init"), "{said}");
            ensure!(!said.stderr.contains("Is it running?"), "{said}");
            Ok(())
        })
        .await
    })
}
