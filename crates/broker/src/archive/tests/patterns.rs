//! Readers of patterns, which stop anywhere and continue on any replica.

mod replays;

use std::collections::BTreeMap;
use std::time::Duration;

use fanfare_core::id::ShardId;
use fanfare_core::name::{TopicName, TopicPattern};
use fanfare_core::pattern_link::{MatchRequest, Matched, MatchedItem, Matches, ShardPlace};
use fanfare_core::shard::{At, Batch, MatchPlan, Shard};
use fanfare_core::testing::{draft, retain};
use fanfare_host::Open;
use futures_util::FutureExt as _;

use super::*;
use crate::archive::Fault;
use crate::pattern_search::PatternSearches;

const PATTERNS: [&str; 4] = [">", "a.*", "*.1", "a.1"];

pub(super) struct Reader {
    request: MatchRequest,
    searches: PatternSearches,
    pub(super) items: Vec<Matched>,
    /// The gaps of the whole pattern, each with the last entry that it stands for.
    gaps: Vec<(GapReason, u64)>,
}

impl Reader {
    pub(super) fn new(pattern: &str, index: u64) -> Self {
        let mut searches = PatternSearches::default();
        // Every request stops as early as it may.
        searches.work_time = Duration::ZERO;
        let request = MatchRequest {
            shard: ShardId(0),
            pattern: pattern.parse().unwrap(),
            after: ShardPlace {
                index,
                ..ShardPlace::default()
            },
            until: None,
            min_index: 0,
            replay: None,
            limit: 1_000,
            bytes: 1 << 20,
        };
        Self {
            request,
            searches,
            items: Vec::new(),
            gaps: Vec::new(),
        }
    }

    /// Requests a page and takes up to `count` new items. Returns false once it is at the end.
    async fn step(&mut self, node: &Node, count: usize) -> Result<bool, Fault> {
        let plan = node.replica.read().plan_match(&self.request);
        let page = match plan {
            MatchPlan::Search(goal) => {
                self.searches
                    .page(&node.replica, &self.request, goal)
                    .await?
            }
            MatchPlan::Done(page) => page,
            MatchPlan::NeedsUpgrade | MatchPlan::Behind | MatchPlan::ReaderAhead(_) => {
                return Ok(false);
            }
        };
        assert!(page.more || !page.through.owes_gap());
        let places = page.places(self.request.after);
        let Matches {
            gap,
            items,
            through,
            more,
            ..
        } = page;
        self.gaps.extend(gap.map(|gap| (gap, through.note >> 1)));
        let last = self.items.last().map(Matched::order);
        let mut new = (items.into_iter().zip(places)).filter(|(item, _)| Some(item.order()) > last);
        self.items
            .extend(new.by_ref().take(count).map(|(item, _)| item));
        let cut = new.next().map(|(_, place)| place);
        self.request.after = cut.unwrap_or(through);
        Ok(more || cut.is_some())
    }

    pub(super) async fn finish(mut self, node: &Node) -> Result<Self, Fault> {
        while self.step(node, usize::MAX).await? {}
        Ok(self)
    }

    /// Describes each item by its topic, its offset and the reason of a gap.
    fn summary(&self) -> Vec<String> {
        let describe = |one: &Matched| match &one.item {
            MatchedItem::Message(message) => format!("{} {}", one.topic, message.position.offset.0),
            MatchedItem::Gap(gap) => format!("{} {} {:?}", one.topic, gap.to.offset.0, gap.reason),
        };
        self.items.iter().map(describe).collect()
    }

    /// Asserts that each of `published` has arrived in order, or that a gap has taken its place.
    fn assert_complete(&self, published: &[Matched]) {
        let excused = self.gaps.iter().map(|(_, through)| *through).max();
        let mut reached: BTreeMap<&TopicName, Position> = BTreeMap::new();
        for item in &self.items {
            let before = reached.insert(&item.topic, item.position());
            assert!(
                before < Some(item.position()),
                "REPEATED {:?}",
                item.order()
            );
        }
        for one in published.iter().filter(|one| Some(one.entry) > excused) {
            let mut items = self.items.iter().filter(|item| item.topic == one.topic);
            let next = items.find(|item| item.position() >= one.position());
            let is_there = next.is_some_and(|next| match next.item {
                MatchedItem::Message(_) => next == one,
                MatchedItem::Gap(gap) => gap.from < one.position(),
            });
            assert!(
                is_there,
                "GAP_UNSIGNALLED {} {} of entry {}",
                one.topic,
                one.position(),
                one.entry
            );
        }
    }
}

