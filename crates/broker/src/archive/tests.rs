//! The model test of history on disk.
//!
//! Replicas apply one random log with different caches, flush times and merge orders, and must
//! respond like a replica that has everything in memory. `FANFARE_MODEL_SEEDS=500` tries more logs.

mod logs;
mod node;
mod patterns;
mod reads;
mod stories;
mod usage;
mod values;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use fanfare_core::gap::{Answer, Gap, GapReason, TrimmedBy};
use fanfare_core::level::ON_DISK;
use fanfare_core::position::Position;
use fanfare_core::shard::{Command, Entry};
use fanfare_core::testing::topic;
use fanfare_host::{JournalDisk, Rng as _, SeededRng};

use logs::{Log, Mix, TOPICS, pick};
use node::{DIR, Node, new_disk};
use reads::Responses;

/// Returns the seeds to try, and prints each as it begins.
#[expect(clippy::disallowed_methods, reason = "it selects the seeds of a test")]
fn seeds(default: u64) -> impl Iterator<Item = u64> {
    let count = std::env::var("FANFARE_MODEL_SEEDS").map_or(default, |text| text.parse().unwrap());
    (0..count).inspect(|seed| println!("seed {seed}"))
}

/// Does some of the work that a node does on its files between entries.
async fn maintain(node: &mut Node, rng: &SeededRng) {
    match rng.below(40) {
        0..4 => node.freeze(),
        4..12 => node.checkpoint(),
        12..18 => drop(node.archive().merge().await.unwrap()),
        18 => node.archive().reclaim(0, rng.below(2) == 0).await.unwrap(),
        19 => drop(node.archive().collect_garbage().await.unwrap()),
        20 if rng.below(3) == 0 => node.scrub().await,
        _ => {}
    }
}

/// Returns what must not depend on the feature level. Where several limits have passed a message,
/// the levels may name different ones.
fn comparable(responses: &Responses) -> impl PartialEq + std::fmt::Debug {
    let any_limit = |mut gap: Gap| {
        if let GapReason::Trimmed(by) = &mut gap.reason {
            *by = Some(TrimmedBy::Count);
        }
        gap
    };
    let answers = responses
        .resumed
        .iter()
        .map(|resumed| match resumed.answer {
            Answer::Gap(gap) => (Answer::Gap(any_limit(gap)), resumed.head),
            other @ (Answer::Recovered(_) | Answer::Latest) => (other, resumed.head),
        });
    let pages = responses.pages.iter().flatten().map(|page| {
        let positions: Vec<_> = page.messages.iter().map(|one| one.position).collect();
        (page.gap.map(any_limit), positions)
    });
    (answers.collect::<Vec<_>>(), pages.collect::<Vec<_>>())
}

