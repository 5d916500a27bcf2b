//! The CPU time of a delivery and the memory of an idle connection in each dialect, compared with
//! the native protocol on the same transport.

mod client;

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::ValueEnum as _;
use futures_util::future::try_join_all;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use super::testbed::ensure_descriptors;
use crate::process::{Process, Processes};
use client::{Protocol, SETTINGS};

const AUDIENCE: u32 = 1_000;
const IDLE_CHANNELS: u32 = 100;

/// Fan-out and idle memory of the Centrifugo, Pusher and Mercure dialects on three processes.
#[derive(Clone, Debug, clap::Args)]
pub struct DialectsPlan {
    /// The protocols to measure. The default is all of them.
    #[arg(long, value_delimiter = ',')]
    protocols: Vec<Protocol>,
    /// Also measure the native protocols of this binary.
    #[arg(long)]
    old_binary: Option<PathBuf>,
    /// Runs of each protocol, each on a new cluster. The report has the medians.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Idle subscribers, each of one of 100 channels.
    #[arg(long, default_value_t = 10_000)]
    idle: u32,
}

const COLUMNS: [&str; 4] = [
    "µs per delivery, single messages",
    "µs per delivery, bursts of 50",
    "KiB per idle connection",
    "µs per message to one subscriber among the idle ones",
];
type Figures = [f64; COLUMNS.len()];

/// A protocol on one binary, with the results of its runs.
struct Case {
    protocol: Protocol,
    old_binary: Option<PathBuf>,
    runs: Vec<Figures>,
}

/// Runs the measurement and returns its report.
pub async fn dialects(plan: &DialectsPlan) -> Result<String> {
    ensure_descriptors((plan.idle + AUDIENCE) as usize)?;
    let mut cases = Vec::new();
    for &protocol in Protocol::value_variants() {
        if !plan.protocols.is_empty() && !plan.protocols.contains(&protocol) {
            continue;
        }
        let case = |old_binary| Case {
            protocol,
            old_binary,
            runs: Vec::new(),
        };
        cases.push(case(None));
        if plan.old_binary.is_some() && protocol == protocol.native() {
            cases.push(case(plan.old_binary.clone()));
        }
    }
    for _ in 0..plan.rounds {
        for case in &mut cases {
            let figures = case.run(plan.idle).await;
            case.runs.push(figures.with_context(|| case.name())?);
        }
    }
    report(&cases)
}

fn report(cases: &[Case]) -> Result<String> {
    let mut text = String::new();
    for (column, title) in COLUMNS.iter().enumerate() {
        writeln!(text, "{title}")?;
        for case in cases {
            let (name, median, runs) = (case.name(), case.median(column), case.sorted(column));
            write!(text, "  {name:20}{median:8.2} of {runs:.2?}")?;
            if let Some(native) = cases
                .iter()
                .find(|other| other.protocol == case.protocol.native())
            {
                write!(
                    text,
                    ": {:.2} times {}",
                    median / native.median(column),
                    native.name()
                )?;
            }
            text.push('\n');
        }
    }
    Ok(text)
}

impl Case {
    fn name(&self) -> String {
        let suffix = if self.old_binary.is_some() {
            " (old)"
        } else {
            ""
        };
        format!("{:?}{suffix}", self.protocol)
    }

    fn sorted(&self, column: usize) -> Vec<f64> {
        let mut values: Vec<f64> = self.runs.iter().map(|run| run[column]).collect();
        values.sort_by(f64::total_cmp);
        values
    }

    fn median(&self, column: usize) -> f64 {
        self.sorted(column)[self.runs.len() / 2]
    }

    async fn run(&self, idle: u32) -> Result<Figures> {
        let dir = tempfile::tempdir()?;
        let cluster = Processes::prepared(3, dir.path(), |node| {
            node.runs(self.old_binary.clone());
            if self.old_binary.is_none() {
                for (name, value) in SETTINGS {
                    node.env(name, Path::new(value));
                }
            }
        })?;
        cluster.init(16).await?;
        cluster.ready().await?;
        let mut clients = Clients {
            nodes: &cluster.nodes,
            protocol: self.protocol,
            readers: JoinSet::new(),
            received: Arc::new(Semaphore::new(0)),
        };

        clients.subscribe("all", AUDIENCE).await?;
        // The first deliveries allocate buffers and load code, which no figure should include.
        clients.cpu_per_delivery("all", AUDIENCE, 10, 1).await?;
        let single = clients.cpu_per_delivery("all", AUDIENCE, 200, 1).await?;

        // Memory is measured before the bursts, because new connections would reuse what they free.
        let before: u64 = cluster.resident()?.iter().sum();
        let each = idle.div_ceil(IDLE_CHANNELS);
        for n in 0..IDLE_CHANNELS {
            clients.subscribe(&format!("idle{n}"), each).await?;
            clients.deliver(&format!("idle{n}"), each, 1).await?;
        }
        let grown = cluster
            .resident()?
            .iter()
            .sum::<u64>()
            .saturating_sub(before);
        let memory = grown as f64 / 1_024.0 / f64::from(each * IDLE_CHANNELS);

        let bursts = clients.cpu_per_delivery("all", AUDIENCE, 40, 50).await?;
        clients.subscribe("one", 1).await?;
        let selective = clients.cpu_per_delivery("one", 1, 500, 1).await?;
        Ok([single, bursts, memory, selective])
    }
}

/// The subscribers and publishers of one run.
struct Clients<'a> {
    nodes: &'a [Process],
    protocol: Protocol,
    readers: JoinSet<()>,
    /// Has one permit for each delivery.
    received: Arc<Semaphore>,
}

impl Clients<'_> {
    /// Returns `count` addresses, evenly spread over the nodes.
    fn addresses(&self, count: u32) -> impl Iterator<Item = &str> {
        let nodes = self.nodes.iter().cycle().take(count as usize);
        nodes.map(|process| process.node.edge.as_str())
    }

    async fn subscribe(&mut self, channel: &str, count: u32) -> Result<()> {
        let opening = self
            .addresses(count)
            .map(|address| self.protocol.subscribe(address, channel));
        for mut subscriber in try_join_all(opening).await? {
            let received = self.received.clone();
            self.readers.spawn(async move {
                while let Some(count) = subscriber.receive().await {
                    received.add_permits(count);
                }
                received.close();
            });
        }
        Ok(())
    }

    /// Publishes `count` messages at once, and waits until all subscribers have them.
    async fn deliver(&self, channel: &str, subscribers: u32, count: u32) -> Result<()> {
        try_join_all(
            self.addresses(count)
                .map(|address| self.protocol.publish(address, channel)),
        )
        .await?;
        let all = self.received.acquire_many(subscribers * count);
        tokio::time::timeout(Duration::from_secs(30), all)
            .await
            .context("not all messages were delivered")?
            .context("a subscriber was disconnected")?
            .forget();
        Ok(())
    }

    /// Returns the CPU time of all nodes for each delivery, in µs.
    async fn cpu_per_delivery(
        &self,
        channel: &str,
        subscribers: u32,
        bursts: u32,
        size: u32,
    ) -> Result<f64> {
        let cpu = || {
            self.nodes
                .iter()
                .map(Process::cpu)
                .sum::<Result<Duration>>()
        };
        let before = cpu()?;
        for _ in 0..bursts {
            self.deliver(channel, subscribers, size).await?;
        }
        Ok((cpu()? - before).as_secs_f64() * 1e6 / f64::from(subscribers * bursts * size))
    }
}
