use super::*;
use crate::pattern_link::{Followed, Matched, MatchedItem, Matches};
use crate::position::Position;
use crate::testing::{message, topic};

const SHARD: ShardId = ShardId(3);

fn place(index: u64) -> ShardPlace {
    ShardPlace::default().advanced(index, None)
}

/// A feed with one link.
struct Leader {
    feed: PatternFeed,
    link: LinkId,
}

impl Leader {
    fn new(max_unsent: u64, patterns: &[&str]) -> Self {
        let mut feed = PatternFeed::new(max_unsent);
        let link = feed.open();
        for (number, text) in (1..).zip(patterns) {
            assert!(feed.add(link, number, text.parse().unwrap()));
        }
        Self { feed, link }
    }

    /// Follows the shard, whose head is entry 4.
    fn follow(&mut self, after: Option<u64>) -> Option<CatchUp> {
        let (shard, after) = (SHARD, after.map(place));
        (self.feed).follow(self.link, &Follow { shard, after }, place(4))
    }

    /// Applies an entry, and returns true if that wakes the link.
    fn publish(&mut self, entry: u64, topics: &[(&str, u64)]) -> bool {
        let mut effects = Effects::default();
        for (name, count) in topics {
            let messages = (0..*count).map(|n| message(Position::new(1, entry * 1_000 + n), "x"));
            effects.placed.insert(topic(name), messages.collect());
        }
        let woken = self.feed.note(SHARD, place(entry), &effects, |_| true);
        woken.contains(&self.link)
    }

    fn sent(&mut self) -> Vec<String> {
        let describe = |event| match event {
            Followed::Start { at, .. } => format!("start {}", at.index),
            Followed::Run(run) => {
                let (count, through) = (run.items.len(), run.through.index);
                let numbers = Vec::from_iter(run.matches.keys());
                format!(
                    "{count} of {numbers:?} to {through} without {:?}",
                    run.skipped
                )
            }
            Followed::Erased { .. } | Followed::Ended { .. } => format!("{event:?}"),
        };
        let taken = self.feed.take(self.link).into_iter();
        taken.flat_map(Backlog::into_events).map(describe).collect()
    }
}

/// Returns a last page with one message of entry 3.
fn found(name: &str) -> Option<Matches> {
    let item = Matched {
        entry: 3,
        topic: topic(name),
        item: MatchedItem::Message(message(Position::new(1, 1), "x")),
    };
    Some(Matches {
        gap: None,
        items: vec![item],
        through: place(4),
        more: false,
        read_at: 4,
        baseline: None,
    })
}

#[test]
fn a_run_ends_only_between_entries_and_has_each_message_once() {
    let mut leader = Leader::new(u64::MAX, &["*", "a"]);
    leader.follow(None);
    leader.publish(5, &[("a", 300), ("b", 1)]);
    leader.publish(7, &[("b", 2)]);
    let runs = ["301 of [1, 2] to 5 without []", "2 of [1] to 7 without []"];
    assert_eq!(leader.sent(), ["start 4", runs[0], runs[1]]);
    assert!(!leader.publish(8, &[("no.match", 1)]));
    assert!(leader.sent().is_empty());
    leader.feed.report(leader.link, SHARD, place(8));
    assert_eq!(leader.sent(), ["0 of [] to 8 without []"]);
}

#[test]
fn only_the_pattern_with_the_most_bytes_skips() {
    let mut leader = Leader::new(10_000, &["quiet.>", "greedy.>"]);
    leader.follow(None);
    for entry in 5..=7 {
        leader.publish(entry, &[("greedy.a", 1_000), ("quiet.a", 1)]);
    }
    assert_eq!(leader.sent(), ["start 4", "3 of [1] to 7 without [2]"]);
    leader.publish(8, &[("greedy.a", 1)]);
    assert_eq!(leader.sent(), ["1 of [2] to 8 without []"]);
}

#[test]
fn a_catch_up_searches_only_the_patterns_of_changed_topics() {
    let mut leader = Leader::new(u64::MAX, &["a.>", "b.>", "c.>", "d.>", "e.>"]);
    let mut catch_up = leader.follow(Some(2)).unwrap();
    leader.publish(5, &[("e.1", 1)]);
    assert!(leader.sent().is_empty());
    assert_eq!(catch_up.listing().unwrap().after, place(2));
    for name in ["b.1", "b.2", "d.1", "other"] {
        (leader.feed).on_listed(leader.link, &mut catch_up, &topic(name));
    }
    catch_up.end_listing();
    for (pattern, page) in [("b.>", found("b.1")), ("d.>", None)] {
        assert_eq!(catch_up.next_request().unwrap().pattern.as_str(), pattern);
        catch_up.on_page(page);
    }
    assert_eq!(catch_up.next_request(), None);
    leader.feed.release(leader.link, catch_up);
    assert_eq!(leader.sent(), ["start 2", "2 of [2, 5] to 5 without [4]"]);
}

#[test]
fn all_patterns_skip_if_the_listing_is_incomplete() {
    let mut leader = Leader::new(u64::MAX, &["a.>", "b.>", "c.>", "d.>", "e.>"]);
    let catch_up = leader.follow(Some(2)).unwrap();
    leader.feed.release(leader.link, catch_up);
    assert_eq!(leader.sent(), ["start 4", "0 of [] to 4 without []"]);
}

#[test]
fn a_skip_of_the_shard_drops_a_late_catch_up() {
    let mut leader = Leader::new(u64::MAX, &["a"]);
    let mut catch_up = leader.follow(Some(2)).unwrap();
    leader.publish(5, &[("a", 1)]);
    leader.feed.skip(leader.link, SHARD, place(6));
    catch_up.next_request();
    catch_up.on_page(found("a"));
    leader.feed.release(leader.link, catch_up);
    leader.publish(7, &[("a", 1)]);
    assert_eq!(leader.sent(), ["start 6", "1 of [1] to 7 without []"]);
}

#[test]
fn a_closed_link_leaves_nothing_behind() {
    let mut leader = Leader::new(u64::MAX, &["a"; 2 * CLOSE_STEP]);
    assert!(!leader.feed.add(leader.link, 1, TopicPattern::all()));
    leader.follow(None);
    leader.publish(5, &[("a", 1)]);
    while leader.feed.close(leader.link) {}
    assert!(leader.feed.index.is_empty() && leader.feed.links.is_empty());
}
