//! The model test of history on disk, and stories of damage and erasure.
//!
//! Replicas apply one random log with different caches, flush times and merge orders, and must
//! respond like a replica that has everything in memory. `FANFARE_MODEL_SEEDS=500` tries more logs.

mod logs;
mod node;
mod reads;

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use fanfare_consensus::OtherReplica;
use fanfare_core::gap::{Answer, Gap, GapReason, TrimmedBy};
use fanfare_core::level::ON_DISK;
use fanfare_core::position::{Epoch, Position};
use fanfare_core::shard::{At, Command, Entry};
use fanfare_core::testing::{retain, retain_age, topic};
use fanfare_host::{Faults, FaultyDisk, JournalDisk, Open, Rng as _, SeededRng, Space};

use super::Fault;
use logs::{Log, Mix, TOPICS, pick};
use node::{DIR, Node, new_disk};
use reads::Responses;

/// Returns the seeds to try, and prints each as it begins.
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
        18 => drop(node.archive().reclaim(0, rng.below(2) == 0).await.unwrap()),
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
            *by = TrimmedBy::Count;
        }
        gap
    };
    let answers = responses
        .resumed
        .iter()
        .map(|resumed| match resumed.answer {
            Answer::Gap(gap) => (Answer::Gap(any_limit(gap)), resumed.head),
            other => (other, resumed.head),
        });
    let pages = responses.pages.iter().flatten().map(|page| {
        let positions: Vec<_> = page.messages.iter().map(|one| one.position).collect();
        (page.gap.map(any_limit), positions)
    });
    (answers.collect::<Vec<_>>(), pages.collect::<Vec<_>>())
}

#[tokio::test]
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

#[tokio::test]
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

#[tokio::test]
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

#[tokio::test]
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

fn padded(number: u64) -> String {
    format!("message {number};{}", ".".repeat(3_000))
}

/// Publishes numbered messages to the topic `a`, and writes them to one table.
async fn write_table(node: &mut Node, log: &mut Log, numbers: Range<u64>) {
    numbers.for_each(|number| log.publish("a", &padded(number)));
    node.catch_up(&log.entries).await;
    node.checkpoint();
}

/// Returns a replica with 30 messages in three tables, and its log.
async fn three_tables() -> (Node, Log) {
    let (mut node, mut log) = (Node::start(new_disk(), 0), Log::at_level(ON_DISK));
    for numbers in [1..11, 11..21, 21..31] {
        write_table(&mut node, &mut log, numbers).await;
    }
    (node, log)
}

/// Inverts the byte that is `percent` of the way through a file.
fn corrupt(node: &Node, path: &Path, percent: u64) {
    let file = node.disk.open(path, Open::Write).unwrap();
    let (at, mut byte) = ((file.len().unwrap() - 1) * percent / 100, [0]);
    file.read_exact_at(&mut byte, at).unwrap();
    file.write_all_at(&[!byte[0]], at).unwrap();
}

#[tokio::test]
async fn a_merge_keeps_what_the_checkpoint_that_lists_it_retains() {
    let (mut node, mut log) = three_tables().await;
    let before = Node::after(&log.entries).await;
    node.freeze();
    log.now_ms += 2 * 3_600_000;
    log.push(Command::Tick);
    node.catch_up(&log.entries).await;
    assert_eq!(node.list().await[0].retained(), 0);

    node.archive().reclaim(0, true).await.unwrap();
    node.checkpoint();
    node.restart();
    node.assert_equals(&before).await;
}

#[tokio::test]
async fn a_longer_age_limit_brings_nothing_back() {
    let (mut node, mut log) = three_tables().await;
    log.set_rules([("a", retain_age(10).into())]);
    log.now_ms += 11_000;
    log.set_rules([("a", retain_age(1_000).into())]);
    node.catch_up(&log.entries).await;
    assert_eq!(node.list().await[0].retained(), 0);
}