#[tokio::test(start_paused = true)]
async fn history_on_disk_retains_what_history_in_memory_would() {
    for seed in seeds(6) {
        let (log, rng) = (Log::random(seed, 240, Mix::Common), SeededRng::new(seed));
        let (mut old, mut new) = (Node::after(&[]).await, Node::start(new_disk(), 200_000));
        for (entry, index) in log.iter().zip(1..) {
            // In memory, only a tick lets idle messages expire.
            let tick = Entry {
                command: Command::Tick,
                ..*entry
            };
            old.apply_at(index, &tick).await;
            if entry.command != Command::SetLevel(ON_DISK) {
                old.apply_at(index, entry).await;
            }
            if index > 1 && !new.replica.read().is_paged() {
                new.apply_at(index, &tick).await;
            }
            new.apply_at(index, entry).await;
            maintain(&mut new, &rng).await;
            if index % 8 == 0 {
                let (expected, found) = (old.read_all().await, new.read_all().await);
                for (expected, found) in expected.unwrap().iter().zip(&found.unwrap()) {
                    assert_eq!(comparable(found), comparable(expected), "at entry {index}");
                    assert!(found.messages().eq(expected.messages()));
                }
                assert_eq!(new.list().await, old.list().await, "at entry {index}");
            }
        }
        assert!(!old.replica.read().is_paged() && !new.files("msgs").is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn caches_flushes_merges_restarts_and_transfers_change_no_response() {
    for seed in seeds(4) {
        let (log, rng) = (Log::random(seed, 300, Mix::All), SeededRng::new(seed));
        let mut expected = Node::after(&[]).await;
        let mut nodes = [0, 100_000, 64 << 20].map(|budget| Node::start(new_disk(), budget));
        let mut absent = Node::start(new_disk(), 100_000);
        for applied in 1..=log.len() {
            expected.catch_up(&log[..applied]).await;
            for node in &mut nodes {
                node.catch_up(&log[..applied]).await;
                if rng.below(25) == 0 {
                    node.assert_equals(&expected).await;
                }
                maintain(node, &rng).await;
                if rng.below(60) == 0 {
                    node.restart();
                }
            }
            let sender = &nodes[pick(&rng, nodes.len())];
            let checkpoint = sender.archive().tables().through.unwrap_or(0);
            if checkpoint > absent.applied() as u64 && rng.below(40) == 0 {
                absent.receive(sender).await;
                absent.catch_up(&log[..applied]).await;
                absent.assert_equals(&expected).await;
                maintain(&mut absent, &rng).await;
            }
        }
        for node in nodes.iter_mut().chain([&mut absent]) {
            node.catch_up(&log).await;
            node.scrub().await;
            node.assert_equals(&expected).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_that_is_gone_never_returns() {
    for seed in seeds(8) {
        let (log, mut node) = (Log::random(seed, 200, Mix::All), Node::after(&[]).await);
        let (mut seen, mut before) = (BTreeSet::new(), BTreeSet::new());
        for applied in 1..=log.len() {
            node.catch_up(&log[..applied]).await;
            let mut now = BTreeSet::new();
            for name in TOPICS {
                let pages = node.pages(&topic(name), Position::new(1, 1)).await.unwrap();
                let messages = pages.into_iter().flat_map(|page| page.messages);
                now.extend(
                    messages.map(|one| (name, one.position.offset, one.content.payload.clone())),
                );
            }
            let returned = now.difference(&before).find(|new| seen.contains(*new));
            assert_eq!(
                returned.map(|one| (one.0, one.1)),
                None,
                "at entry {applied}"
            );
            seen.extend(now.iter().cloned());
            before = now;
        }
        assert!(seen.len() > before.len());
    }
}

#[tokio::test(start_paused = true)]
async fn the_power_may_go_off_at_any_call() {
    for seed in seeds(1) {
        let (log, rng) = (Log::random(seed, 50, Mix::All), SeededRng::new(seed));
        let journal = JournalDisk::new(new_disk(), Path::new(DIR)).unwrap();
        let (mut node, mut sender) = (
            Node::start(Arc::new(journal.clone()), 0),
            Node::after(&log).await,
        );
        let mut durable = Vec::new();
        for applied in (2..40).step_by(3) {
            node.catch_up(&log[..applied]).await;
            node.checkpoint();
            durable.push((journal.calls(), applied));
            node.archive().merge().await.unwrap();
        }
        node.scrub().await;
        sender.checkpoint();
        node.receive(&sender).await;
        durable.push((journal.calls(), log.len()));
        node.archive().collect_garbage().await.unwrap();

        for (calls, kept) in (0..=journal.calls()).flat_map(|calls| [(calls, 0), (calls, 1)]) {
            println!("{}", journal.describe_calls(calls, 2));
            let disk = journal.cut(calls).disk(|| kept == 1 && rng.below(2) == 0);
            let mut node = Node::start(Arc::new(disk), 1 << 20);
            let promised = durable.iter().rfind(|(at, _)| *at <= calls);
            assert!(node.applied() >= promised.map_or(0, |(_, applied)| *applied));
            if node.applied() > 0 {
                node.assert_equals(&Node::after(&log[..node.applied()]).await)
                    .await;
            }
            node.catch_up(&log).await;
            assert_eq!(node.replica.read().chain(), sender.replica.read().chain());
        }
    }
}
