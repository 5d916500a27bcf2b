//! Measures a node under constant load: data directory size and memory over time, and how long it
//! takes to restart with all of its data.

use std::fmt;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

use super::plan::Plan;
use super::print_progress;
use super::restart::restart;
use super::status::{self, ClusterStatus};
use super::traffic::Traffic;
use crate::process::{Process, Processes};
use crate::wait;
use crate::wire::grpc::pb::topic_admin_client::TopicAdminClient;
use crate::wire::grpc::{self, pb};

/// Converts bytes to MiB.
pub fn mib(bytes: u64) -> f64 {
    bytes as f64 / 1_048_576.0
}

/// All nodes at one moment.
#[derive(Clone, Debug)]
pub struct Sample {
    pub at: Duration,
    /// The size of one copy of all retained messages, as reported by the nodes.
    pub retained: u64,
    /// For each node, the size of its data directory and its resident memory.
    pub nodes: Vec<(u64, u64)>,
}

/// A graceful restart of a node under load.
#[derive(Clone, Debug)]
pub struct Restart {
    pub node: String,
    /// Bytes of its data directory when it was stopped.
    pub data: u64,
    pub retained: u64,
    /// The time from SIGTERM to exit.
    pub stop: Duration,
    /// The time from start until `/readyz` succeeds.
    pub ready: Duration,
    /// From its start until no replica lags.
    pub caught_up: Duration,
}

/// The results of the measurement.
#[derive(Clone, Debug)]
pub struct DataReport {
    pub names: Vec<String>,
    pub samples: Vec<Sample>,
    pub restart: Restart,
    /// The size limit of a data directory, in bytes.
    pub most: Option<u64>,
}

impl DataReport {
    /// The largest data directory of any sample, in bytes.
    pub fn largest(&self) -> u64 {
        let all = self.samples.iter().flat_map(|sample| &sample.nodes);
        all.map(|(data, _)| *data).max().unwrap_or(0)
    }

    /// Returns true if no data directory ever exceeded the limit.
    pub fn is_within(&self) -> bool {
        self.most.is_none_or(|most| self.largest() <= most)
    }

    /// Returns the report as JSON.
    pub fn json(&self) -> Value {
        let sample = |sample: &Sample| {
            let nodes = sample.nodes.iter();
            let nodes: Vec<Value> = nodes
                .map(|(data, memory)| json!({"data": data, "memory": memory}))
                .collect();
            json!({"s": sample.at.as_secs(), "retained": sample.retained, "nodes": nodes})
        };
        let restart = &self.restart;
        json!({
            "nodes": self.names,
            "samples": self.samples.iter().map(sample).collect::<Vec<_>>(),
            "largest": self.largest(),
            "restart": {
                "node": restart.node, "data": restart.data, "retained": restart.retained,
                "stop_ms": restart.stop.as_millis(), "ready_ms": restart.ready.as_millis(),
                "caught_up_ms": restart.caught_up.as_millis(),
            },
        })
    }
}

impl fmt::Display for DataReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "data directory and memory of {} in MiB",
            self.names.join(", ")
        )?;
        for sample in &self.samples {
            writeln!(f, "{sample}")?;
        }
        let restart = &self.restart;
        writeln!(f, "largest data directory: {:.1} MiB", mib(self.largest()))?;
        writeln!(
            f,
            "restart of {} with {:.1} MiB on disk, {:.1} MiB retained, under load: stopped in {:.2} s, ready {:.2} s after its start, caught up after {:.2} s",
            restart.node,
            mib(restart.data),
            mib(restart.retained),
            restart.stop.as_secs_f64(),
            restart.ready.as_secs_f64(),
            restart.caught_up.as_secs_f64()
        )
    }
}

impl fmt::Display for Sample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:>6} s   retained {:>8.1}",
            self.at.as_secs(),
            mib(self.retained)
        )?;
        for (data, memory) in &self.nodes {
            write!(
                f,
                "   data {:>8.1} memory {:>7.1}",
                mib(*data),
                mib(*memory)
            )?;
        }
        Ok(())
    }
}

