//! Runs a node in its own process, so that its memory can be measured.

use anyhow::{Context as _, Result, ensure};
use fanfare_bench::resident;
use fanfare_tests::process::{Process, Processes};

/// How much a node's memory may grow under hostile input.
const MAX_GROWTH: u64 = 5 << 20;

/// Runs a test against one open node.
pub fn alone(story: impl AsyncFnOnce(&Process) -> Result<()>) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let dir = tempfile::tempdir()?;
        let node = Processes::single(dir.path()).await?;
        let node = &node.nodes[0];
        let result = story(node).await;
        result.with_context(|| node.tail())?;
        node.ready().await
    })
}

/// Repeats an action until the node's memory stops growing. The first run is a warm-up.
pub async fn verify_no_leak(node: &Process, act: impl AsyncFn() -> Result<()>) -> Result<()> {
    let pid = node.pid().context("it runs")?;
    act().await?;
    let mut before = resident(pid)?;
    let mut grown = Vec::new();
    for _ in 0..4 {
        act().await?;
        let after = resident(pid)?;
        if after <= before + MAX_GROWTH {
            return Ok(());
        }
        grown.push(after - before);
        before = after;
    }
    ensure!(grown.is_empty(), "it grows by {grown:?}");
    Ok(())
}
