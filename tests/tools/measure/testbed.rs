//! What the measurements share: clusters and their rules, TLS, load from the engine of `fanfare bench`, and units.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};
use fanfare_bench::{self as bench, Outcome, Pace, Progress};
use fanfare_client::{Admin, Endpoints, Machine, PatternRules, TopicPattern, Via};
use fanfare_core::rule::EndAfter;
use fanfare_host::descriptor_limit;
use fanfare_tests::certificates::Certificates;
use fanfare_tests::load::status;
use fanfare_tests::process::{Process, Processes};
use tokio::sync::watch;

/// How long a cluster may take for a step that needs no load.
pub(super) const TIMEOUT: Duration = Duration::from_secs(120);
pub(super) const SHARDS: u32 = 16;

/// Starts three processes of the current binary, or of another one.
pub(super) async fn start_three(dir: &Path, binary: Option<&PathBuf>) -> Result<Processes> {
    let cluster = Processes::start_with(3, dir, SHARDS, |node| node.runs(binary.cloned())).await?;
    status::until_stable(&cluster, TIMEOUT).await?;
    Ok(cluster)
}

/// Returns the addresses of all nodes for the client library.
pub(super) fn endpoints(cluster: &Processes) -> Endpoints {
    fanfare_workload::endpoints(&cluster.endpoints())
}

/// Sets the rules of a pattern, and waits until all shards have them.
pub(super) async fn put_rules(
    cluster: &Processes,
    pattern: &str,
    rules: &PatternRules,
) -> Result<()> {
    let admin = Admin::new(Machine::real(), &endpoints(cluster));
    let pattern: TopicPattern = pattern.parse()?;
    Box::pin(admin.put_pattern(&pattern, rules)).await?;
    Ok(Box::pin(admin.await_rules()).await?)
}

/// Lets the topics `run.*` end, and retain a whole response.
pub(super) async fn put_end_rule(cluster: &Processes, after: Duration) -> Result<()> {
    let mut rules = PatternRules::default();
    rules.end_after = Some(EndAfter::Delay(after));
    rules.rules.retain_count = Some(100_000);
    rules.rules.retain_bytes = Some(16 << 20);
    put_rules(cluster, "run.*", &rules).await
}

/// Fails early if the descriptor limit is too low for this many connections, including the reserve
/// that a node keeps.
pub(super) fn ensure_descriptors(connections: usize) -> Result<()> {
    let wanted = (connections + 4_096).min(connections * 4 / 3) + 256;
    let most = descriptor_limit().and_then(|most| usize::try_from(most).ok());
    ensure!(
        most.is_none_or(|most| most >= wanted),
        "{connections} connections need {wanted} open files, and the system allows {}: run `ulimit -n {wanted}` in \
         this shell first; if that is refused, raise the hard limit (`ulimit -Hn`), or use fewer connections",
        most.unwrap_or(0)
    );
    Ok(())
}

/// With `tls`, makes the edges of nodes that are not started yet accept TLS. Returns a machine that
/// trusts their certificates, and the scheme of their URLs.
pub(super) fn configure_tls(
    tls: bool,
    dir: &Path,
    nodes: &mut [Process],
) -> Result<(Machine, &'static str)> {
    if !tls {
        return Ok((Machine::real(), "http"));
    }
    let names: Vec<&str> = nodes.iter().map(|node| node.name.as_str()).collect();
    let certificates = Certificates::make(&dir.join("certs"), &names)?;
    for node in nodes {
        node.envs(certificates.port("EDGE", &node.name));
        // The publishers use cleartext.
        node.env("FANFARE_EDGE__CLEARTEXT", "true");
    }
    let authority = std::fs::read_to_string(certificates.ca())?;
    Ok((Machine::real().trusting(&authority)?, "https"))
}

/// Returns a plan for `fanfare bench` that publishes to these nodes at a fixed rate.
pub(super) fn bench_plan(nodes: &[Process], rate: f64, seconds: u64) -> bench::Plan {
    let endpoints = fanfare_workload::endpoints(nodes.iter().map(|process| &process.node));
    bench::Plan {
        pace: Pace::Rate(rate),
        time: Duration::from_secs(seconds),
        ..bench::Plan::new(endpoints)
    }
}

/// Returns a plan with well-behaved WebSocket clients of one topic, whose latency is measured while
/// other clients misbehave.
pub(super) fn healthy(node: &Process, subscribers: usize, rate: u32, seconds: u64) -> bench::Plan {
    bench::Plan {
        topics: 1,
        publishers: 1,
        via: vec![Via::Ws],
        subscribers,
        warmup: Duration::from_secs(2),
        ..bench_plan(std::slice::from_ref(node), rate.into(), seconds)
    }
}

/// Runs `fanfare bench`. Fails unless every message was acked and reached every subscriber.
pub(super) async fn run_bench(plan: bench::Plan, tick: impl FnMut(&Progress)) -> Result<Outcome> {
    run_bench_on(Machine::real(), plan, tick).await
}

/// Like [`run_bench`], with the tokens and the connector of this machine.
pub(super) async fn run_bench_on(
    machine: Machine,
    plan: bench::Plan,
    tick: impl FnMut(&Progress),
) -> Result<Outcome> {
    let (_interrupt, interrupts) = watch::channel(0);
    let outcome = Box::pin(bench::run(plan, machine, interrupts, tick)).await?;
    let (published, delivered) = (&outcome.published, &outcome.delivered);
    let all_arrived = delivered.behind == 0 && delivered.gaps.is_empty();
    let complete = published.acked.count == published.sent && all_arrived;
    ensure!(outcome.is_clean() && complete, "{outcome}");
    Ok(outcome)
}

/// Converts bytes to MiB.
pub(super) fn mib(bytes: u64) -> f64 {
    bytes as f64 / 1_048_576.0
}

/// Converts µs to ms.
pub(super) fn ms(micros: u64) -> f64 {
    micros as f64 / 1_000.0
}

pub(super) fn median(values: &[f64]) -> f64 {
    let mut values = values.to_vec();
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}
