//! One token floods three nodes under its own prefix, in one way after the other. Quiet tenants must
//! lose no message and have no request refused for good, and `cluster status` must name the prefix.

mod client;
mod noisy;
mod quiet;

use std::fmt::Write as _;
use std::io::Write as _;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use clap::ValueEnum as _;
use fanfare_tests::files;
use fanfare_tests::load::status;
use fanfare_tests::operator::run_with_timeout;
use fanfare_tests::process::{Process, Processes, binary};
use fanfare_tests::wait::until;
use futures_util::future::try_join_all;
use tokio::task::JoinSet;

use super::testbed::{ensure_descriptors, mib};
use crate::secured::SECRET;
use client::Client;
use noisy::{Counts, Flood};
use quiet::Quiet;

const TIMEOUT: Duration = Duration::from_secs(120);
const STATUS_INTERVAL: Duration = Duration::from_secs(5);
const QUIET_TENANTS: usize = 20;

/// Limits that a flood reaches within minutes.
const SMALL: [(&str, &str); 4] = [
    ("FANFARE_HISTORY__DISK", "64MiB"),
    ("FANFARE_HISTORY__BUDGET", "128MiB"),
    ("FANFARE_PRESENCE__BYTES", "16MiB"),
    ("FANFARE_EDGE__MAX_PATTERNS", "1024"),
];

/// History files may exceed the `history.disk` above while they are trimmed, but never by this much.
const MAX_HISTORY_BYTES: u64 = 1 << 30;

/// The arguments of `fanfare topic set`. They are the same for all tenants.
const RULES: [&str; 5] = [
    "t.*.chat --retain-count 20000 --retain-bytes 4MiB",
    "t.*.last.> --retain-last 1",
    "t.*.live.> --class ephemeral",
    "t.*.keys --dedup-age 1h",
    "t.*.inbox.> --push-after 1h",
];

/// Twenty quiet tenants on three processes, while one token floods its own prefix.
///
/// Each flood gets a new cluster without quotas. The flood of ephemeral topics makes each shard take
/// about 1.4 GB of memory, and that of keys must store 250,000 of them to be named.
#[derive(Clone, Debug, clap::Args)]
pub struct FloodsPlan {
    /// Duration of each flood.
    #[arg(long, default_value_t = 300, value_parser = clap::value_parser!(u64).range(1..=3_000))]
    pub seconds: u64,
    /// Run only these floods, separated by commas.
    #[arg(long, value_enum, value_delimiter = ',')]
    pub only: Vec<Flood>,
    /// Connections on which the flood sends at once.
    #[arg(long, default_value_t = 48)]
    pub connections: usize,
    #[arg(long, default_value_t = 3)]
    pub shards: u32,
}

/// Runs the measurement and returns its report. Fails with the report unless all floods pass.
pub async fn floods(plan: &FloodsPlan) -> Result<String> {
    ensure_descriptors(plan.connections + 1_000)?;
    let mut text = format!(
        "{QUIET_TENANTS} quiet tenants, {} shards, {} s of each flood on {} connections",
        plan.shards, plan.seconds, plan.connections
    );
    let mut failures = 0;
    let all = Flood::value_variants().iter();
    for flood in all.filter(|flood| plan.only.is_empty() || plan.only.contains(flood)) {
        let result = Box::pin(run(plan, *flood)).await;
        failures += usize::from(result.is_err());
        let report = result.unwrap_or_else(|error| format!("FAILED: {error:#}"));
        writeln!(std::io::stderr(), "{flood:?}: {report}")?;
        write!(text, "\n{flood:?}: {report}")?;
    }
    ensure!(failures == 0, "{failures} of the floods failed\n{text}");
    Ok(text)
}

