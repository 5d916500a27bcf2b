//! What the commands report to an operator when a node hangs, is cloned, or has just joined.

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::operator::{CommandOutput, fanfare};
use fanfare_tests::process::{Process, Processes};
use fanfare_tests::wait::until;
use fanfare_tests::wire::grpc::{self, pb};

use crate::support::{TIMEOUT, contains, in_temp_dir, with_processes};

/// Runs a command against these nodes.
async fn run_command(args: &[&str], nodes: &[Process]) -> Result<CommandOutput> {
    let endpoints: Vec<String> = nodes.iter().map(|node| node.node.grpc.clone()).collect();
    fanfare(args, &endpoints, TIMEOUT).await
}

async fn wait_until_healthy(nodes: &[Process]) -> Result<CommandOutput> {
    let args = ["cluster", "status", "--wait", "5m"];
    run_command(&args, nodes).await?.done()
}

/// Waits until `cluster status` prints this text.
async fn wait_for_status(what: &str, nodes: &[Process]) -> Result<()> {
    until(what, TIMEOUT, || async {
        let output = run_command(&["cluster", "status"], nodes).await?.done()?;
        ensure!(output.stdout.contains(what), "{output}");
        Ok(())
    })
    .await
}

#[test]
fn commands_show_the_other_nodes_while_one_hangs() -> Result<()> {
    with_processes(async |cluster| {
        let nodes = &cluster.nodes;
        wait_until_healthy(nodes).await?;
        nodes[0].signal("STOP")?;
        wait_for_status("silent", nodes).await?;
        wait_for_status(" 4 of 4 shards have a leader", nodes).await?;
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
            // Retry a change whose outcome is unknown, as its error message advises. The metadata
            // may also still be electing its leader.
            until(command, TIMEOUT, || async {
                let output = run_command(&args, nodes).await?;
                let again = ["outcome_unknown", "no_quorum"]
                    .iter()
                    .any(|code| output.stderr.contains(code));
                ensure!(!again, "{output}");
                Ok::<_, anyhow::Error>(output)
            })
            .await?
            .done()?;
        }
        // The sessions of the hung node cannot be listed, but those of the others are.
        let output = run_command(&["sessions"], nodes).await?.exits(1)?;
        contains(&output.stderr, &["no response from n1"])?;
        nodes[0].signal("CONT")
    })
}

#[test]
fn a_healthy_cluster_survives_the_loss_of_any_node() -> Result<()> {
    in_temp_dir(async |dir| {
        let nodes = vec![Process::single(dir, &[]).await?];
        let mut cluster = Processes { nodes };
        cluster.add("n2")?;
        cluster.add("n3")?;
        // Wait for the other nodes to appear, because a single node already counts as stable.
        wait_for_status(" n2 ", &cluster.nodes[..1]).await?;
        wait_for_status(" n3 ", &cluster.nodes[..1]).await?;
        let output = wait_until_healthy(&cluster.nodes).await?;
        ensure!(!output.stdout.contains("no vote"), "{output}");
        cluster.nodes[0].kill()?;
        let left = &cluster.nodes[1..];
        wait_for_status("silent", left).await?;
        until("a leader of every shard", TIMEOUT, || async {
            let output = run_command(&["cluster", "status", "--json"], left)
                .await?
                .done()?;
            let view: serde_json::Value = serde_json::from_str(&output.stdout)?;
            let shards = view["shards"].as_array().context("no shards")?;
            ensure!(
                shards.iter().all(|shard| shard["leader"].is_u64()),
                "{output}"
            );
            Ok(())
        })
        .await
    })
}

#[test]
fn a_stopped_node_that_does_not_return_is_reported_as_silent() -> Result<()> {
    with_processes(async |cluster| {
        wait_until_healthy(&cluster.nodes).await?;
        cluster.nodes[2].stop(TIMEOUT).await?;
        until("n2 to know that n3 has stopped", TIMEOUT, || async {
            let view = grpc::view(&cluster.nodes[1].node.grpc).await?;
            let n3 = view.nodes.iter().find(|node| node.name == "n3");
            let state = n3.map(pb::Node::state);
            ensure!(state == Some(pb::NodeState::Draining), "{n3:?}");
            Ok(())
        })
        .await?;
        cluster.nodes[1].stop(TIMEOUT).await?;
        // The second node to stop recorded that the first had not come back.
        let log = std::fs::read_to_string(cluster.nodes[1].log())?;
        ensure!(log.contains("start n3 first"), "{log}");
        wait_for_status("n3 was stopped and has not come back", &cluster.nodes).await
    })
}

#[test]
fn a_node_without_a_cluster_says_what_to_do() -> Result<()> {
    in_temp_dir(async |dir| {
        let cluster = Processes::prepared(2, dir, |_| {})?;
        until("the expected output", TIMEOUT, || async {
            let output = run_command(&["cluster", "status"], &cluster.nodes).await?;
            ensure!(output.stderr.contains("fanfare cluster init"), "{output}");
            ensure!(!output.stderr.contains("Is it running?"), "{output}");
            Ok(())
        })
        .await
    })
}
