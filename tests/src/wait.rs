//! Waits for conditions. Each wait has a name and a timeout, and reports its last result on
//! failure.

use std::fmt::Debug;
use std::future::Future;
use std::time::Duration;

use anyhow::{Result, bail, ensure};

use crate::wire::http;

/// Calls `probe` every 20 ms until it succeeds, for at most `limit`. On timeout, the error names
/// the condition and includes the probe's last error.
pub async fn until<T, E, F>(name: &str, limit: Duration, probe: impl FnMut() -> F) -> Result<T>
where
    F: Future<Output = Result<T, E>>,
    E: Debug,
{
    until_every(name, limit, Duration::from_millis(20), probe).await
}

/// Like `until`, with a custom interval for expensive probes.
pub async fn until_every<T, E, F>(
    name: &str,
    limit: Duration,
    every: Duration,
    mut probe: impl FnMut() -> F,
) -> Result<T>
where
    F: Future<Output = Result<T, E>>,
    E: Debug,
{
    let mut tick = tokio::time::interval(every);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut last = None;
    let pending = async {
        loop {
            tick.tick().await;
            match probe().await {
                Ok(value) => return value,
                Err(why) => last = Some(why),
            }
        }
    };
    let given = tokio::time::timeout(limit, pending).await;
    match given {
        Ok(value) => Ok(value),
        Err(_) => bail!("waited {limit:?} for {name}; last: {last:?}"),
    }
}

/// Waits until a metric at an ops address satisfies `holds`, and returns its value.
pub async fn for_metric(
    ops: &str,
    name: &str,
    limit: Duration,
    holds: impl Fn(f64) -> bool,
) -> Result<f64> {
    until(&format!("{name} at {ops}"), limit, || async {
        let value = http::metric(ops, name).await?;
        ensure!(holds(value), "it is {value}");
        Ok(value)
    })
    .await
}

/// Awaits a future with a timeout. The error includes `name`.
pub async fn within<T>(name: &str, limit: Duration, future: impl Future<Output = T>) -> Result<T> {
    match tokio::time::timeout(limit, future).await {
        Ok(value) => Ok(value),
        Err(_) => bail!("{name} took more than {limit:?}"),
    }
}
