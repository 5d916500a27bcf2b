//! Readers that start at `earliest` or at a time.

use fanfare_core::pattern_link::{ReplayTime, ShardReplay};
use fanfare_core::rule::{PatternRules, RuleLayer};

use super::*;

/// Returns a reader whose replay begins at the end of a log.
fn replay(log: &[Entry], pattern: &str, wall_ms: Option<u64>) -> Reader {
    let mut shard = Shard::new(1);
    for (entry, index) in log.iter().zip(1..) {
        shard.apply(
            At {
                index,
                ..At::default()
            },
            entry,
        );
    }
    let (mut reader, baseline) = (Reader::new(pattern, 0), shard.baseline());
    let time = wall_ms.map(|wall_ms| ReplayTime {
        wall_ms,
        age_ms: (baseline.running_ms + 1).saturating_sub(wall_ms),
    });
    reader.request.replay = Some(ShardReplay { time, baseline });
    reader
}

/// Reads a replay that began after `began` entries, from memory and from a restarted replica's files.
async fn assert_replays(log: &Log, began: usize, wall_ms: Option<u64>, expected: &[&str]) {
    for node in [Node::after(&log.entries).await, filed(log).await] {
        let reader = replay(&log.entries[..began], ">", wall_ms)
            .finish(&node)
            .await
            .unwrap();
        assert_eq!(reader.summary(), expected);
        assert_eq!(reader.gaps, []);
    }
}

#[tokio::test(start_paused = true)]
async fn earliest_has_a_gap_only_for_what_is_removed_during_the_replay() {
    let mut log = log_of(&["b.1", "a.1", "b.1", "a.2", "b.2"]);
    let delete = |name| Command::Delete {
        topic: topic(name),
        epoch: None,
    };
    log.push(delete("a.2"));
    let began = log.entries.len();
    assert_replays(&log, began, None, &["a.1 1", "b.1 2", "b.2 1"]).await;
    log.now_ms += 1;
    log.publish("b.2", "x");
    log.push(delete("a.1"));
    let expected = [
        "a.1 0 EpochChanged",
        "b.1 2",
        "b.2 1 Trimmed(Some(Count))",
        "b.2 2",
    ];
    assert_replays(&log, began, None, &expected).await;
}

#[tokio::test(start_paused = true)]
async fn an_expired_message_is_a_gap_only_for_a_time_that_includes_it() {
    let mut log = Log::at_level(ON_DISK);
    let rules = RuleLayer {
        retain_age: Some(Duration::from_secs(10)),
        ..RuleLayer::default()
    };
    log.set_rules([("a.*", PatternRules::from(rules))]);
    for now_ms in [1_000, 6_000, 12_000, 13_000] {
        log.now_ms = now_ms;
        log.publish("a.1", "x");
    }
    let all = ["a.1 1 Trimmed(Some(Age))", "a.1 2", "a.1 3", "a.1 4"];
    for (wall_ms, first) in [
        (None, 1),
        (Some(1_001), 0),
        (Some(1_002), 1),
        (Some(12_001), 2),
        (Some(99_000), 3),
    ] {
        assert_replays(&log, log.entries.len() - 1, wall_ms, &all[first..]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_replay_has_each_message_that_was_retained_at_its_start_or_a_gap_for_it() {
    for seed in seeds(8) {
        let (log, rng) = (log_without_repairs(seed), SeededRng::new(seed));
        let (began, pattern) = (100 + pick(&rng, 60), PATTERNS[pick(&rng, 3)]);
        let mut node = Node::after(&log[..began]).await;
        let mut retained = Reader::new(pattern, 0).finish(&node).await.unwrap().items;
        retained.retain(
            |one| !matches!(one.item, MatchedItem::Gap(gap) if gap.reason != GapReason::Deleted),
        );
        let at_once = replay(&log[..began], pattern, None)
            .finish(&node)
            .await
            .unwrap();
        assert!(
            at_once.items == retained && at_once.gaps.is_empty(),
            "FALSE_GAP {seed}"
        );

        for applied in began..began + 15 {
            node.catch_up(&log[..applied]).await;
            maintain(&mut node, &rng).await;
            let mut expected = retained.clone();
            expected.extend(published(
                &log[..applied],
                &at_once.request.pattern,
                began as u64,
            ));
            let reader = replay(&log[..began], pattern, None)
                .finish(&node)
                .await
                .unwrap();
            reader.assert_complete(&expected);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_deletion_in_the_first_millisecond_of_a_replay_is_a_gap() {
    let mut log = log_of(&["a.1"]);
    let reader = replay(&log.entries, ">", None);
    log.push(Command::Delete {
        topic: topic("a.1"),
        epoch: None,
    });
    let reader = reader
        .finish(&Node::after(&log.entries).await)
        .await
        .unwrap();
    assert_eq!(reader.summary(), ["a.1 0 EpochChanged"]);
}
