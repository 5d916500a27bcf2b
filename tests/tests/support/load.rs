//! Load on a cluster, and the check of what its clients observed.

use anyhow::{Result, ensure};
use fanfare_checker::Line;
use fanfare_tests::load::{Plan, Traffic};

/// Plans a load of `rate` publishes per second, which runs until the test stops it.
pub fn load_plan(rate: u64, topics: usize, subscribers: usize, streams: usize) -> Plan {
    Plan {
        rate,
        topics,
        subscribers,
        streams,
        ..Plan::story()
    }
}

/// Stops the load and verifies the contract.
pub async fn verify_contract(traffic: Traffic) -> Result<()> {
    let (outcome, _) = traffic.finish().await?;
    ensure!(outcome.is_clean(), "{outcome}");
    Ok(())
}

/// Like `verify_contract`, but fails for any gap. Returns the observations.
pub async fn verify_load(traffic: Traffic) -> Result<Vec<Line>> {
    let (outcome, lines) = traffic.finish().await?;
    ensure!(outcome.is_clean(), "{outcome}");
    ensure!(outcome.report.gaps == 0, "nothing was trimmed: {outcome}");
    Ok(lines)
}
