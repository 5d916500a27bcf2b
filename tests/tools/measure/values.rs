//! What state costs: the throughput of `set` compared with a plain publish, the memory of many values,
//! and the time to read cold ones.

use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use fanfare_bench::{Latency, histogram, record_latency};
use fanfare_client::PatternRules;
use fanfare_core::rule::StateRule;
use fanfare_tests::load::status;
use fanfare_tests::process::Processes;
use fanfare_tests::wire::grpc::pb::history_client::HistoryClient;
use fanfare_tests::wire::grpc::{self, pb};

use crate::cost::{Cost, measure_cost, publish_all};
use crate::inboxes::usage::{drop_page_cache, peak_resident, until_idle};
use crate::stream::small_draft;
use crate::testbed::{SHARDS, TIMEOUT, mib, ms, put_rules};

/// The values of each topic.
const NAMES: u64 = 100;
/// The topics of the data set that fits into the caches.
const FEW_TOPICS: u64 = 100;
/// The values of each topic that is read cold.
const COLD_VALUES: u64 = 1_000;
/// A prime above any number of topics. Its multiples visit them all, and not in the order of names.
const STRIDE: u64 = 2_147_483_647;

/// Throughput of `set` compared with a plain publish, memory of many values, and cold reads of a state.
#[derive(Clone, Debug, clap::Args)]
pub struct ValuesPlan {
    /// Topics of the large data set. Each gets 100 values.
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(1..10_000_000))]
    pub topics: u64,
    /// Messages that replace a value, in each of the two data sets.
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1..1 << 32))]
    pub messages: u64,
    /// Further topics with 1,000 values, each of which is read once after a restart.
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u64).range(1..))]
    pub reads: u64,
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..))]
    pub nodes: u8,
}

/// The costs of one cluster.
struct Costs {
    few: Cost,
    /// The first message of each name in the large data set, and later ones.
    filling: Cost,
    many: Cost,
}

/// Runs the measurement and returns its report. Fails if a state that it reads is incomplete.
pub async fn values(plan: &ValuesPlan) -> Result<String> {
    let plain = {
        let dir = tempfile::tempdir()?;
        let cluster = Processes::start(plan.nodes.into(), dir.path(), SHARDS).await?;
        Box::pin(publish(plan, &cluster, false)).await?
    };
    let dir = tempfile::tempdir()?;
    let mut cluster = Processes::start(plan.nodes.into(), dir.path(), SHARDS).await?;
    let set = Box::pin(publish(plan, &cluster, true)).await?;
    let pids = cluster.nodes.iter().filter_map(|node| node.pid());
    let peak = pids.filter_map(peak_resident).max().context("no node")?;
    let cold = Box::pin(read_cold(plan, &mut cluster)).await?;
    Ok(format!(
        "`set` on {FEW_TOPICS} topics (goal: 0.8): {}\n\
         on {} topics with {NAMES} values each (goal: 0.5), new names: {}; existing names: {}\n\
         peak RSS of a node (goal: 1024 MiB): {:.0} MiB\n\
         reading {COLD_VALUES} cold values (goal: p99 50 ms): p50 {:.1} ms, p99 {:.1} ms, max {:.1} ms",
        compare(set.few, plain.few),
        plan.topics,
        compare(set.filling, plain.filling),
        compare(set.many, plain.many),
        mib(peak),
        ms(cold.p50),
        ms(cold.p99),
        ms(cold.max),
    ))
}

fn compare(set: Cost, plain: Cost) -> String {
    format!(
        "{:.0} acks a second, {:.2} times those of a plain publish, and {:.2} times for a CPU second",
        set.rate,
        set.rate / plain.rate,
        plain.cpu_us / set.cpu_us
    )
}

/// Publishes both data sets. Without `sets`, the same messages go to the same topics, but name no value.
async fn publish(plan: &ValuesPlan, cluster: &Processes, sets: bool) -> Result<Costs> {
    status::until_stable(cluster, TIMEOUT).await?;
    let mut rules = PatternRules::default();
    rules.state = sets.then_some(StateRule::Shared);
    rules.rules.retain_count = Some(NAMES);
    put_rules(cluster, "board.>", &rules).await?;
    // Each round gives every topic one message, and uses the next name.
    let drafts = |group: &'static str, topics: u64, names: u64| {
        move |number: u64| {
            let mut draft = small_draft(format!("board.{group}.{}", number * STRIDE % topics));
            if sets {
                draft.set = format!("card-{}", number / topics % names);
            }
            draft
        }
    };
    let kind = if sets { "set" } else { "plain" };
    let names = ["few topics", "filling", "many topics"].map(|phase| format!("{kind}, {phase}"));
    let few = drafts("few", FEW_TOPICS, NAMES);
    let few = measure_cost(&names[0], cluster, plan.messages, few).await?;
    // These come early, so that they are in old files when they are read.
    let cold = drafts("cold", plan.reads, COLD_VALUES);
    publish_all(cluster, plan.reads * COLD_VALUES, cold).await?;
    let many = drafts("many", plan.topics, NAMES);
    let filling = measure_cost(&names[1], cluster, plan.topics * NAMES, many).await?;
    let many = measure_cost(&names[2], cluster, plan.messages, many).await?;
    Ok(Costs { few, filling, many })
}

/// Restarts the nodes, and reads each large state once, without the page cache.
async fn read_cold(plan: &ValuesPlan, cluster: &mut Processes) -> Result<Latency> {
    cluster.kill_all()?;
    for node in &mut cluster.nodes {
        node.start()?;
    }
    cluster.ready().await?;
    status::until_stable(cluster, TIMEOUT).await?;
    for node in &cluster.nodes {
        until_idle(node).await?;
    }
    let mut client = HistoryClient::new(grpc::channel(&cluster.nodes[0].node.grpc).await?);
    let mut times = histogram();
    for n in 0..plan.reads {
        cluster.nodes.iter().try_for_each(drop_page_cache)?;
        let request = pb::StateRequest {
            topic: format!("board.cold.{n}"),
            ..pb::StateRequest::default()
        };
        let began = Instant::now();
        let found = client.state(request).await?.into_inner().values.len();
        record_latency(&mut times, began.elapsed());
        ensure!(found as u64 == COLD_VALUES, "topic {n} has {found} values");
    }
    Ok(Latency::of(&times))
}