async fn run(plan: &FloodsPlan, flood: Flood) -> Result<String> {
    let dir = tempfile::tempdir()?;
    // The devices need a push service. Their topics get no messages, so it receives nothing.
    let push_service = TcpListener::bind("127.0.0.1:0")?;
    let push_host = push_service.local_addr()?.to_string();
    let cluster = start(dir.path(), plan.shards, &push_host).await?;
    let client = |name: &str, nth: usize| {
        let edge = &cluster.nodes[nth % cluster.nodes.len()].node.edge;
        Client::new(name, edge, &push_host)
    };
    let tenants = (0..QUIET_TENANTS).map(|n| client(&format!("quiet{n}"), n).map(Quiet::new));
    let mut tenants = tenants.collect::<Result<Vec<_>>>()?;
    // Balancing moves the leaders, which would lose the ephemeral messages.
    let before = status::until_balanced(&cluster, TIMEOUT).await?;
    // The first round leaves history that is older than all of the flood.
    try_join_all(tenants.iter_mut().map(Quiet::round)).await?;

    let (noisy, counts) = (client("noisy", 0)?, Arc::new(Counts::default()));
    let mut senders = JoinSet::new();
    for node in cluster.nodes.iter().cycle().take(plan.connections) {
        senders.spawn(flood.send(noisy.at(&node.node.edge), Arc::clone(&counts)));
    }
    let end = Instant::now() + Duration::from_secs(plan.seconds);
    let rounds = try_join_all(tenants.iter_mut().map(|tenant| tenant.run_until(end)));
    let (_, named) = tokio::try_join!(rounds, watch_status(&cluster.nodes[0], end))?;
    // The first remark may be about refusals only. The last ones show which pools were reached.
    let last_status = fanfare(&cluster.nodes[0], "cluster status").await;
    let last_status = last_status.unwrap_or_default();
    let memory = cluster.resident()?.into_iter().max().unwrap_or(0);
    for node in &cluster.nodes {
        let bytes = files::size(&files::with_extensions(&node.data(), &["msgs", "rows"])?)?;
        ensure!(
            bytes <= MAX_HISTORY_BYTES,
            "a node has {:.0} MiB of history files",
            mib(bytes)
        );
    }
    let verified = try_join_all(tenants.iter_mut().map(Quiet::verify)).await;
    senders.shutdown().await;
    // A new leader loses the ephemeral messages, so it explains a failure.
    let after = status::until_stable(&cluster, TIMEOUT).await?;
    let elections = format!(
        "{} shards had an election",
        after.reelected_since(&before).len()
    );
    let verified = verified.context(elections.clone())?;

    let slowest = tenants.iter().map(|tenant| tenant.slowest).max();
    let figures = format!(
        "the flood had {} accepted and {} refused; the others read all their {} messages, repeated {} \
         requests, and waited at most {:.1?}; at most {:.0} MiB on a node in the end; {elections}",
        counts.accepted.load(Ordering::Relaxed),
        counts.refused.load(Ordering::Relaxed),
        verified.iter().sum::<usize>(),
        tenants.iter().map(|tenant| tenant.retries).sum::<u64>(),
        slowest.unwrap_or_default(),
        mib(memory),
    );
    let named = named.with_context(|| {
        format!("`cluster status` never named the flood, which may need longer to reach a limit; {figures}")
    })?;
    let mut report = format!("{figures}\n  {named}");
    for line in last_status.lines().filter(|line| line.contains("t.noisy")) {
        write!(report, "\n  in the end: {line}")?;
    }
    Ok(report)
}

async fn start(dir: &Path, shards: u32, push_host: &str) -> Result<Processes> {
    let key_file = dir.join("push.key");
    std::fs::write(&key_file, URL_SAFE_NO_PAD.encode([1_u8; 32]))?;
    let cluster = Processes::start_with(3, dir, shards, |node| {
        node.envs(SMALL);
        node.env("FANFARE_AUTH__SECRET", SECRET);
        node.env("FANFARE_PUSH__WEB__KEY_FILE", &key_file);
        node.env("FANFARE_PUSH__WEB__CONTACT", "mailto:ops@example.com");
        node.env("FANFARE_PUSH__WEB__HOSTS", push_host);
    })
    .await?;
    status::until_stable(&cluster, TIMEOUT).await?;
    for rule in RULES {
        fanfare(&cluster.nodes[0], &format!("topic set {rule}")).await?;
    }
    let rules_known = || async {
        for node in &cluster.nodes {
            let known = fanfare(node, "topic rules").await?;
            ensure!(known.contains("t.*.inbox.>"), "{known}");
        }
        Ok(())
    };
    until("the rules on every node", TIMEOUT, rules_known).await?;
    Ok(cluster)
}

/// Runs a command at a node, and returns its output.
async fn fanfare(node: &Process, line: &str) -> Result<String> {
    let mut command = Command::new(binary()?);
    command.args(line.split(' ')).env_remove("FANFARE_TOKEN");
    command.env("FANFARE_URL", format!("http://{}", node.node.edge));
    command.env("FANFARE_GRPC", format!("http://{}", node.node.grpc));
    command.env("FANFARE_OPS", format!("http://{}", node.ops));
    let output = run_with_timeout(command, &format!("fanfare {line}"), TIMEOUT).await?;
    Ok(output.done()?.stdout)
}

/// Returns the first line of `cluster status` that names the flood before `end`, and its time.
async fn watch_status(node: &Process, end: Instant) -> Result<Option<String>> {
    let began = Instant::now();
    while Instant::now() < end {
        tokio::time::sleep(STATUS_INTERVAL).await;
        // A node that is too busy to respond in time is asked again.
        let status = fanfare(node, "cluster status").await.unwrap_or_default();
        if let Some(line) = status.lines().find(|line| line.contains("t.noisy")) {
            return Ok(Some(format!("after {:.0?}: {line}", began.elapsed())));
        }
    }
    Ok(None)
}
