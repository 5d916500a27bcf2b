//! Edge nodes: what they offer to clients (`clients`), how they join and leave
//! (`joining`), and how operators see them (`operators`).

mod clients;
mod joining;
mod operators;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::wait::until;
use fanfare_tests::wire::session::Node;
use serde_json::Value;

use crate::support::{TIMEOUT, succeeds};

/// Runs a test with one storage node and `edges` edge nodes, of which `e1` has the index 1.
fn with_edges(edges: usize, story: impl AsyncFnOnce(&Cluster) -> Result<()>) -> Result<()> {
    let mut setup = Setup::of(1);
    setup.edges = edges;
    Cluster::run_with(setup, story)
}

/// Waits until `cluster status` at a node lists these nodes, each as `NAME ROLE STATE`. Edge nodes
/// that have died are ignored, because they are forgotten after some time.
async fn wait_for_status(at: &Node, expected: &[&str]) -> Result<()> {
    until("the status", TIMEOUT, || async {
        let status = succeeds(at, &["cluster", "status", "--json"]).await?;
        let status: Value = serde_json::from_str(&status)?;
        let describe = |node: &Value| {
            let fields = ["name", "role", "state"].map(|name| node[name].as_str().unwrap_or("?"));
            fields.join(" ")
        };
        let nodes = status["nodes"].as_array().context("no nodes")?;
        let mut found: Vec<String> = nodes.iter().map(describe).collect();
        found.retain(|node| !node.ends_with("edge silent"));
        found.sort();
        ensure!(found == expected, "{found:?}");
        Ok(())
    })
    .await
}
