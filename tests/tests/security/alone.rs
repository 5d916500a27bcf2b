//! Runs a node in its own process, so that its memory can be measured.

use anyhow::{Result, ensure};
use fanfare_tests::process::Process;

use crate::support::with_node;

/// How much a node's memory may grow under hostile input.
const MAX_GROWTH: u64 = 5 << 20;

/// Runs a test against one open node.
pub fn alone(story: impl AsyncFnOnce(&Process) -> Result<()>) -> Result<()> {
    with_node(&[], async |node| {
        story(node).await?;
        node.ready().await
    })
}

/// Repeats an action until the node's memory stops growing. The first run is a warm-up.
pub async fn verify_no_leak(node: &Process, act: impl AsyncFn() -> Result<()>) -> Result<()> {
    act().await?;
    let mut before = node.resident()?;
    let mut grown = Vec::new();
    for _ in 0..4 {
        act().await?;
        let after = node.resident()?;
        if after <= before + MAX_GROWTH {
            return Ok(());
        }
        grown.push(after - before);
        before = after;
    }
    ensure!(grown.is_empty(), "it grows by {grown:?}");
    Ok(())
}
