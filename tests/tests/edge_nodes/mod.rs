//! Edge nodes as processes: what they offer to clients (`clients`), how they join and leave
//! (`joining`), and how operators see them (`operators`).

mod clients;
mod joining;
mod operators;

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::process::{Process, Processes};
use fanfare_tests::wait::{until, until_every};
use fanfare_tests::wire::http;
use serde_json::Value;

use crate::support::{TIMEOUT, contains, in_temp_dir, succeeds};

/// Runs a test with one storage node and `count` edge nodes.
fn with_edges(
    count: usize,
    story: impl AsyncFnOnce(&mut Processes, &mut [Process]) -> Result<()>,
) -> Result<()> {
    in_temp_dir(async |dir| {
        let mut cluster = Processes::start(1, dir, 4).await?;
        let mut edges = cluster.start_edges(count).await?;
        story(&mut cluster, &mut edges).await
    })
}

/// Waits until `/readyz` says that a node is not ready, for a reason with all these parts.
async fn unready_because(node: &Process, parts: &[&str]) -> Result<()> {
    until("the reason", TIMEOUT, || async {
        let response = http::get(&node.ops, "/readyz").await?;
        ensure!(response.status == 503, "{}", response.status);
        contains(&response.text(), parts)
    })
    .await
}

/// Waits until `cluster status` at a node lists these nodes, each as `NAME ROLE STATE`. Edge nodes
/// that have died are ignored, because they are forgotten after some time.
async fn wait_for_status(at: &Process, expected: &[&str]) -> Result<()> {
    until_every(
        "the status",
        TIMEOUT,
        Duration::from_millis(500),
        || async {
            let status = succeeds(&at.node, &["cluster", "status", "--json"]).await?;
            let status: Value = serde_json::from_str(&status)?;
            let describe = |node: &Value| {
                let fields =
                    ["name", "role", "state"].map(|name| node[name].as_str().unwrap_or("?"));
                fields.join(" ")
            };
            let nodes = status["nodes"].as_array().context("no nodes")?;
            let mut found: Vec<String> = nodes.iter().map(describe).collect();
            found.retain(|node| !node.ends_with("edge silent"));
            found.sort();
            ensure!(found == expected, "{found:?}");
            Ok(())
        },
    )
    .await
}
