//! What the rule `end_after` and its open topics cost the publishers of other topics.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;

use crate::cost::{measure_cost, publish_all};
use crate::stream::small_draft;
use crate::testbed::{median, put_end_rule, start_three};

const OTHER_TOPICS: u64 = 200;

/// Throughput of three processes with open topics, compared with a cluster without the rule.
#[derive(Clone, Debug, clap::Args)]
pub struct OpenTopicsPlan {
    #[arg(long, default_value_t = 500)]
    pub topics: u64,
    /// Messages to other topics in each round.
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1..))]
    pub messages: u64,
    /// Rounds, each with new clusters. The median is reported.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..))]
    pub rounds: u8,
    /// The `fanfare` binary of the cluster without the rule.
    #[arg(long)]
    pub old_binary: Option<PathBuf>,
}

/// Runs the measurement and returns its report.
///
/// The speed of a virtual machine drifts by far more than the goal allows. The clusters therefore run
/// at the same time, and are compared by their acks for each second of CPU time.
pub async fn open_topics(plan: &OpenTopicsPlan) -> Result<String> {
    let mut ratios = Vec::new();
    for _ in 0..plan.rounds {
        ratios.push(Box::pin(measure_round(plan)).await?);
    }
    Ok(format!(
        "with {} open topics, other topics have {:.3} times the throughput (goal: 0.98; rounds: \
         {ratios:.3?})",
        plan.topics,
        median(&ratios)
    ))
}

async fn measure_round(plan: &OpenTopicsPlan) -> Result<f64> {
    let dirs = [tempfile::tempdir()?, tempfile::tempdir()?];
    let without = start_three(dirs[0].path(), plan.old_binary.as_ref()).await?;
    let with = start_three(dirs[1].path(), None).await?;
    put_end_rule(&with, Duration::from_secs(86_400)).await?;
    publish_all(&with, plan.topics, |n| small_draft(format!("run.{n}"))).await?;
    let draft = |number: u64| small_draft(format!("other.{}", number % OTHER_TOPICS));
    let (without, with) = tokio::try_join!(
        Box::pin(measure_cost("without", &without, plan.messages, draft)),
        Box::pin(measure_cost("with", &with, plan.messages, draft)),
    )?;
    Ok(without / with)
}
