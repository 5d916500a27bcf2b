//! What the tests of all directories share: runners, commands, requests, sessions, load and tokens.

mod commands;
mod load;
mod requests;
mod sessions;
mod terminal;
mod tokens;

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::process::{Process, Processes};
use fanfare_tests::wait::within;

pub use commands::*;
pub use load::*;
pub use requests::*;
pub use sessions::*;
pub use terminal::Terminal;
pub use tokens::*;

/// The timeout of one step. It is long enough for a busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(120);
const TEST_TIMEOUT: Duration = Duration::from_secs(900);

/// Runs a test with a temporary directory and a timeout.
pub fn in_temp_dir(story: impl AsyncFnOnce(&Path) -> Result<()>) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let runtime = tokio::runtime::Runtime::new()?;
    runtime.block_on(within("the test", TEST_TIMEOUT, story(dir.path())))?
}

/// Runs a test with a cluster of three processes and four shards.
pub fn with_processes(story: impl AsyncFnOnce(&mut Processes) -> Result<()>) -> Result<()> {
    in_temp_dir(async |dir| story(&mut Processes::start(3, dir, 4).await?).await)
}

/// Runs a test with a single node in its own process. An error includes the end of its log.
pub fn with_node(
    env: &[(&str, &str)],
    story: impl AsyncFnOnce(&mut Process) -> Result<()>,
) -> Result<()> {
    in_temp_dir(async |dir| {
        let mut node = Process::single(dir, env).await?;
        story(&mut node).await.with_context(|| node.tail())
    })
}

/// Fails with the first part that is not in the text.
pub fn contains(text: &str, parts: &[&str]) -> Result<()> {
    for part in parts {
        ensure!(text.contains(part), "{part:?} is not in:\n{text}");
    }
    Ok(())
}
