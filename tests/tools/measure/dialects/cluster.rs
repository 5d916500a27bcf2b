//! Three nodes with the subscribers and publishers of one protocol.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use fanfare_tests::process::Processes;
use futures_util::future::try_join_all;
use tempfile::TempDir;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use super::client::{Protocol, SETTINGS};

pub struct Cluster {
    protocol: Protocol,
    processes: Processes,
    _dir: TempDir,
}

/// The subscribers of one channel. They disconnect when this is dropped.
pub struct Audience {
    channel: String,
    count: u32,
    /// Has one permit for each delivery.
    received: Arc<Semaphore>,
    _readers: JoinSet<()>,
}

impl Cluster {
    /// Starts nodes of the current binary with all dialects, or nodes of `old_binary` without any.
    pub async fn start(protocol: Protocol, old_binary: Option<&Path>) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let processes = Processes::start_with(3, dir.path(), 16, |node| {
            node.runs(old_binary.map(Path::to_owned));
            if old_binary.is_none() {
                node.envs(SETTINGS);
            }
        })
        .await?;
        Ok(Self {
            protocol,
            processes,
            _dir: dir,
        })
    }

    /// Returns the resident memory of all nodes, in bytes.
    pub fn resident(&self) -> Result<u64> {
        Ok(self.processes.resident()?.iter().sum())
    }

    /// Returns `count` addresses, evenly spread over the nodes.
    fn addresses(&self, count: u32) -> impl Iterator<Item = &str> {
        let nodes = self.processes.nodes.iter().cycle().take(count as usize);
        nodes.map(|process| process.node.edge.as_str())
    }

    pub async fn subscribe(&self, channel: &str, count: u32) -> Result<Audience> {
        let (received, mut readers) = (Arc::new(Semaphore::new(0)), JoinSet::new());
        let opening = self
            .addresses(count)
            .map(|address| self.protocol.subscribe(address, channel));
        for mut subscriber in try_join_all(opening).await? {
            let received = received.clone();
            readers.spawn(async move {
                while let Some(count) = subscriber.receive().await {
                    received.add_permits(count);
                }
                received.close();
            });
        }
        Ok(Audience {
            channel: channel.to_owned(),
            count,
            received,
            _readers: readers,
        })
    }

    /// Publishes `size` messages at once, waits until all subscribers have them, and does so
    /// `bursts` times. Returns the CPU time of all nodes for each delivery, in µs.
    pub async fn deliver(&self, audience: &Audience, bursts: u32, size: u32) -> Result<f64> {
        let before = self.processes.cpu()?;
        for _ in 0..bursts {
            let publish = |address| self.protocol.publish(address, &audience.channel);
            try_join_all(self.addresses(size).map(publish)).await?;
            let all = audience.received.acquire_many(audience.count * size);
            tokio::time::timeout(Duration::from_secs(30), all)
                .await
                .context("not all messages were delivered")?
                .context("a subscriber was disconnected")?
                .forget();
        }
        let deliveries = f64::from(audience.count * bursts * size);
        Ok((self.processes.cpu()? - before).as_secs_f64() * 1e6 / deliveries)
    }
}
