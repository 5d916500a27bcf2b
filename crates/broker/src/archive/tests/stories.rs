//! Stories of merges, damage and erasure in a replica's files.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use fanfare_consensus::OtherReplica;
use fanfare_core::budget::disk::Plan;
use fanfare_core::fair::Tenants;
use fanfare_core::gap::{Gap, GapReason};
use fanfare_core::level::ON_DISK;
use fanfare_core::pattern_link::MatchedItem;
use fanfare_core::position::Epoch;
use fanfare_core::rule::PatternRules;
use fanfare_core::shard::{At, Command};
use fanfare_core::testing::{retain, retain_age, topic};
use fanfare_host::{Faults, FaultyDisk, Open, Space};

use super::logs::Log;
use super::node::{Node, new_disk};
use super::patterns::Reader;
use crate::archive::Fault;
use crate::options::BrokerOptions;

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
pub(super) fn corrupt(node: &Node, path: &Path, percent: u64) {
    let file = node.disk.open(path, Open::Write).unwrap();
    let (at, mut byte) = ((file.len().unwrap() - 1) * percent / 100, [0]);
    file.read_exact_at(&mut byte, at).unwrap();
    file.write_all_at(&[!byte[0]], at).unwrap();
}

#[tokio::test(start_paused = true)]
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

