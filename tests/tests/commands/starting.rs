//! Commands wait for a node that is still starting, and report that they are waiting.

use std::time::Duration;

use anyhow::{Result, ensure};
use fanfare_tests::process::Processes;
use fanfare_tests::wait;
use fanfare_tests::wire::http;

use crate::commands::looks::shown;
use crate::commands::running::{Running, fanfare, text};

const TIMEOUT: Duration = Duration::from_secs(120);

#[test]
fn a_change_and_a_message_wait_for_a_node_that_is_starting() -> Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?;
    let story = async {
        let dir = tempfile::tempdir()?;
        let cluster = Processes::uninitialized(1, dir.path(), None)?;
        let node = &cluster.nodes[0].node;
        wait::until("a connection to the port", TIMEOUT, || {
            http::get(&node.edge, "/")
        })
        .await?;
        let set = fanfare(node, &["topic", "set", "prices.>", "--retain-count=5"])?;
        let (set, terminal) = Running::in_terminal(set)?;
        let publish = fanfare(node, &["pub", "prices.eur", "1.08"])?;
        let (publish, _shown) = Running::in_terminal(publish)?;
        let terminal = shown(terminal, "not_ready: this node is starting", 1).await?;
        cluster.init(2).await?;
        let set = set.output().await?;
        ensure!(set.status.code() == Some(0), "{}", terminal.all());
        ensure!(publish.output().await?.status.code() == Some(0));
        let rules = fanfare(node, &["topic", "rules"])?.output()?;
        ensure!(text(&rules.stdout).contains("prices.>"), "{rules:?}");
        Ok(())
    };
    runtime.block_on(async { tokio::time::timeout(TIMEOUT * 2, story).await })?
}
