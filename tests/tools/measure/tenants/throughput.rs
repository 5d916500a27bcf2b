//! Durable acks a second while every message is for another tenant, with and without quotas.

use std::fmt::Write as _;
use std::path::PathBuf;
use std::time::Instant;

use anyhow::Result;
use fanfare_tests::load::print_progress;
use serde_json::json;

use super::{publish_all, put_quota, start};

/// A prime above any number of tenants. Its multiples visit them all, and not in the order of names.
const STRIDE: u64 = 2_147_483_647;

/// Throughput of three processes with a million tenants, compared with no quotas and an older binary.
#[derive(Clone, Debug, clap::Args)]
pub struct TenantsPlan {
    /// Each gets a message that creates its topic, and then a second one.
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1..STRIDE))]
    pub tenants: u64,
    /// Runs of each kind, which take turns. The medians are reported.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..))]
    pub rounds: u8,
    /// Also measure this `fanfare` binary, and compare the others with it.
    #[arg(long)]
    pub old_binary: Option<PathBuf>,
}

/// One kind of run, and its figures so far.
struct Variant<'a> {
    name: &'static str,
    binary: Option<&'a PathBuf>,
    has_quotas: bool,
    /// Acks a second, and the nodes' CPU time for each in µs.
    rates: Vec<f64>,
    costs: Vec<f64>,
}

/// Runs the measurement and returns its report.
pub async fn tenants(plan: &TenantsPlan) -> Result<String> {
    let variant = |name, binary, has_quotas| Variant {
        name,
        binary,
        has_quotas,
        rates: Vec::new(),
        costs: Vec::new(),
    };
    let old = plan.old_binary.as_ref();
    let mut variants = Vec::from_iter(old.map(|old| variant("old binary", Some(old), false)));
    variants.push(variant("without quotas", None, false));
    variants.push(variant("with quotas", None, true));
    for _ in 0..plan.rounds {
        for variant in &mut variants {
            Box::pin(measure(plan.tenants, variant)).await?;
        }
    }
    let mut text = format!(
        "{} tenants with two messages each (goal: 0.99 times the old binary without quotas, and 0.95 \
         with them)",
        plan.tenants
    );
    let baseline = median(&mut variants[0].rates);
    for variant in &mut variants {
        let (rate, cost) = (median(&mut variant.rates), median(&mut variant.costs));
        let (name, ratio) = (variant.name, rate / baseline);
        write!(
            text,
            "\n{name}: {rate:.0} acks a second ({ratio:.3} times, all runs {:.0?}), {cost:.1} µs of CPU each",
            variant.rates
        )?;
    }
    Ok(text)
}

async fn measure(tenants: u64, variant: &mut Variant<'_>) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let cluster = start(dir.path(), variant.binary).await?;
    if variant.has_quotas {
        let limits = json!({ "bytes": "1GiB", "topics": 10_000, "rate": 200 });
        put_quota(&cluster, "t.*.>", &limits).await?;
    }
    let (count, cpu, began) = (2 * tenants, cluster.cpu()?, Instant::now());
    let topic = |number: u64| format!("t.{}.chat", number * STRIDE % tenants);
    let resent = publish_all(&cluster, count, topic).await?;
    let rate = count as f64 / began.elapsed().as_secs_f64();
    let cost = cluster.cpu()?.saturating_sub(cpu).as_secs_f64() * 1e6 / count as f64;
    let name = variant.name;
    print_progress(format!(
        "{name}: {rate:.0} acks a second, {resent} sent again"
    ));
    variant.rates.push(rate);
    variant.costs.push(cost);
    Ok(())
}

fn median(values: &mut [f64]) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}