#[tokio::test]
async fn an_absent_record_is_damage_and_not_a_gap() {
    let ((node, _), (sound, _)) = (three_tables().await, three_tables().await);
    node.archive()
        .update(|tables| drop(tables.messages.remove(1)));
    assert!(matches!(node.read_all().await, Err(Fault::Damaged(_))));
    assert!(matches!(
        node.archive().scrub().await,
        Err(Fault::Damaged(_))
    ));

    let (archive, sources) = (node.archive(), [sound.as_source()]);
    let damage = archive.damage().unwrap();
    let healed = archive.heal(&damage, &sources).await.unwrap();
    archive.adopt(healed).await.unwrap();
    node.assert_equals(&sound).await;
}

#[tokio::test]
async fn any_bad_byte_is_healed_from_replicas_that_have_other_damage() {
    let (sound, _) = three_tables().await;
    let sources = [three_tables().await.0, three_tables().await.0];
    corrupt(&sources[0], &sources[0].files("msgs")[1], 10);
    corrupt(&sources[1], &sources[1].files("msgs")[1], 70);
    for percent in (0..=100).step_by(4) {
        let (mut node, _) = three_tables().await;
        let bad = node.files("msgs")[1].clone();
        corrupt(&node, &bad, percent);
        assert!(
            matches!(node.archive().scrub().await, Err(Fault::Damaged(_))),
            "{percent}"
        );

        let (archive, sources) = (node.archive(), sources.each_ref().map(Node::as_source));
        let damage = archive.damage().unwrap();
        let healed = archive.heal(&damage, &sources).await.unwrap();
        archive.adopt(healed).await.unwrap();
        node.scrub().await;
        node.assert_equals(&sound).await;
        assert!(!node.files("msgs").contains(&bad) && node.archive().damage().is_none());
    }
}

#[tokio::test]
async fn accepted_damage_becomes_a_gap_and_the_other_messages_stay() {
    let (mut node, _) = three_tables().await;
    corrupt(&node, &node.files("msgs")[1], 50);
    assert!(matches!(node.read_all().await, Err(Fault::Damaged(_))));

    let salvaged = node.archive().salvage_messages(&[], |_| async { Ok(()) });
    assert_eq!(salvaged.await.unwrap(), 1);
    node.scrub().await;
    let start = node.list().await[0].start.before();
    let pages = node.pages(&topic("a"), start).await.unwrap();
    let gaps: Vec<_> = pages.iter().filter_map(|page| page.gap).collect();
    let [Gap { reason, missed, .. }] = gaps[..] else {
        panic!("{gaps:?}")
    };
    let read: usize = pages.iter().map(|page| page.messages.len()).sum();
    assert_eq!(
        (reason, missed),
        (GapReason::DataLoss, Some(30 - read as u64))
    );
    assert!(read >= 27);
}

/// Accepts the damage of a replica, and returns the number of messages that it can read then.
async fn salvage(node: &Node, sources: &[OtherReplica]) -> Result<usize, Fault> {
    assert!(matches!(node.read_all().await, Err(Fault::Damaged(_))));
    let salvaged = node
        .archive()
        .salvage_messages(sources, |_| async { Ok(()) });
    salvaged.await?;
    let start = node.list().await[0].start.before();
    let pages = node.pages(&topic("a"), start).await?;
    Ok(pages.iter().map(|page| page.messages.len()).sum())
}

#[tokio::test]
async fn accepting_damage_keeps_what_follows_the_bad_block_of_another_replica() {
    let ((node, _), (other, _)) = (three_tables().await, three_tables().await);
    corrupt(&node, &node.files("msgs")[1], 100);
    corrupt(&other, &other.files("msgs")[1], 30);
    // A block holds two messages.
    assert_eq!(salvage(&node, &[other.as_source()]).await.unwrap(), 28);
}

#[tokio::test(start_paused = true)]
async fn accepting_damage_gives_nothing_up_while_another_replica_cannot_respond() {
    let (node, log) = three_tables().await;
    corrupt(&node, &node.files("msgs")[1], 50);
    let mut unflushed = Node::after(&log.entries).await;
    let refused = salvage(&node, &[unflushed.as_source()]).await;
    assert!(matches!(refused, Err(Fault::Unavailable(_))), "{refused:?}");
    unflushed.checkpoint();
    assert_eq!(salvage(&node, &[unflushed.as_source()]).await.unwrap(), 30);
}

