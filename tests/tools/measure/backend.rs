//! What tokens and TLS cost when web workers each publish over HTTP and wait for their ack.

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use fanfare_bench::{self as bench, Pace};
use fanfare_client::{Machine, Via};
use fanfare_tests::certificates::Certificates;
use fanfare_tests::load::print_progress;
use fanfare_tests::process::{Process, Processes};

use crate::secured::{Issuer, require_tokens, tls_machine};
use crate::testbed::{SHARDS, endpoints, ensure_descriptors, median, run_bench_on};

const WORKERS: usize = 32;
const PAYLOAD: usize = 1 << 10;
const TOKEN_LIFETIME: Duration = Duration::from_secs(86_400);

/// Throughput of three processes for 32 HTTP workers, with and without tokens and TLS.
#[derive(Clone, Debug, clap::Args)]
pub struct BackendPlan {
    /// Topics, each with one WebSocket subscriber.
    #[arg(long, default_value_t = 1_000)]
    pub topics: usize,
    /// Duration of each measurement.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..))]
    pub seconds: u64,
    /// Rounds, in which the four kinds of cluster take turns. The medians are reported.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..))]
    pub rounds: u8,
}

/// One kind of cluster, and its figures by round.
#[derive(Default)]
struct Variant {
    name: &'static str,
    has_tokens: bool,
    /// TLS for clients, and mutual TLS between the nodes.
    has_tls: bool,
    /// Acks a second.
    rates: Vec<f64>,
    /// The nodes' CPU time for each message, in µs.
    costs: Vec<f64>,
}

/// Runs the measurement and returns its report.
pub async fn backend(plan: &BackendPlan) -> Result<String> {
    ensure_descriptors(plan.topics + WORKERS)?;
    let variant = |name, has_tokens, has_tls| Variant {
        name,
        has_tokens,
        has_tls,
        ..Variant::default()
    };
    let mut variants = [
        variant("neither", false, false),
        variant("tokens", true, false),
        variant("TLS", false, true),
        variant("tokens and TLS", true, true),
    ];
    for _ in 0..plan.rounds {
        for variant in &mut variants {
            Box::pin(measure(plan, variant)).await?;
        }
    }
    let mut text = format!(
        "{WORKERS} HTTP workers, {PAYLOAD} B, {} topics with one subscriber each",
        plan.topics
    );
    for variant in &variants {
        let rates = ratios(&variant.rates, &variants[0].rates);
        write!(
            text,
            "\n{}: {:.0} messages a second ({:.2} times; rounds: {rates:.2?}), and {:.0} µs of the \
             nodes' CPU for each ({:.2} times)",
            variant.name,
            median(&variant.rates),
            median(&rates),
            median(&variant.costs),
            median(&ratios(&variant.costs, &variants[0].costs)),
        )?;
    }
    Ok(text)
}

/// Compares round by round, because the speed of a virtual machine drifts.
fn ratios(values: &[f64], baseline: &[f64]) -> Vec<f64> {
    values.iter().zip(baseline).map(|(a, b)| a / b).collect()
}

async fn measure(plan: &BackendPlan, variant: &mut Variant) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let certificates = Certificates::make(&dir.path().join("certificates"), &["n1", "n2", "n3"])?;
    let prepare = |node: &mut Process| {
        if variant.has_tokens {
            require_tokens(node);
        }
        if variant.has_tls {
            certificates.secure(node);
        }
    };
    let cluster = Processes::start_with(3, dir.path(), SHARDS, prepare).await?;
    let mut machine = if variant.has_tls {
        tls_machine(&certificates, &cluster)?
    } else {
        Machine::real()
    };
    if variant.has_tokens {
        machine.tokens = Arc::new(Issuer::backend(TOKEN_LIFETIME));
    }
    let load = bench::Plan {
        publishers: WORKERS,
        via: vec![Via::Http],
        pace: Pace::InFlight(WORKERS),
        topics: plan.topics,
        keep_topics: true,
        subscribers: plan.topics,
        payload: (PAYLOAD, PAYLOAD),
        time: Duration::from_secs(plan.seconds),
        servers: cluster.nodes.iter().filter_map(Process::pid).collect(),
        ..bench::Plan::new(endpoints(&cluster))
    };
    let outcome = run_bench_on(machine, load, |_| {}).await?;
    let cpu = outcome
        .cpu_per_delivery()
        .context("nothing was delivered")?;
    let (rate, cost) = (outcome.published.acked.rate, cpu.as_secs_f64() * 1e6);
    print_progress(format!(
        "{}: {rate:.0} messages a second, {cost:.0} µs of CPU each",
        variant.name
    ));
    variant.rates.push(rate);
    variant.costs.push(cost);
    Ok(())
}
