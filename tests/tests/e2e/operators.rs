//! What operators see: metrics, and the gRPC endpoint's self-description.

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wire::grpc::pb;
use fanfare_tests::wire::http;

#[test]
fn metrics_count_what_was_published_and_delivered() -> Result<()> {
    Cluster::run(1, async |cluster| {
        cluster.publish(0, "news", 1..=10).await?;
        let text = http::get(cluster.ops(0), "/metrics").await?.text();
        let values = http::metrics(&text);
        let placed: f64 = values
            .iter()
            .filter(|(name, _)| name.starts_with("fanfare_published_total"))
            .map(|(_, value)| value)
            .sum();
        assert!(placed >= 10.0, "{text}");
        assert!(text.ends_with("# EOF\n"));
        Ok(())
    })
}

/// A backend that reads the counts over gRPC must be able to look them up in docs/metrics.md.
#[test]
fn counts_have_the_names_of_the_metrics() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let mut admin = cluster.admin(0).await?;
        let response = admin.get_metrics(pb::GetMetricsRequest {}).await?;
        let values = response.into_inner().values;
        ensure!(!values.is_empty());
        let text = http::get(cluster.ops(0), "/metrics").await?.text();
        let names = text
            .lines()
            .filter_map(|line| line.strip_prefix("# TYPE fanfare_"));
        let names: Vec<&str> = names.filter_map(|line| line.split(' ').next()).collect();
        for value in values.keys() {
            // Errors have their code appended to the name, and durations a number of µs.
            let time = value.rsplit_once("_us_");
            let time = time.map(|(name, _)| format!("{name}_seconds"));
            let of = |name: &&str| match &time {
                Some(time) => time == name,
                // A code may follow.
                None => value.strip_prefix(*name).is_some_and(|code| {
                    code != "_total" && (code.is_empty() || code.starts_with('_'))
                }),
            };
            ensure!(names.iter().any(of), "no metric has this name: {value}");
        }
        Ok(())
    })
}

#[test]
fn every_metric_is_documented() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let text = http::get(cluster.ops(0), "/metrics").await?.text();
        let page = include_str!("../../../docs/metrics.md");
        for line in text.lines().filter_map(|line| line.strip_prefix("# HELP ")) {
            let name = line
                .split(' ')
                .next()
                .context("a HELP line without a name")?;
            assert!(
                page.contains(&format!("`{name}")),
                "docs/metrics.md lacks {name}"
            );
        }
        Ok(())
    })
}
