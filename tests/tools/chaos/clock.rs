//! Wall clock faults, injected with libfaketime. The monotonic clock is not affected.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::wait;

use super::cluster::Container;
use super::docker::{self, run};

const TIMEOUT: Duration = Duration::from_secs(20);
const INTERVAL: Duration = Duration::from_millis(500);

/// Shifts a node's wall clock by `seconds` and waits until a log timestamp shows the shift.
/// Sessions end constantly, so there are always new log lines.
pub(super) async fn jump(node: &Container, seconds: i64) -> Result<()> {
    node.control("clock", Some(&format!("{seconds:+}")))?;
    wait::until_every("a shifted log timestamp", TIMEOUT, INTERVAL, || async {
        let line = docker::logs(&node.name, "1").await?;
        let date = line.split_whitespace().next().context("no line")?;
        let output: i64 = run("date", &["--date", date, "+%s"])
            .await?
            .trim()
            .parse()?;
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH)?;
        let off = output - i64::try_from(now.as_secs())?;
        // The line may be some seconds old.
        ensure!((off - seconds).abs() < 5, "{date} is {off} s off");
        Ok::<_, anyhow::Error>(())
    })
    .await
}

/// Moves the clock a minute forward or back every second, until the task is aborted.
pub(super) async fn strobe(node: Container) {
    let mut tick = tokio::time::interval(Duration::from_secs(1));
    for ahead in [true, false].into_iter().cycle() {
        tick.tick().await;
        let output = node.control("clock", Some(if ahead { "+60" } else { "-60" }));
        // The next tick tries again.
        drop(output);
    }
}

/// Restores the correct time. The file is kept, because without it the shim keeps its last offset.
pub(super) fn reset(node: &Container) -> Result<()> {
    node.control("clock", Some("+0"))
}
