//! Runs `fanfare snapshot`, and measures the command and the nodes meanwhile.

use std::fmt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::operator::KillOnDrop;
use fanfare_tests::process::{Processes, binary};
use serde_json::Value;

use crate::inboxes::usage::peak_resident;
use crate::testbed::mib;

/// The kernel keeps the peak, so only what the command allocates in its last interval is missed.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);

/// A command that has succeeded.
pub(super) struct Finished {
    /// What it has printed.
    pub(super) json: Value,
    pub(super) took: Duration,
    own_cpu: Duration,
    nodes_cpu: Duration,
    peak_resident: u64,
}

impl Finished {
    pub(super) fn number(&self, member: &str) -> Result<u64> {
        let number = self.json[member].as_u64();
        number.with_context(|| format!("{} has no {member}", self.json))
    }
}

impl fmt::Display for Finished {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:.1} s; {:.2} s of CPU, of which the command used {:.2} s and the nodes {:.2} s; peak RSS \
             of the command {:.0} MiB",
            self.took.as_secs_f64(),
            (self.own_cpu + self.nodes_cpu).as_secs_f64(),
            self.own_cpu.as_secs_f64(),
            self.nodes_cpu.as_secs_f64(),
            mib(self.peak_resident)
        )
    }
}

/// Runs a subcommand against the cluster. Its progress and its errors go to stderr.
pub(super) async fn run(
    cluster: &Processes,
    subcommand: &str,
    repository: &Path,
    flags: &[&str],
) -> Result<Finished> {
    let (first, mut command) = (&cluster.nodes[0], Command::new(binary()?));
    command.args(["snapshot", subcommand, "--json"]);
    command.arg(repository).args(flags);
    command.env("FANFARE_URL", format!("http://{}", first.node.edge));
    command.env("FANFARE_GRPC", format!("http://{}", first.node.grpc));
    command.env("FANFARE_OPS", format!("http://{}", first.ops));
    command.stdin(Stdio::null()).stdout(Stdio::piped());
    let (cpu, began) = (cluster.cpu()?, Instant::now());
    let mut child = KillOnDrop(command.spawn()?);
    let (pid, mut peak) = (child.0.id(), 0);
    while let Some(bytes) = peak_resident(pid) {
        peak = bytes;
        tokio::time::sleep(SAMPLE_INTERVAL).await;
    }
    // The CPU time of an ended process can be read until its parent has waited for it.
    let (took, own_cpu) = (began.elapsed(), fanfare_bench::cpu(pid)?);
    let status = child.0.wait()?;
    ensure!(status.success(), "`snapshot {subcommand}`: {status}");
    Ok(Finished {
        json: serde_json::from_reader(child.0.stdout.take().context("no output")?)?,
        took,
        own_cpu,
        nodes_cpu: cluster.cpu()?.saturating_sub(cpu),
        peak_resident: peak,
    })
}
