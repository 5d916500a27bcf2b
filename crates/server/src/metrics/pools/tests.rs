use std::sync::Arc;

use fanfare_core::fair::Fill;

use super::*;
use crate::metrics::{Exposition, Metrics};

fn usage(pool: Pool, used: u64, prefix: &str) -> Usage {
    Usage {
        pool,
        fill: Fill { used, limit: 100 },
        prefix: Some(prefix.to_owned()),
        trimmed_ago: None,
    }
}

/// Reports one pool for each shard, and returns the remarks.
fn report(metrics: &Metrics, minute: u64, shards: &[Usage]) -> String {
    let numbered = (0..).map(ShardId).zip(shards.chunks(1));
    let now = Duration::from_secs(minute * 60);
    metrics.pools.update_shards(now, numbered, &metrics.remarks);
    metrics.remarks.get(|_| true).concat()
}

#[test]
fn a_full_pool_is_reported_with_its_prefixes_until_it_has_room() {
    let metrics = Arc::new(Metrics::default());
    let shards = [
        (125, "t.noisy"),
        (100, "log"),
        (110, "t.noisy"),
        (9, "news"),
    ];
    let shards = shards.map(|(used, prefix)| usage(Pool::Protected, used, prefix));
    let remark = report(&metrics, 0, &shards);
    assert!(remark.starts_with("in 3 of its shards"), "{remark}");
    assert!(remark.contains("under `t.noisy`, `log`)"), "{remark}");
    let scrape = Exposition::new(Arc::clone(&metrics)).text();
    assert!(scrape.contains("fanfare_pool_used_ratio{pool=\"protected\"} 1.25\n"));
    assert!(scrape.contains("fanfare_history_full_shards 3\n") && !scrape.contains("noisy"));
    assert_eq!(report(&metrics, 0, &shards[3..]), "");
}

#[test]
fn values_are_reported_shortly_before_their_limit_and_open_topics_at_theirs() {
    let metrics = Metrics::default();
    for (pool, first, words) in [
        (Pool::Values, 90, "`unset`"),
        (Pool::OpenTopics, 100, "`end_after`"),
    ] {
        assert_eq!(report(&metrics, 0, &[usage(pool, first - 1, "t.a")]), "");
        let remark = report(&metrics, 0, &[usage(pool, first, "t.a")]);
        assert!(
            remark.contains(words) && remark.contains("`t.a`"),
            "{remark}"
        );
    }
}

#[test]
fn keys_on_their_way_to_the_limit_are_reported_until_they_reach_it_or_slow_down() {
    let metrics = Metrics::default();
    let keys = |used| usage(Pool::Keys, used, "t.noisy");
    let remark = report(&metrics, 0, &[keys(20)]);
    assert!(
        remark.contains("rate (above all under `t.noisy`)"),
        "{remark}"
    );
    let remark = report(&metrics, 1, &[keys(100)]);
    assert!(remark.contains("have reached") && !remark.contains("a rate"));
    let slow = Usage {
        prefix: None,
        ..keys(90)
    };
    assert_eq!(report(&metrics, 2, &[slow]), "");
}

#[test]
fn a_trim_is_reported_for_an_hour_even_if_its_shard_is_led_elsewhere() {
    let metrics = Metrics::default();
    let trimmed = Usage {
        trimmed_ago: Some(Duration::from_secs(600)),
        ..usage(Pool::Disk, 90, "t.noisy")
    };
    assert!(report(&metrics, 10, &[trimmed]).contains("`t.noisy`"));
    assert!(report(&metrics, 59, &[]).contains("`t.noisy`"));
    assert_eq!(report(&metrics, 60, &[]), "");
}

#[test]
fn the_pools_of_the_node_are_reported_beside_each_other_and_those_of_shards() {
    let metrics = Arc::new(Metrics::default());
    let update = |usage: Usage| metrics.pools.update_node(&[usage], &metrics.remarks);
    update(usage(Pool::Members, 125, "t.rooms"));
    update(usage(Pool::UserDevices, 100, "t.phones"));
    let remarks = report(&metrics, 0, &[usage(Pool::Keys, 100, "t.keys")]);
    for prefix in ["`t.rooms`", "`t.phones`", "`t.keys`"] {
        assert!(remarks.contains(prefix), "{remarks}");
    }
    let scrape = Exposition::new(Arc::clone(&metrics)).text();
    assert!(scrape.contains("fanfare_pool_used_ratio{pool=\"members\"} 1.25\n"));
    assert!(scrape.contains("{pool=\"keys\"}") && !scrape.contains("user_devices"));
    update(usage(Pool::Members, 99, "t.rooms"));
    assert!(!report(&metrics, 0, &[]).contains("`t.rooms`"));
}

#[test]
fn a_remark_sorts_the_clients_by_what_fills_its_pool() {
    for (pool, flags) in [
        (Pool::Disk, "--sort bytes"),
        (Pool::Ephemeral, "--sort bytes"),
        (Pool::ActiveTopics, "--sort sessions"),
        (Pool::AbsentTopics, "--sort sessions"),
        (Pool::Attachments, "--sort sessions"),
        (Pool::Joins, "--sort sessions"),
        (Pool::Members, "--sort sessions"),
        (Pool::MemberLists, "--sort sessions"),
        (Pool::Patterns, "--sort sessions"),
        (Pool::UserPatterns, "--by subject --sort sessions"),
    ] {
        let text = remark(pool, &[None]);
        let command = format!("`fanfare clients {flags}`");
        assert!(text.contains(&command), "{text}");
    }
    let devices = remark(Pool::UserDevices, &[None]);
    assert!(devices.contains("push devices --topic '>'`"), "{devices}");
}
