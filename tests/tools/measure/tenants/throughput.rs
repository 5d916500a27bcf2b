//! Durable acks a second while every message is for another tenant, with and without quotas.

use std::fmt::Write as _;
use std::path::PathBuf;

use anyhow::Result;
use fanfare_tests::process::Processes;
use futures_util::future::try_join_all;
use serde_json::json;

use super::put_quota;
use crate::cost::measure_cost;
use crate::stream::small_draft;
use crate::testbed::{median, start_three};

/// A prime above any number of tenants. Its multiples visit them all, and not in the order of names.
const STRIDE: u64 = 2_147_483_647;

/// Throughput of three processes with a million tenants, compared with no quotas and an older binary.
#[derive(Clone, Debug, clap::Args)]
pub struct TenantsPlan {
    /// Each gets a message that creates its topic, and then a second one.
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1..STRIDE))]
    pub tenants: u64,
    /// Rounds, each with new clusters. The medians are reported.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..))]
    pub rounds: u8,
    /// Also measure this `fanfare` binary, and compare the others with it.
    #[arg(long)]
    pub old_binary: Option<PathBuf>,
}

/// One kind of cluster, and its figures so far.
struct Variant<'a> {
    name: &'static str,
    binary: Option<&'a PathBuf>,
    has_quotas: bool,
    /// The nodes' CPU time for each ack in µs, by round.
    costs: Vec<f64>,
}

/// Runs the measurement and returns its report.
///
/// The speed of a virtual machine drifts by far more than the goals allow. The clusters therefore run
/// at the same time, and are compared by their acks for each second of CPU time.
pub async fn tenants(plan: &TenantsPlan) -> Result<String> {
    let variant = |name, binary, has_quotas| Variant {
        name,
        binary,
        has_quotas,
        costs: Vec::new(),
    };
    let old = plan.old_binary.as_ref();
    let mut variants = Vec::from_iter(old.map(|old| variant("old binary", Some(old), false)));
    variants.push(variant("without quotas", None, false));
    variants.push(variant("with quotas", None, true));
    for _ in 0..plan.rounds {
        Box::pin(measure_round(plan.tenants, &mut variants)).await?;
    }
    let mut text = format!(
        "{} tenants with two messages each (goal: 0.99 times the throughput of the old binary without \
         quotas, and 0.95 with them)",
        plan.tenants
    );
    for variant in &variants {
        let rounds = variants[0].costs.iter().zip(&variant.costs);
        let ratios: Vec<f64> = rounds.map(|(baseline, cost)| baseline / cost).collect();
        write!(
            text,
            "\n{}: {:.1} µs of CPU for an ack; {:.3} times the throughput (rounds: {ratios:.3?})",
            variant.name,
            median(&variant.costs),
            median(&ratios),
        )?;
    }
    Ok(text)
}

async fn measure_round(tenants: u64, variants: &mut [Variant<'_>]) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut clusters = Vec::new();
    for (number, variant) in variants.iter().enumerate() {
        let dir = dir.path().join(number.to_string());
        std::fs::create_dir(&dir)?;
        let cluster = start_three(&dir, variant.binary).await?;
        if variant.has_quotas {
            let limits = json!({ "bytes": "1GiB", "topics": 10_000, "rate": 200 });
            put_quota(&cluster, "t.*.>", &limits).await?;
        }
        clusters.push(cluster);
    }
    let runs = clusters.iter().zip(variants);
    try_join_all(runs.map(|(cluster, variant)| measure(tenants, cluster, variant))).await?;
    Ok(())
}

async fn measure(tenants: u64, cluster: &Processes, variant: &mut Variant<'_>) -> Result<()> {
    let draft = |number: u64| small_draft(format!("t.{}.chat", number * STRIDE % tenants));
    let cost = measure_cost(variant.name, cluster, 2 * tenants, draft).await?;
    variant.costs.push(cost);
    Ok(())
}
