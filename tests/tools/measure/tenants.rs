//! What quotas cost, and how well they keep tenants apart.

mod noisy;
mod throughput;
mod usage;

use std::time::Duration;

use anyhow::{Result, ensure};
use fanfare_tests::process::Processes;
use fanfare_tests::wire::http;
use serde_json::Value;

pub(super) use noisy::{NoisyTenantPlan, noisy_tenant};
pub(super) use throughput::{TenantsPlan, tenants};
pub(super) use usage::{UsagePlan, usage};

/// The time in which a change of quotas applies.
const QUOTA_DELAY: Duration = Duration::from_secs(2);

/// Sends a request of the admin API to the first node, and returns the JSON of its success.
async fn call(cluster: &Processes, method: &str, path: &str, body: &str) -> Result<Value> {
    let (edge, headers) = (
        &cluster.nodes[0].node.edge,
        [("content-type", "application/json")],
    );
    let response = http::send(edge, method.parse()?, path, &headers, body.to_owned()).await?;
    ensure!(response.status == 200, "{path}: {}", response.text());
    response.json()
}

async fn put_quota(cluster: &Processes, pattern: &str, limits: &Value) -> Result<()> {
    let path = format!("/v1/quotas?pattern={}", http::encode(pattern));
    call(cluster, "PUT", &path, &limits.to_string()).await?;
    tokio::time::sleep(QUOTA_DELAY).await;
    Ok(())
}