/// Returns the matching messages that the entries after `after` append, as the live feed has them.
fn published(log: &[Entry], pattern: &TopicPattern, after: u64) -> Vec<Matched> {
    let (mut shard, mut all) = (Shard::new(1), Vec::new());
    for (entry, index) in log.iter().zip(1..) {
        for (topic, messages) in shard
            .apply(
                At {
                    index,
                    ..At::default()
                },
                entry,
            )
            .1
            .placed
        {
            all.extend(messages.into_iter().map(|message| Matched {
                entry: index,
                topic: topic.clone(),
                item: MatchedItem::Message(message),
            }));
        }
    }
    all.retain(|one| one.entry > after && pattern.matches(&one.topic));
    all.sort_by_key(Matched::order);
    all
}

/// Returns a log of 200 entries that keeps its history on disk from entry 60 at the latest.
fn log_without_repairs(seed: u64) -> Vec<Entry> {
    let mut log = Log::random(seed, 200, Mix::All);
    let repairs = log
        .iter_mut()
        .filter(|entry| matches!(entry.command, Command::Repair { .. }));
    repairs.for_each(|entry| entry.command = Command::Tick);
    log
}

#[tokio::test(start_paused = true)]
async fn any_cuts_of_files_join_to_what_memory_and_the_readers_of_each_topic_have() {
    for seed in seeds(4) {
        let (log, rng) = (log_without_repairs(seed), SeededRng::new(seed));
        let mut nodes = [0, 100_000].map(|budget| Node::start(new_disk(), budget));
        for applied in 1..=log.len() {
            for node in &mut nodes {
                node.catch_up(&log[..applied]).await;
                maintain(node, &rng).await;
            }
        }
        let memory = Node::after(&log).await;
        let retained = memory.read_all().await.unwrap();
        for pattern in PATTERNS {
            let after = 60 + rng.below(140);
            let whole = Reader::new(pattern, after).finish(&memory).await.unwrap();
            let all = published(&log, &whole.request.pattern, after);
            whole.assert_complete(&all);
            for one in &all {
                let mut messages = retained.iter().flat_map(Responses::messages).cloned();
                let is_retained = messages.any(|message| MatchedItem::Message(message) == one.item);
                assert_eq!(whole.items.contains(one), is_retained, "{:?}", one.order());
            }
            let has_cause = |item: &Matched| {
                all.iter()
                    .any(|one| (one.entry, &one.topic) == (item.entry, &item.topic))
            };
            assert!(whole.items.iter().all(has_cause), "FALSE_GAP");

            let mut cut = Reader::new(pattern, after);
            cut.request.limit = 5;
            while cut
                .step(&nodes[pick(&rng, 2)], pick(&rng, 12))
                .await
                .unwrap()
            {
                cut.request.bytes = rng.below(30_000);
            }
            assert_eq!((cut.summary(), &cut.gaps), (whole.summary(), &whole.gaps));
            assert!(cut.items == whole.items);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_reader_misses_nothing_between_lagging_replicas_and_the_live_feed() {
    for seed in seeds(8) {
        let (log, rng) = (log_without_repairs(seed), SeededRng::new(seed));
        let mut nodes = [0, 100_000].map(|budget| Node::start(new_disk(), budget));
        let mut reader = Reader::new(PATTERNS[pick(&rng, 3)], 60);
        let all = published(&log, &reader.request.pattern, 60);
        for applied in 60..=log.len() {
            for (node, lag) in nodes.iter_mut().zip([0, 25]) {
                node.catch_up(&log[..applied - lag]).await;
                maintain(node, &rng).await;
            }
            let request = &mut reader.request;
            request.limit = 1 + pick(&rng, 4) as u32;
            request.until = (rng.below(30) == 0).then(|| request.after.index + rng.below(10));
            match rng.below(8) {
                0 | 1 => drop(
                    reader
                        .step(&nodes[pick(&rng, 2)], pick(&rng, 6))
                        .await
                        .unwrap(),
                ),
                2 if !request.after.owes_gap() && request.after.index < applied as u64 => {
                    (request.after.index, request.after.note) = (request.after.index + 1, 0);
                    let last = reader.items.last().map(Matched::order);
                    let live = all.iter().filter(|one| one.entry == request.after.index);
                    reader
                        .items
                        .extend(live.filter(|one| Some(one.order()) > last).cloned());
                }
                _ => {}
            }
        }
        (reader.request.until, reader.request.limit) = (None, 20);
        reader
            .finish(&nodes[0])
            .await
            .unwrap()
            .assert_complete(&all);
    }
}

/// Returns a log in which `b.*` retains one message. Each of `names` gets an entry, from 3 on.
fn log_of(names: &[&str]) -> Log {
    let mut log = Log::at_level(ON_DISK);
    log.set_rules([("b.*", retain(1).into())]);
    names.iter().for_each(|name| log.publish(name, "x"));
    log
}

/// Returns a replica that has all of a log in files.
async fn filed(log: &Log) -> Node {
    let mut node = Node::after(&log.entries).await;
    node.checkpoint();
    node.restart();
    node
}

#[tokio::test(start_paused = true)]
async fn a_gap_is_at_the_entry_of_its_last_message() {
    let mut log = log_of(&["b.1", "a.1", "b.1", "a.2", "b.1", "a.1"]);
    log.delete_message(&topic("a.1"), 1, false);
    log.push(Command::Delete {
        topic: topic("a.2"),
        epoch: None,
    });
    log.publish("a.2", "again");
    let node = filed(&log).await;
    let all = [
        "a.1 1 Deleted",
        "b.1 2 Trimmed(Some(Count))",
        "a.2 0 EpochChanged",
        "b.1 3",
        "a.1 2",
        "a.2 1",
    ];
    for passed in 0..all.len() {
        let reader = Reader::new(">", 3 + passed as u64)
            .finish(&node)
            .await
            .unwrap();
        assert_eq!(reader.summary(), all[passed..]);
        assert_eq!(reader.gaps, []);
    }
}

#[tokio::test(start_paused = true)]
async fn a_stop_before_a_gap_turns_it_into_a_gap_of_the_pattern() {
    let node = filed(&log_of(&["b.1", "a.1", "b.1", "b.1"])).await;
    let mut reader = Reader::new(">", 2);
    reader.request.until = Some(4);
    let reader = reader.finish(&node).await.unwrap();
    assert_eq!(reader.summary(), ["a.1 1"]);
    assert_eq!(
        reader.gaps,
        [(GapReason::Trimmed(Some(TrimmedBy::Count)), 4)]
    );
    assert_eq!(
        (reader.request.after.index, reader.request.after.note),
        (4, 0)
    );
}

#[tokio::test(start_paused = true)]
async fn many_trimmed_topics_are_one_gap_and_their_other_messages_follow() {
    let mut log = log_of(&[]);
    let drafts = Vec::from_iter((0..3_000).map(|n| draft(&format!("b.{}", n % 1_500), "x")));
    for drafts in drafts.chunks(300).map(<[_]>::to_vec) {
        log.push(Command::Place(Batch { wall_ms: 1, drafts }));
    }
    for node in [filed(&log).await, Node::after(&log.entries).await] {
        let reader = Reader::new("b.*", 2).finish(&node).await.unwrap();
        assert_eq!(reader.gaps.len(), 1);
        assert!(reader.items == published(&log.entries, &reader.request.pattern, 7));
    }
}

#[tokio::test(start_paused = true)]
async fn after_an_accepted_loss_a_reader_goes_back_to_the_repair() {
    let mut log = log_of(&["a.1", "a.2"]);
    log.push(Command::Repair { seconds: 0 });
    log.publish("a.1", "x");
    let node = filed(&log).await;
    for (index, expected) in [(90, &["a.1 2"][..]), (3, &["a.2 1", "a.1 2"])] {
        let reader = Reader::new(">", index).finish(&node).await.unwrap();
        assert_eq!(reader.gaps, [(GapReason::DataLoss, 0)]);
        assert_eq!(reader.summary(), expected);
        assert!(reader.items[0].position().epoch > node.replica.read().repaired());
    }
}

#[tokio::test(start_paused = true)]
async fn a_search_continues_where_a_cancelled_request_has_left_it() {
    // Listing these takes three steps, and the topics of one page take several visits.
    let names = Vec::from_iter((0..2_500).map(|n| format!("a.{n}")));
    let log = log_of(&Vec::from_iter(names.iter().map(String::as_str)));
    let node = Node::after(&log.entries).await;
    let mut reader = Reader::new(">", 2);
    (reader.searches.work_time, reader.request.limit) = (Duration::from_secs(3_600), 300);
    // Each of these requests is cancelled after one step.
    for _ in 0..10 {
        drop(reader.step(&node, usize::MAX).now_or_never());
    }
    reader.searches.work_time = Duration::ZERO;
    assert!(reader.step(&node, usize::MAX).await.unwrap());
    assert!(!reader.items.is_empty(), "the listing has begun again");
    let all = published(&log.entries, &reader.request.pattern, 2);
    assert!(reader.finish(&node).await.unwrap().items == all);
}

/// Returns a log in which each of `a.0` to `a.39` gets twelve messages in turn, one in each entry.
fn interleaved_log() -> Log {
    let names = Vec::from_iter((0..480).map(|n| format!("a.{}", n % 40)));
    log_of(&Vec::from_iter(names.iter().map(String::as_str)))
}

/// Returns a reader of small pages that has visited every topic of [`interleaved_log`].
async fn reader_after_first_round(node: &Node) -> Reader {
    let mut reader = Reader::new("a.*", 2);
    reader.request.limit = 8;
    while reader.items.len() < 40 {
        assert!(reader.step(node, usize::MAX).await.unwrap());
    }
    reader
}

#[tokio::test(start_paused = true)]
async fn a_search_does_not_return_to_the_files_for_what_it_has_read_ahead() {
    let log = interleaved_log();
    let mut node = Node::start(new_disk(), 0);
    node.catch_up(&log.entries).await;
    node.checkpoint();
    node.restart();
    let mut reader = reader_after_first_round(&node).await;
    // The node has no cache, so any further read of its files would fail.
    for path in [node.files("msgs"), node.files("rows")].concat() {
        let file = node.disk.open(&path, Open::Write).unwrap();
        let zeros = vec![0; file.len().unwrap() as usize];
        file.write_all_at(&zeros, 0).unwrap();
    }
    while reader.items.len() < 400 {
        assert!(reader.step(&node, usize::MAX).await.unwrap());
    }
    let all = published(&log.entries, &reader.request.pattern, 2);
    assert!(all.starts_with(&reader.items));
}

#[tokio::test(start_paused = true)]
async fn what_is_removed_after_it_was_read_ahead_is_not_delivered() {
    let mut log = interleaved_log();
    let mut node = filed(&log).await;
    let reader = reader_after_first_round(&node).await;
    let (passed, index) = (reader.items.len(), reader.request.after.index);
    log.delete_message(&topic("a.1"), 5, false);
    log.set_rules([("a.2", retain(3).into())]);
    log.push(Command::Delete {
        topic: topic("a.3"),
        epoch: None,
    });
    node.catch_up(&log.entries).await;
    node.checkpoint();
    node.replica.shard.write().evict_rows(0, |_| false);

    let rest = reader
        .finish(&node)
        .await
        .unwrap()
        .summary()
        .split_off(passed);
    for gap in [
        "a.1 5 Deleted",
        "a.2 9 Trimmed(Some(Count))",
        "a.3 0 EpochChanged",
    ] {
        assert!(rest.iter().any(|item| item == gap), "{gap}: {rest:?}");
    }
    let new_reader = Reader::new("a.*", index).finish(&node).await.unwrap();
    assert_eq!(rest, new_reader.summary());
}
