//! The CPU time of a delivery and the memory of an idle connection in each dialect, compared with
//! the native protocol on the same transport.

mod client;
mod cluster;

use std::fmt::Write as _;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use clap::ValueEnum as _;

use super::testbed::{ensure_descriptors, median};
use client::Protocol;
use cluster::{Audience, Cluster};

const AUDIENCE: u32 = 1_000;
const IDLE_CHANNELS: u32 = 100;
/// The number of turns into which the fan-out of a round is divided.
const TURNS: u32 = 20;

/// Fan-out and idle memory of the Centrifugo, Pusher and Mercure dialects on three processes.
#[derive(Clone, Debug, clap::Args)]
pub struct DialectsPlan {
    /// The protocols to measure. The default is all of them.
    #[arg(long, value_delimiter = ',')]
    protocols: Vec<Protocol>,
    /// Also measure the native protocols of this binary.
    #[arg(long)]
    old_binary: Option<PathBuf>,
    /// Rounds, each with a new cluster for every protocol. The report has the medians.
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

/// A protocol on one binary, with the results of its rounds.
struct Case {
    protocol: Protocol,
    old_binary: Option<PathBuf>,
    rounds: Vec<Figures>,
}

/// Runs the measurement and returns its report.
pub async fn dialects(plan: &DialectsPlan) -> Result<String> {
    let mut cases = Vec::new();
    for &protocol in Protocol::value_variants() {
        if !plan.protocols.is_empty() && !plan.protocols.contains(&protocol) {
            continue;
        }
        let case = |old_binary| Case {
            protocol,
            old_binary,
            rounds: Vec::new(),
        };
        cases.push(case(None));
        if plan.old_binary.is_some() && protocol == protocol.native() {
            cases.push(case(plan.old_binary.clone()));
        }
    }
    ensure_descriptors(plan.idle as usize + AUDIENCE as usize * cases.len())?;
    for _ in 0..plan.rounds {
        round(&mut cases, plan.idle).await?;
    }
    report(&cases)
}

async fn round(cases: &mut [Case], idle: u32) -> Result<()> {
    let mut clusters = Vec::new();
    for case in &*cases {
        let started = Cluster::start(case.protocol, case.old_binary.as_deref()).await;
        let cluster = started.with_context(|| case.name())?;
        let audience = cluster.subscribe("all", AUDIENCE).await?;
        // The first deliveries allocate buffers and load code, which no figure should include.
        cluster.deliver(&audience, 10, 1).await?;
        clusters.push((cluster, audience));
    }
    let single = fan_out(&clusters, 10, 1).await?;
    // Memory is measured before the bursts, because new connections would reuse what they free.
    let mut among_idle = Vec::new();
    for (cluster, _) in &clusters {
        among_idle.push(with_idle_subscribers(cluster, idle).await?);
    }
    let bursts = fan_out(&clusters, 2, 50).await?;
    for (at, case) in cases.iter_mut().enumerate() {
        let (memory, selective) = among_idle[at];
        (case.rounds).push([single[at], bursts[at], memory, selective]);
    }
    Ok(())
}

/// Returns the µs of CPU time per delivery of each cluster. They take short turns of `bursts`
/// bursts, because the speed of a virtual machine drifts by more than the protocols differ.
async fn fan_out(clusters: &[(Cluster, Audience)], bursts: u32, size: u32) -> Result<Vec<f64>> {
    let mut costs = vec![0.0; clusters.len()];
    for _ in 0..TURNS {
        for ((cluster, audience), cost) in clusters.iter().zip(&mut costs) {
            *cost += cluster.deliver(audience, bursts, size).await? / f64::from(TURNS);
        }
    }
    Ok(costs)
}

/// Returns the KiB per idle subscriber, and the µs of CPU time for a message to one more.
async fn with_idle_subscribers(cluster: &Cluster, idle: u32) -> Result<(f64, f64)> {
    let (before, each) = (cluster.resident()?, idle.div_ceil(IDLE_CHANNELS));
    let mut audiences = Vec::new();
    for n in 0..IDLE_CHANNELS {
        let audience = cluster.subscribe(&format!("idle{n}"), each).await?;
        cluster.deliver(&audience, 1, 1).await?;
        audiences.push(audience);
    }
    let grown = cluster.resident()?.saturating_sub(before);
    let memory = grown as f64 / 1_024.0 / f64::from(each * IDLE_CHANNELS);
    let one = cluster.subscribe("one", 1).await?;
    Ok((memory, cluster.deliver(&one, 500, 1).await?))
}

fn report(cases: &[Case]) -> Result<String> {
    let mut text = String::new();
    for (column, title) in COLUMNS.iter().enumerate() {
        writeln!(text, "{title}")?;
        for case in cases {
            let (name, values) = (case.name(), case.column(column));
            write!(text, "  {name:20}{:8.2} of {values:.2?}", median(&values))?;
            let is_native = |other: &&Case| other.protocol == case.protocol.native();
            if let Some(native) = cases.iter().find(is_native) {
                let pairs = values.iter().zip(native.column(column));
                let ratios = Vec::from_iter(pairs.map(|(own, native)| own / native));
                write!(text, ": {:.2} times {}", median(&ratios), native.name())?;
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

    fn column(&self, column: usize) -> Vec<f64> {
        self.rounds.iter().map(|round| round[column]).collect()
    }
}
