//! What quotas cost, and how well they keep tenants apart.

mod noisy;
mod throughput;
mod usage;

use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};
use fanfare_tests::load::status;
use fanfare_tests::process::Processes;
use fanfare_tests::wire::http;
use futures_util::future::try_join_all;
use serde_json::Value;

use crate::stream::Stream;

pub(super) use noisy::{NoisyTenantPlan, noisy_tenant};
pub(super) use throughput::{TenantsPlan, tenants};
pub(super) use usage::{UsagePlan, usage};

const TIMEOUT: Duration = Duration::from_secs(120);
const SHARDS: u32 = 16;
/// The messages in flight on a stream. It is refilled in bursts, which share frames and system calls.
const WINDOW: usize = 1_024;
const BURST: usize = 128;
/// The time in which a change of quotas applies.
const QUOTA_DELAY: Duration = Duration::from_secs(2);

/// Starts three processes of the current binary, or of another one.
async fn start(dir: &Path, binary: Option<&PathBuf>) -> Result<Processes> {
    let cluster = Processes::start_with(3, dir, SHARDS, |node| node.runs(binary.cloned())).await?;
    status::until_stable(&cluster, TIMEOUT).await?;
    Ok(cluster)
}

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

/// Publishes `count` messages through all nodes as fast as they are acked, each to the topic of its
/// number. Returns how many had to be sent again.
async fn publish_all(
    cluster: &Processes,
    count: u64,
    topic: impl Fn(u64) -> String,
) -> Result<u64> {
    let (next, resent) = (Cell::new(0_u64), Cell::new(0_u64));
    let publish = async |address: &str| {
        let (mut stream, mut unanswered) = (Stream::open(address).await?, 0);
        loop {
            if unanswered <= WINDOW - BURST {
                let first = next.get();
                next.set(count.min(first + BURST as u64));
                for number in first..next.get() {
                    stream.send(number + 1, topic(number))?;
                    unanswered += 1;
                }
                if first < count {
                    continue;
                }
            }
            if unanswered == 0 {
                return anyhow::Ok(());
            }
            match stream.receive().await? {
                (_, None) => unanswered -= 1,
                (id, Some(why)) => {
                    let is_passing = !why.contains("quota") && resent.get() < count;
                    ensure!(is_passing, "a message was refused: {why}");
                    resent.set(resent.get() + 1);
                    stream.send(id, topic(id - 1))?;
                }
            }
        }
    };
    let nodes = cluster.nodes.iter();
    try_join_all(nodes.map(|process| publish(&process.node.grpc))).await?;
    Ok(resent.get())
}