#[tokio::test(start_paused = true)]
async fn a_longer_age_limit_brings_nothing_back() {
    let (mut node, mut log) = three_tables().await;
    log.set_rules([("a", retain_age(10).into())]);
    log.now_ms += 11_000;
    log.set_rules([("a", retain_age(1_000).into())]);
    node.catch_up(&log.entries).await;
    assert_eq!(node.list().await[0].retained(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_sweep_that_a_rule_change_overtakes_brings_nothing_back() {
    let (mut node, mut log) = three_tables().await;
    log.now_ms += 2 * 3_600_000;
    log.set_rules([("a", retain_age(86_400).into())]);
    let (settled, topics) = (log.entries.len() as u64, Vec::new());
    let mut protecting = PatternRules::default();
    protecting.retain_last = Some(1);
    log.set_rules([("a", protecting)]);
    log.push(Command::Sweep { topics, settled });
    node.catch_up(&log.entries).await;
    assert_eq!(node.list().await[0].retained(), 0);
}

#[tokio::test(start_paused = true)]
async fn the_first_flush_may_end_while_an_entry_for_a_new_topic_is_prepared() {
    let mut log = Log::at_level(ON_DISK);
    let mut node = Node::after(&log.entries).await;
    log.publish("a", "new");
    node.prepare(&log.entries[1]).await;
    node.checkpoint();
    node.apply_prepared(2, &log.entries[1]);
    assert_eq!(node.list().await[0].retained(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_scrub_frees_each_table_before_it_rewrites_the_next() {
    let (mut node, mut log) = three_tables().await;
    for offset in [5, 15, 25] {
        log.delete_message(&topic("a"), offset, false);
    }
    write_table(&mut node, &mut log, 0..0).await;
    let dirty = node.archive().audit().await.unwrap();
    assert_eq!(dirty.len(), 3);
    for table in &dirty {
        node.archive().erase_messages(table).await.unwrap();
        node.checkpoint();
        assert_eq!(node.files("msgs").len(), 3);
    }
}

#[tokio::test(start_paused = true)]
async fn a_scrub_needs_room_only_for_what_stays_and_begins_with_the_least() {
    let faults = Faults::default();
    let disk = Arc::new(FaultyDisk::of(new_disk(), ".msgs", faults.clone()));
    let (mut node, mut log) = (Node::start(disk, 0), Log::at_level(ON_DISK));
    write_table(&mut node, &mut log, 1..11).await;
    write_table(&mut node, &mut log, 11..21).await;
    for offset in 10..20 {
        log.delete_message(&topic("a"), offset, false);
    }
    write_table(&mut node, &mut log, 0..0).await;
    // This is room for three of a table's ten messages.
    let free = 10_000;
    faults.set_space(Some(Space { free, total: free }));
    let dirty = node.archive().audit().await.unwrap();
    node.archive().erase_messages(&dirty[0]).await.unwrap();
    assert!(!node.archive().can_erase(&dirty[1]).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_paced_scrub_does_not_keep_other_work_waiting() {
    let options = BrokerOptions {
        copy_rate: 1,
        ..BrokerOptions::default()
    };
    let (mut node, mut log) = (
        Node::with_options(new_disk(), options),
        Log::at_level(ON_DISK),
    );
    // A table of less than one step is not paced, and one topic does not retain as much.
    (1..201).for_each(|number| log.publish("b.1", &padded(number)));
    write_table(&mut node, &mut log, 1..201).await;
    log.delete_message(&topic("a"), 7, false);
    write_table(&mut node, &mut log, 0..0).await;
    let archive = node.archive();
    let dirty = archive.audit().await.unwrap();
    let other_work = async {
        tokio::time::sleep(Duration::from_secs(60)).await;
        archive.storage.merging.try_lock().is_ok()
    };
    tokio::select! { biased;
        _ = archive.erase_messages(&dirty[0]) => panic!("the scrub was not paced"),
        has_turn = other_work => assert!(has_turn),
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_is_behind_frees_what_another_one_has_trimmed() {
    let ((mut node, _), (mut ahead, mut log)) = (three_tables().await, three_tables().await);
    log.set_rules([("a", retain(5).into())]);
    write_table(&mut ahead, &mut log, 0..0).await;
    let tables = node.archive().tables();
    let firsts: Vec<u64> = (tables
        .messages
        .iter()
        .map(|table| *table.listing().entries.start()))
    .collect();
    drop(tables);
    for entry in firsts {
        assert!(
            node.archive()
                .prune(entry, &ahead.as_source())
                .await
                .unwrap()
        );
    }
    node.checkpoint();
    node.restart();
    assert!(!node.stores("message 25;") && node.stores("message 26;"));
    // Its own rules still retain those messages, so it sends their readers to another replica.
    assert!(node.read_all().await.is_err() && node.archive().damage().is_none());

    node.catch_up(&log.entries).await;
    node.scrub().await;
    node.assert_equals(&ahead).await;
}

#[tokio::test(start_paused = true)]
async fn a_receiver_that_is_short_of_space_fetches_only_what_is_retained() {
    let (mut sender, mut log) = three_tables().await;
    log.set_rules([("a", retain(5).into())]);
    write_table(&mut sender, &mut log, 0..0).await;
    let faults = Faults::default();
    let disk = Arc::new(FaultyDisk::of(new_disk(), ".msgs", faults.clone()));
    let mut node = Node::start(disk, 0);
    let free = 20_000;
    faults.set_space(Some(Space { free, total: free }));
    node.receive(&sender).await;
    assert!(!node.stores("message 25;"));
    node.assert_equals(&sender).await;
}

#[tokio::test(start_paused = true)]
async fn an_absent_record_is_damage_and_not_a_gap() {
    let ((node, _), (sound, _)) = (three_tables().await, three_tables().await);
    node.archive()
        .update(|tables| drop(tables.messages.remove(1)));
    assert!(matches!(node.read_all().await, Err(Fault::Damaged(_))));
    assert!(matches!(
        node.archive().audit().await,
        Err(Fault::Damaged(_))
    ));

    let (archive, sources) = (node.archive(), [sound.as_source()]);
    let damage = archive.damage().unwrap();
    let healed = archive.heal(&damage, &sources).await.unwrap();
    archive.adopt(healed).await.unwrap();
    node.assert_equals(&sound).await;
}

#[tokio::test(start_paused = true)]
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
            matches!(node.archive().audit().await, Err(Fault::Damaged(_))),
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

#[tokio::test(start_paused = true)]
async fn accepted_damage_becomes_a_gap_and_the_other_messages_stay() {
    let (mut node, _) = three_tables().await;
    corrupt(&node, &node.files("msgs")[1], 50);
    assert!(matches!(node.read_all().await, Err(Fault::Damaged(_))));
    let by_pattern = Reader::new("*", 1).finish(&node).await;
    assert!(matches!(by_pattern, Err(Fault::Damaged(_))));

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
    let items = Reader::new("*", 1).finish(&node).await.unwrap().items;
    assert_eq!(items.len(), read + 1);
    assert!(
        items
            .iter()
            .any(|one| one.item == MatchedItem::Gap(gaps[0]))
    );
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

#[tokio::test(start_paused = true)]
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

#[tokio::test(start_paused = true)]
async fn a_table_that_does_not_fit_is_reclaimed_once_the_disk_has_room() {
    let faults = Faults::default();
    let disk = Arc::new(FaultyDisk::of(new_disk(), ".msgs", faults.clone()));
    let (mut node, mut log) = (Node::start(disk, 0), Log::at_level(ON_DISK));
    write_table(&mut node, &mut log, 1..21).await;
    log.set_rules([("a", retain(10).into())]);
    write_table(&mut node, &mut log, 0..0).await;
    faults.set_space(Some(Space { free: 0, total: 1 }));
    let before = node.archive().tables().bytes();
    node.archive().reclaim(5, false).await.unwrap();
    assert_eq!(node.archive().tables().bytes(), before);
    faults.set_space(None);
    node.archive().reclaim(5, false).await.unwrap();
    assert!(node.archive().tables().bytes() < before - 29_000);
}

#[tokio::test(start_paused = true)]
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

#[tokio::test(start_paused = true)]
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

#[tokio::test(start_paused = true)]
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

#[tokio::test(start_paused = true)]
async fn an_empty_replica_reports_no_checksum() {
    let replica = Node::after(&[]).await.replica;
    assert_eq!(replica.chains(&replica.read(), 1), []);
    replica.shard.write().pass(At::default());
    let marks = replica.chains(&replica.read(), 1);
    assert_eq!(marks.iter().map(|mark| mark.index).collect::<Vec<_>>(), [0]);
}

#[tokio::test(start_paused = true)]
async fn a_scrub_finds_replaced_files_while_another_task_deletes_files() {
    let (mut node, _) = three_tables().await;
    let being_read = node.archive().tables();
    node.archive().erase_rows().await.unwrap();
    node.checkpoint();
    // This is the first thing that the other task does.
    node.archive().has_garbage.store(false, Ordering::SeqCst);
    assert!(!node.archive().remove_garbage().await.unwrap());
    drop(being_read);
    assert!(node.archive().remove_garbage().await.unwrap());
    assert_eq!(node.files("rows").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_count_knows_the_size_of_the_files_after_a_rewrite_to_the_byte() {
    let ((mut node, mut log), (mut scrubbed, _)) = (three_tables().await, three_tables().await);
    log.delete_message(&topic("a"), 15, false);
    log.set_rules([("a", retain(28).into())]);
    for replica in [&mut node, &mut scrubbed] {
        replica.catch_up(&log.entries).await;
        replica.checkpoint();
    }
    scrubbed.scrub().await;
    let (archive, live) = (node.archive(), scrubbed.archive().tables().bytes());
    assert!(matches!(
        archive
            .count(live - 1, &Tenants::default())
            .await
            .unwrap()
            .0,
        Plan::Trim(_)
    ));
    let (Plan::Rewrite(files), counted) = archive.count(live, &Tenants::default()).await.unwrap()
    else {
        panic!("everything fits");
    };
    archive.rewrite_counted(counted, files).await.unwrap();
    assert_eq!(archive.tables().bytes(), live);
}

#[tokio::test(start_paused = true)]
async fn nothing_is_trimmed_for_the_dead_bytes_of_a_damaged_file() {
    let (mut node, mut log) = three_tables().await;
    log.set_rules([("a", retain(20).into())]);
    node.catch_up(&log.entries).await;
    node.checkpoint();
    corrupt(&node, node.archive().tables().messages[0].path(), 50);
    let (plan, counted) = node
        .archive()
        .count(70_000, &Tenants::default())
        .await
        .unwrap();
    assert_eq!(plan, Plan::Rewrite(vec![0]));
    let rewritten = node.archive().rewrite_counted(counted, vec![0]).await;
    assert!(rewritten.is_ok() && node.archive().damage().is_some());
}

#[tokio::test(start_paused = true)]
async fn a_deletion_outdates_a_count_and_a_new_message_does_not() {
    let (mut node, mut log) = three_tables().await;
    let (_, counted) = node
        .archive()
        .count(70_000, &Tenants::default())
        .await
        .unwrap();
    log.publish("a", "new");
    node.catch_up(&log.entries).await;
    assert!(!node.archive().is_outdated(&counted));
    log.delete_message(&topic("a"), 15, false);
    node.catch_up(&log.entries).await;
    assert!(node.archive().is_outdated(&counted));
}

#[tokio::test(start_paused = true)]
async fn a_row_with_many_deletion_marks_counts_as_many_rows_in_the_cache() {
    let (mut node, mut log) = (Node::start(new_disk(), 1 << 20), Log::at_level(ON_DISK));
    log.set_rules([("a", retain(1_000).into())]);
    for offset in 1..=160 {
        log.publish("a", "soon deleted");
        log.delete_message(&topic("a"), offset, false);
    }
    node.catch_up(&log.entries).await;
    node.checkpoint();
    let mut shard = node.replica.shard.write();
    assert!(shard.is_loaded(&topic("a")));
    shard.evict_rows(5, |_| false);
    assert!(!shard.is_loaded(&topic("a")));
}
