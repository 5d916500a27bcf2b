//! The time to measure and to erase one tenant with many topics.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use fanfare_tests::process::Processes;
use serde_json::json;

use super::{call, put_quota};
use crate::cost::publish_all;
use crate::stream::small_draft;
use crate::testbed::{TIMEOUT, start_three};

const USAGE: &str = "/v1/usage?pattern=t.big.%3E";
const REPEATS: usize = 9;

/// Time to measure the usage of a tenant on three processes, and to erase it.
#[derive(Clone, Debug, clap::Args)]
pub struct UsagePlan {
    /// Topics of the tenant.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..))]
    pub topics: u64,
}

/// Runs the measurement and returns its report.
pub async fn usage(plan: &UsagePlan) -> Result<String> {
    let dir = tempfile::tempdir()?;
    let (cluster, topics) = (start_three(dir.path(), None).await?, plan.topics);
    let rules = r#"{"retain_count":2}"#;
    call(&cluster, "PUT", "/v1/rules?pattern=t.%3E", rules).await?;
    put_quota(&cluster, "t.*.>", &json!({})).await?;
    let draft = |number: u64| small_draft(format!("t.big.{}", number % topics));
    publish_all(&cluster, topics, draft).await?;
    let whole = time_usage(&cluster, topics).await?;
    // The size of a trimmed topic is known only from its oldest retained message.
    publish_all(&cluster, 3 * topics, draft).await?;
    let trimmed = time_usage(&cluster, topics).await?;

    let began = Instant::now();
    while call(&cluster, "POST", "/v1/erase", r#"{"tenant":"t.big"}"#).await?["done"] != true {
        ensure!(began.elapsed() < TIMEOUT, "not erased after {TIMEOUT:?}");
    }
    let erased = began.elapsed();
    let left = call(&cluster, "GET", USAGE, "").await?;
    ensure!(left["usage"] == json!([]), "{left}");
    Ok(format!(
        "measuring {topics} topics (goal: 250 ms): {whole}; once they are trimmed: {trimmed}\n\
         erasing them (goal: 20 s): {erased:.1?}"
    ))
}

/// Measures the tenant several times, and describes how long that takes.
async fn time_usage(cluster: &Processes, topics: u64) -> Result<String> {
    let mut times: Vec<Duration> = Vec::new();
    for _ in 0..REPEATS {
        let began = Instant::now();
        let page = call(cluster, "GET", USAGE, "").await?;
        times.push(began.elapsed());
        ensure!(page["usage"][0]["topics"] == topics, "{page}");
    }
    times.sort_unstable();
    let (median, most) = (times[REPEATS / 2], times[REPEATS - 1]);
    Ok(format!("median {median:.1?}, at most {most:.1?}"))
}