#[tokio::test]
async fn trimmed_bytes_are_reported_if_the_disk_has_no_room_to_free_them() {
    let faults = Faults::default();
    let disk = Arc::new(FaultyDisk::of(new_disk(), ".msgs", faults.clone()));
    let (mut node, mut log) = (Node::start(disk, 0), Log::at_level(ON_DISK));
    write_table(&mut node, &mut log, 1..21).await;
    log.set_rules([("a", retain(10).into())]);
    write_table(&mut node, &mut log, 0..0).await;
    faults.set_space(Some(Space { free: 0, total: 1 }));
    let unfreed = node.archive().reclaim(5, false).await.unwrap();
    assert!((30_000..32_000).contains(&unfreed), "{unfreed}");
    faults.set_space(None);
    assert_eq!(node.archive().reclaim(5, false).await.unwrap(), 0);
}

#[tokio::test]
async fn a_scrub_erases_deleted_and_trimmed_payloads() {
    let (mut node, mut log) = three_tables().await;
    log.publish("b.1", "of a deleted topic");
    write_table(&mut node, &mut log, 31..32).await;
    log.delete_message(&topic("a"), 15, false);
    log.set_rules([("a", retain(28).into())]);
    log.push(Command::Delete {
        topic: topic("b.1"),
        epoch: None,
    });
    node.catch_up(&log.entries).await;
    let erased = ["message 15;", "message 3;", "of a deleted topic"];
    assert!(erased.iter().all(|text| node.stores(text)));

    node.scrub().await;
    assert!(!erased.iter().any(|text| node.stores(text)));
    assert!(node.stores("message 4;"));
    node.assert_equals(&Node::after(&log.entries).await).await;
}

#[tokio::test]
async fn healing_brings_back_nothing_that_was_erased() {
    let ((mut node, mut log), (unscrubbed, _)) = (three_tables().await, three_tables().await);
    log.delete_message(&topic("a"), 15, false);
    node.catch_up(&log.entries).await;
    node.scrub().await;
    let table = Arc::clone(&node.archive().tables().messages[1]);
    corrupt(&node, table.path(), 100);
    drop(table);
    assert!(node.read_all().await.is_err());

    let (archive, sources) = (node.archive(), [unscrubbed.as_source()]);
    let damage = archive.damage().unwrap();
    let healed = archive.heal(&damage, &sources).await.unwrap();
    archive.adopt(healed).await.unwrap();
    node.checkpoint();
    assert!(node.stores("message 14;") && !node.stores("message 15;"));
}

#[tokio::test]
async fn rebuilding_rows_brings_back_no_topic_whose_removal_can_be_read() {
    let (mut node, mut log) = (Node::start(new_disk(), 0), Log::at_level(ON_DISK));
    log.publish("b.1", "of a deleted topic");
    write_table(&mut node, &mut log, 1..4).await;
    log.push(Command::Delete {
        topic: topic("b.1"),
        epoch: None,
    });
    node.catch_up(&log.entries).await;
    node.checkpoint();
    corrupt(&node, &node.files("rows")[0], 0);

    // After a day, the shard no longer remembers that the topic has ended.
    let rebuilt = node.archive().salvage_rows(&|_| Epoch(0)).unwrap();
    assert_eq!(rebuilt, 1);
    node.checkpoint();
    node.restart();
    assert_eq!(node.list().await[0].retained(), 3);
}

#[tokio::test]
async fn an_empty_replica_reports_no_checksum() {
    let replica = Node::after(&[]).await.replica;
    assert_eq!(replica.chains(&replica.read(), 1), []);
    replica.shard.write().pass(At::default());
    let marks = replica.chains(&replica.read(), 1);
    assert_eq!(marks.iter().map(|mark| mark.index).collect::<Vec<_>>(), [0]);
}