/// Samples the nodes for the planned duration, then restarts the last node under load.
pub(super) async fn watch(
    plan: &Plan,
    cluster: &mut Processes,
    traffic: &Traffic,
) -> Result<DataReport> {
    let length = Duration::from_secs(plan.minutes * 60);
    let mut tick = tokio::time::interval(Duration::from_secs(plan.every));
    let begun = traffic.events().now();
    let mut samples = Vec::new();
    loop {
        tick.tick().await;
        let at = traffic.events().now().saturating_sub(begun);
        let sample = sample(cluster, at).await?;
        print_progress(&sample);
        samples.push(sample);
        if at >= length {
            break;
        }
    }
    let restart = restart_last(plan, cluster).await?;
    Ok(DataReport {
        names: cluster.nodes.iter().map(|node| node.name.clone()).collect(),
        samples,
        restart,
        most: plan.most_data,
    })
}

async fn sample(cluster: &Processes, at: Duration) -> Result<Sample> {
    let one = |process: &Process| Ok((on_disk(&process.data())?, process.resident()?));
    Ok(Sample {
        at,
        retained: retained(cluster).await?,
        nodes: cluster.nodes.iter().map(one).collect::<Result<_>>()?,
    })
}

async fn restart_last(plan: &Plan, cluster: &mut Processes) -> Result<Restart> {
    let retained = retained(cluster).await?;
    let limit = Duration::from_secs(plan.patience);
    let node = cluster.nodes.last_mut().context("no node")?;
    let data = on_disk(&node.data())?;
    let (stop, ready) = restart(node, limit).await?;
    let (name, ready_at) = (node.name.clone(), Instant::now());
    let endpoints = status::endpoints(cluster);
    status::until(
        "no replica to lag",
        limit,
        &endpoints,
        ClusterStatus::ensure_stable,
    )
    .await?;
    Ok(Restart {
        node: name,
        data,
        retained,
        stop,
        ready,
        caught_up: ready + ready_at.elapsed(),
    })
}

/// Returns the retained bytes of all topics, according to the first node. Retries, because on a
/// busy machine a leader may briefly lose contact with its quorum.
async fn retained(cluster: &Processes) -> Result<u64> {
    let limit = Duration::from_secs(60);
    let often = Duration::from_millis(500);
    wait::until_every("a list of all topics", limit, often, || listed(cluster)).await
}

async fn listed(cluster: &Processes) -> Result<u64> {
    let endpoint = &cluster.nodes.first().context("no node")?.node.grpc;
    let mut admin = TopicAdminClient::new(grpc::channel(endpoint).await?);
    let (mut bytes, mut token) = (0, String::new());
    loop {
        let request = pb::ListTopicsRequest {
            pattern: String::new(),
            page_size: 1_000,
            page_token: token,
        };
        let page = admin.list(request).await?.into_inner();
        bytes += page.topics.iter().map(|topic| topic.bytes).sum::<u64>();
        token = page.next_page_token;
        if token.is_empty() {
            return Ok(bytes);
        }
    }
}

/// Returns the disk usage of a directory. Files that are deleted meanwhile are not counted.
fn on_disk(dir: &Path) -> Result<u64> {
    let mut bytes = 0;
    for entry in std::fs::read_dir(dir).with_context(|| dir.display().to_string())? {
        let entry = entry?;
        match entry.metadata() {
            Ok(about) if about.is_dir() => bytes += on_disk(&entry.path()).unwrap_or(0),
            Ok(about) => bytes += about.blocks() * 512,
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => {}
            Err(e) => return Err(e.into()),
        }
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_usage_counts_allocated_blocks() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("deep")).unwrap();
        std::fs::write(dir.path().join("deep/full"), vec![7; 100_000]).unwrap();
        let hollow = std::fs::File::create(dir.path().join("hollow")).unwrap();
        hollow.set_len(1 << 30).unwrap();
        let bytes = on_disk(dir.path()).unwrap();
        assert!((100_000..1 << 20).contains(&bytes), "{bytes}");
    }
}
