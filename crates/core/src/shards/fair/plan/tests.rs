//! Tests that carry out plans on seeded pools, and look at what is left.

use std::ops::Range;

use super::*;
use crate::fair::testing::{Dice, FLOOD_SHAPES, FLOODED, declared, flood_name, quiet_name};
use crate::fair::{Piece, Planner};
use crate::testing::topic;

const SHARE: u64 = 1 << 20;
const SEEDS: Range<u64> = 0..48;

#[derive(Clone, Copy)]
struct Message {
    age: u64,
    bytes: u64,
}

#[derive(Default)]
struct Topic {
    messages: Vec<Message>,
    retain_last: usize,
}

impl Topic {
    fn unprotected(&self) -> usize {
        self.messages.len().saturating_sub(self.retain_last)
    }
}

fn sum(messages: &[Message]) -> u64 {
    messages.iter().map(|message| message.bytes).sum()
}

/// A pool that is trimmed as a shard's files are.
#[derive(Default)]
struct Stored {
    topics: BTreeMap<TopicName, Topic>,
    tenants: Tenants,
    age: u64,
}

impl Stored {
    fn publish(&mut self, name: TopicName, bytes: u64, retain_last: usize) {
        let topic = self.topics.entry(name).or_default();
        let age = self.age;
        topic.retain_last = retain_last;
        topic.messages.push(Message { age, bytes });
    }

    fn publish_many(&mut self, count: u64, bytes: u64, name: impl Fn(u64) -> String) {
        for nth in 0..count {
            self.age += 1;
            self.publish(topic(&name(nth)), bytes, 0);
        }
    }

    /// Returns the bytes of the topics whose names contain `part`.
    fn bytes(&self, part: &str) -> u64 {
        let all = self.topics.iter();
        let matching = all.filter(|(name, _)| name.as_str().contains(part));
        matching.map(|(_, topic)| sum(&topic.messages)).sum()
    }

    fn plan(&self) -> Plan<usize> {
        let mut planner = Planner::new(SHARE, self.tenants.clone());
        for (name, topic) in &self.topics {
            planner.begin_topic(name);
            let (unprotected, protected) = topic.messages.split_at(topic.unprotected());
            for (count, message) in (1..).zip(unprotected) {
                planner.add(Piece {
                    age: message.age,
                    bytes: message.bytes,
                    messages: 1,
                    mark: (count < topic.messages.len()).then_some(count),
                });
            }
            planner.add_protected(sum(protected));
        }
        planner.finish()
    }

    /// Makes a cut, and verifies that it takes as many messages as it says.
    fn apply(&mut self, cut: &Cut<usize>) {
        let mut lost = 0;
        for (name, own) in &mut self.topics {
            let older = |age: u64| own.messages.partition_point(|message| message.age < age);
            let count = match &cut.reach {
                Reach::Topic { topic, through } if topic == name => *through,
                Reach::Prefix { prefix, below } if self.tenants.is_under(name.as_str(), prefix) => {
                    older(*below)
                }
                Reach::All { below } => older(*below),
                Reach::Topic { .. } | Reach::Prefix { .. } => 0,
            };
            let count = count.min(own.unprotected());
            lost += own.messages.drain(..count).len() as u64;
        }
        assert_eq!(lost, cut.messages, "{cut:?}");
    }

    /// Trims until everything fits. Returns the bytes that were freed beyond the headroom.
    fn trim(&mut self) -> u64 {
        let mut excess = 0;
        for _ in 0..4 {
            let (plan, bytes) = (self.plan(), self.bytes(""));
            let protected: u64 = plan.protected().map(|(_, bytes)| bytes).sum();
            let room = SHARE.saturating_sub(protected).max(SHARE / 4);
            if bytes <= protected + room {
                return excess;
            }
            let least = bytes - protected - room;
            let most = least + room / 8;
            for cut in plan.cuts(least, most) {
                self.apply(&cut);
            }
            excess = (bytes - self.bytes("")).saturating_sub(most);
        }
        panic!("the trims make no progress");
    }

    /// Adds messages to an uneven tree of names until they fill this percentage of the share.
    fn fill_quietly(&mut self, dice: &mut Dice, percent: u64) {
        let (width, max_bytes) = (dice.pick(&[1, 3, 40, 1_000]), dice.pick(&[2_000, 20_000]));
        let mut left = SHARE * percent / 100;
        while left > 0 {
            let bytes = left.min(1 + dice.below(max_bytes));
            self.age += dice.pick(&[1, 1, 1, 1 << 20]);
            self.publish(quiet_name(dice, width), bytes, 0);
            left -= bytes;
        }
    }

