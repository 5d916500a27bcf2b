//! A graceful restart of a node, with the time that each half takes.

use std::time::{Duration, Instant};

use anyhow::Result;

use crate::process::Process;

/// Restarts a node. Returns the time from SIGTERM to its exit, which must be within `limit`, and
/// the time from its start until it is ready.
pub async fn restart(node: &mut Process, limit: Duration) -> Result<(Duration, Duration)> {
    let begun = Instant::now();
    node.stop(limit).await?;
    let stop = begun.elapsed();
    node.start()?;
    node.ready().await?;
    Ok((stop, begun.elapsed() - stop))
}
