//! Tests that metric names are unique and documented, and that a scrape shows current values.

use super::*;

#[test]
fn every_metric_is_documented() {
    let page = include_str!("../../../../docs/metrics.md");
    for row in Metrics::default().rows() {
        let name = match row.value {
            Value::Counter(_) | Value::Counters(_) | Value::ByCode(_) => {
                format!("| `fanfare_{}_total` |", row.name)
            }
            Value::Gauge(_)
            | Value::Gauges(_)
            | Value::ByPool(_)
            | Value::ByPort(_)
            | Value::ByTransport(_)
            | Value::Times(_) => {
                format!("| `fanfare_{}` |", row.name)
            }
        };
        assert!(page.contains(&name), "docs/metrics.md lacks {name}");
    }
}

#[test]
fn metric_names_are_unique() {
    let mut names: Vec<_> = Metrics::default()
        .rows()
        .iter()
        .map(|row| row.name)
        .collect();
    let all = names.len();
    names.sort_unstable();
    names.dedup();
    assert_eq!(names.len(), all);
}

#[test]
fn a_scrape_shows_current_values() {
    let metrics = Arc::new(Metrics::default());
    let exposition = Exposition::new(Arc::clone(&metrics));
    assert!(exposition.text().contains("fanfare_published_total 0\n"));
    metrics.broker.placed.add(3);
    metrics.edge.sessions.inc();
    let text = exposition.text();
    assert!(text.contains("fanfare_published_total 3\n"), "{text}");
    assert!(text.contains("fanfare_sessions 1\n"), "{text}");
    assert!(text.ends_with("# EOF\n"));
}

#[test]
fn histogram_buckets_are_cumulative() {
    let metrics = Arc::new(Metrics::default());
    for millis in [3, 4, 700, 90_000] {
        metrics.store.syncs.add(Duration::from_millis(millis));
    }
    let text = Exposition::new(Arc::clone(&metrics)).text();
    for line in [
        "# TYPE fanfare_log_sync_seconds histogram",
        "fanfare_log_sync_seconds_sum 90.707",
        "fanfare_log_sync_seconds_count 4",
        "fanfare_log_sync_seconds_bucket{le=\"0.0025\"} 0",
        "fanfare_log_sync_seconds_bucket{le=\"0.005\"} 2",
        "fanfare_log_sync_seconds_bucket{le=\"60.0\"} 3",
        "fanfare_log_sync_seconds_bucket{le=\"+Inf\"} 4",
    ] {
        assert!(text.contains(&format!("{line}\n")), "{line}: {text}");
    }
    let numbers: std::collections::BTreeMap<_, _> = metrics.numbers().into_iter().collect();
    let steps =
        ["2500", "5000", "1000000", "more"].map(|end| numbers[&format!("log_sync_us_{end}")]);
    assert_eq!(steps, [0, 2, 1, 1], "each time once");
}