    /// Publishes three shares under one prefix, and trims on the way. Returns the prefix.
    fn flood(&mut self, dice: &mut Dice, retain_last: usize) -> &'static str {
        let (prefix, shape) = (dice.pick(&FLOODED), dice.below(FLOOD_SHAPES));
        let (bytes, batch) = (dice.pick(&[1_500, 6_000, 12_000]), dice.pick(&[1, 4]));
        let (count, between_trims) = (3 * SHARE / bytes, SHARE / dice.pick(&[1, 5]) / bytes);
        for nth in 1..=count {
            self.age += u64::from(nth % batch == 0);
            self.publish(flood_name(prefix, shape, nth), bytes, retain_last);
            if nth % between_trims == 0 || nth == count {
                assert!(self.trim() < batch * bytes);
            }
        }
        prefix
    }
}

fn seeded(seed: u64) -> (Stored, Dice) {
    let mut pool = Stored::default();
    if seed.is_multiple_of(3) {
        pool.tenants = declared(&["t.*.>"]);
    }
    (pool, Dice(seed))
}

#[test]
fn a_flood_trims_nothing_else_while_the_rest_fills_two_fifths() {
    for seed in SEEDS {
        let (mut pool, mut dice) = seeded(seed);
        pool.fill_quietly(&mut dice, 40);
        let before = pool.bytes("");
        let prefix = pool.flood(&mut dice, 0);
        assert_eq!(pool.bytes("") - pool.bytes("noisy"), before, "seed {seed}");
        let named = pool.plan().heaviest().unwrap();
        assert!(named.starts_with(prefix), "seed {seed}: {named}");
    }
}

#[test]
fn a_protected_flood_trims_nothing_else_while_the_rest_fills_a_fifth() {
    for seed in SEEDS {
        let (mut pool, mut dice) = seeded(seed);
        pool.fill_quietly(&mut dice, 20);
        let (before, retain_last) = (pool.bytes(""), dice.pick(&[1, 1, 3, 100]));
        pool.flood(&mut dice, retain_last);
        assert_eq!(pool.bytes("") - pool.bytes("noisy"), before, "seed {seed}");
    }
}

#[test]
fn beyond_that_a_neighbour_keeps_about_as_much_as_the_flood() {
    let mut pool = Stored::default();
    pool.publish_many(600, 1_000, |n| format!("t.big.{n}"));
    pool.publish_many(200, 1_000, |n| format!("t.small.{n}"));
    pool.publish_many(3_000, 1_000, |n| format!("t.noisy.{n}.x"));
    pool.trim();
    assert_eq!(pool.bytes("small"), 200_000);
    assert!(pool.bytes("big").abs_diff(pool.bytes("noisy")) <= 2_000);
}

#[test]
fn declared_tenants_do_not_pay_for_being_many() {
    for (tenants, loser) in [(declared(&[]), "t."), (declared(&["t.*.>"]), "news")] {
        let mut pool = Stored {
            tenants,
            ..Stored::default()
        };
        pool.publish_many(750, 1_000, |n| format!("t.{n}.chat"));
        pool.publish_many(350, 1_000, |n| format!("news.{n}"));
        let before = (pool.bytes(loser), pool.bytes(""));
        pool.trim();
        assert_eq!(before.0 - pool.bytes(loser), before.1 - pool.bytes(""));
    }
}

#[test]
fn topics_of_one_large_message_go_by_age_unless_it_fills_much_of_the_share() {
    let mut pool = Stored::default();
    pool.publish_many(60, 20_000, |n| format!("doc.{}.body", 99 - n));
    pool.trim();
    assert_eq!((pool.bytes("doc.99."), pool.bytes("doc.40.")), (0, 20_000));

    let mut pool = Stored::default();
    pool.publish_many(400, 1_000, |n| format!("t.quiet.{n}"));
    pool.publish_many(1, 700_000, |_| "t.noisy.file".to_owned());
    pool.trim();
    assert_eq!((pool.bytes("quiet"), pool.bytes("noisy")), (400_000, 0));
}

#[test]
fn a_prefix_that_has_all_topics_is_cut_without_naming_them() {
    let mut pool = Stored::default();
    pool.publish_many(1_100, 1_000, |n| format!("inbox.{n}"));
    let reach = |pool: &Stored| pool.plan().cuts(5_000, 5_000).remove(0).reach;
    assert_eq!(reach(&pool), Reach::All { below: 6 });
    pool.publish_many(1, 1_000, |_| "news".to_owned());
    let (prefix, below) = ("inbox.".to_owned(), 6);
    assert_eq!(reach(&pool), Reach::Prefix { prefix, below });
}

#[test]
fn the_size_of_a_plan_does_not_grow_with_the_number_of_topics() {
    let mut pool = Stored::default();
    pool.publish_many(30_000, 50, |n| format!("t.{}.{n}.x", n % 100));
    let plan = pool.plan();
    let steps: usize = plan.branches.iter().map(|one| one.steps.len()).sum();
    assert!(plan.branches.len() <= 102 && steps <= 8_192, "{steps}");
}
