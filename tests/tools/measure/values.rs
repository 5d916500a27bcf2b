//! What state costs: the throughput of `set` compared with a plain publish, the memory of many values,
//! and the time to read cold ones.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use fanfare_bench::{Latency, histogram, record_latency};
use fanfare_client::PatternRules;
use fanfare_core::rule::StateRule;
use fanfare_tests::load::{print_progress, status};
use fanfare_tests::process::Processes;
use fanfare_tests::wire::grpc::pb::history_client::HistoryClient;
use fanfare_tests::wire::grpc::{self, pb};

use crate::cost::publish_all;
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
/// The speed of a virtual machine drifts, so the two clusters take this many turns in each phase.
const TURNS: u64 = 10;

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
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..))]
    pub nodes: u8,
}

/// Topics with the same number of values.
#[derive(Clone, Copy)]
struct DataSet {
    group: &'static str,
    topics: u64,
    names: u64,
}

impl DataSet {
    /// Each round gives every topic one message, and uses the next name.
    fn draft(self, number: u64, sets: bool) -> pb::Draft {
        let topic = number * STRIDE % self.topics;
        let mut draft = small_draft(format!("board.{}.{topic}", self.group));
        if sets {
            draft.set = format!("card-{}", number / self.topics % self.names);
        }
        draft
    }
}

/// Runs the measurement and returns its report. Fails if a state that it reads is incomplete.
pub async fn values(plan: &ValuesPlan) -> Result<String> {
    let dirs = [tempfile::tempdir()?, tempfile::tempdir()?];
    let plain = Box::pin(start(plan, dirs[0].path(), None)).await?;
    let mut cluster = Box::pin(start(plan, dirs[1].path(), Some(StateRule::Shared))).await?;
    let data_set = |group, topics, names| DataSet {
        group,
        topics,
        names,
    };
    let both = [&plain, &cluster];
    let few = compare(both, data_set("few", FEW_TOPICS, NAMES), plan.messages).await?;
    // These come early, so that they are in old files when they are read.
    let cold = data_set("cold", plan.reads, COLD_VALUES);
    compare(both, cold, plan.reads * COLD_VALUES).await?;
    let many = data_set("many", plan.topics, NAMES);
    let filling = compare(both, many, plan.topics * NAMES).await?;
    let replacing = compare(both, many, plan.messages).await?;
    drop(plain);
    let pids = cluster.nodes.iter().filter_map(|node| node.pid());
    let peak = pids.filter_map(peak_resident).max().context("no node")?;
    let cold = Box::pin(read_cold(plan, &mut cluster)).await?;
    Ok(format!(
        "`set` on {FEW_TOPICS} topics (goal: 0.8): {few}\n\
         on {} topics with {NAMES} values each (goal: 0.5), new names: {filling}; existing names: {replacing}\n\
         peak RSS of a node (goal: 1024 MiB): {:.0} MiB\n\
         reading {COLD_VALUES} cold values (goal: p99 50 ms): p50 {:.1} ms, p99 {:.1} ms, max {:.1} ms",
        plan.topics,
        mib(peak),
        ms(cold.p50),
        ms(cold.p99),
        ms(cold.max),
    ))
}

async fn start(plan: &ValuesPlan, dir: &Path, state: Option<StateRule>) -> Result<Processes> {
    let cluster = Processes::start(plan.nodes.into(), dir, SHARDS).await?;
    status::until_stable(&cluster, TIMEOUT).await?;
    let mut rules = PatternRules::default();
    rules.state = state;
    rules.rules.retain_count = Some(NAMES);
    put_rules(&cluster, "board.>", &rules).await?;
    Ok(cluster)
}

/// Publishes the same messages to both clusters. Only those of the second name a value.
///
/// A merge may continue during the other cluster's turn, so the CPU time is that of the whole phase.
async fn compare(clusters: [&Processes; 2], data: DataSet, count: u64) -> Result<String> {
    let before = [clusters[0].cpu()?, clusters[1].cpu()?];
    let mut times = [Duration::ZERO; 2];
    for turn in 0..TURNS {
        let (first, end) = (count * turn / TURNS, count * (turn + 1) / TURNS);
        for (at, cluster) in clusters.into_iter().enumerate() {
            let began = Instant::now();
            publish_all(cluster, end - first, |n| data.draft(first + n, at == 1)).await?;
            times[at] += began.elapsed();
        }
    }
    for node in clusters.iter().flat_map(|cluster| &cluster.nodes) {
        until_idle(node).await?;
    }
    let cpu = |at: usize| anyhow::Ok(clusters[at].cpu()?.saturating_sub(before[at]));
    let result = format!(
        "{:.0} acks a second, {:.2} times those of a plain publish, and {:.2} times for a CPU second",
        count as f64 / times[1].as_secs_f64(),
        times[0].div_duration_f64(times[1]),
        cpu(0)?.div_duration_f64(cpu(1)?)
    );
    print_progress(format!(
        "{count} messages to {} topics: {result}",
        data.topics
    ));
    Ok(result)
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
