//! Tests that count a shard, carry out the plan on its extents, and look at what is left.

use std::collections::BTreeMap;

use super::*;
use crate::testing::topic;

const SHARE: u64 = 16_000_000;

/// The topics of a shard, in one file.
#[derive(Default)]
struct Stored {
    topics: BTreeMap<TopicName, (Extent, Vec<Kept>)>,
    entry: u64,
    is_below_level_11: bool,
    dead: u64,
    /// The messages that the plans said they would take.
    reported: u64,
}

impl Stored {
    /// Appends a message in an entry of its own.
    fn publish(&mut self, name: &str, bytes: u64) {
        self.entry += 1;
        let (extent, messages) = self.topics.entry(topic(name)).or_default();
        let stamp = Stamp {
            entry: self.entry,
            bytes_before: extent.bytes,
            ..Stamp::default()
        };
        let offset = Offset(messages.len() as u64 + 1);
        (extent.newest, extent.cuts.kept_from) = (stamp, offset.next());
        extent.bytes += bytes + 128;
        messages.push(Kept {
            offset,
            stamp,
            bytes,
            is_deleted: false,
        });
    }

    fn publish_many(&mut self, prefix: &str, topics: u64, bytes: u64) {
        (0..topics).for_each(|n| self.publish(&format!("{prefix}.{n}"), bytes));
    }

    fn delete_newest(&mut self, name: &str) {
        let (_, messages) = self.topics.get_mut(&topic(name)).unwrap();
        let newest = messages.last_mut().unwrap();
        self.dead += newest.bytes - 50;
        (newest.bytes, newest.is_deleted) = (50, true);
    }

    fn protect(&mut self, name: &str) {
        self.topics.get_mut(&topic(name)).unwrap().0.cuts.kept_from = Offset(1);
    }

    fn retained(&self, prefix: &str) -> Vec<Kept> {
        let all = self.topics.iter();
        let matching = all.filter(|(name, _)| name.as_str().starts_with(prefix));
        let retained = matching.flat_map(|(_, (extent, messages))| retained(extent, messages));
        retained.collect()
    }

    fn live(&self) -> u64 {
        self.retained("").iter().map(|kept| kept.bytes).sum()
    }

    fn plan(&self) -> Plan {
        let level = SHRINKS_BY_OFFSET - u32::from(self.is_below_level_11);
        let mut tally = Tally::new(SHARE, level, &Tenants::default());
        for (name, (extent, messages)) in &self.topics {
            tally.begin_topic(name, Offset(messages.len() as u64), extent, 0);
            for kept in retained(extent, messages) {
                tally.add(kept);
            }
        }
        let (live, length) = (self.live(), self.live() + self.dead);
        tally.decide(&[File { length, live }]).0
    }

    /// Trims until the shard fits, and verifies that no more than the headroom was freed.
    fn trim(&mut self) {
        let undeleted = |all: Vec<Kept>| all.iter().filter(|kept| !kept.is_deleted).count() as u64;
        let before = undeleted(self.retained(""));
        for _ in 0..4 {
            if let Plan::Trim(trims) = self.plan() {
                trims.into_iter().for_each(|trim| self.apply(trim));
            }
        }
        let left = self.live();
        assert!((SHARE / 8 * 7..=SHARE).contains(&left), "{left} are left");
        assert_eq!(self.reported, before - undeleted(self.retained("")));
    }

    fn apply(&mut self, Trim { action, messages }: Trim) {
        self.reported += messages;
        match action {
            Action::Propose(command) => self.perform(command),
            Action::CutPrefix { prefix, entry } => {
                assert!(!self.is_below_level_11);
                self.cut(&prefix, entry);
            }
        }
    }

    fn cut(&mut self, prefix: &str, entry: u64) {
        for (name, (extent, messages)) in &mut self.topics {
            let head = Offset(messages.len() as u64);
            if name.as_str().starts_with(prefix) && extent.may_lose_below(head, entry) {
                extent.cuts.budget_entry = entry;
            }
        }
    }

    fn perform(&mut self, command: Command) {
        if let Command::Shrink { topics, bytes } = command {
            assert!(self.is_below_level_11);
            self.topics.get_mut(&topics[0]).unwrap().0.shrink(bytes);
        } else if let Command::ShrinkThrough { topic, through, .. } = command {
            assert!(!self.is_below_level_11);
            let (extent, _) = self.topics.get_mut(&topic).unwrap();
            extent.shrink_through(through);
        } else if let Command::Floor(floor) = command {
            self.cut("", floor);
        }
    }
}

fn retained(extent: &Extent, messages: &[Kept]) -> Vec<Kept> {
    let all = messages.iter().copied();
    all.filter(|kept| extent.retains(kept.offset, &kept.stamp))
        .collect()
}

#[test]
fn deleted_messages_are_freed_and_nothing_is_trimmed_for_them() {
    let mut shard = Stored::default();
    shard.publish_many("chat", 400, 100);
    shard.publish_many("chat", 400, 60_000);
    (0..400).for_each(|n| shard.delete_newest(&format!("chat.{n}")));
    shard.publish_many("new", 200, 60_000);
    assert_eq!(shard.plan(), Plan::Rewrite(vec![0]));
}

#[test]
fn the_files_with_the_most_dead_bytes_for_their_size_are_rewritten_until_all_fit() {
    let files = [(1_000, 990), (1_000, 1_000), (100, 10), (1_000, 800)];
    let files = files.map(|(length, live)| File { length, live });
    let tally = |share| Tally::new(share, FAIR_POOLS - 1, &Tenants::default());
    let plan = |share| tally(share).decide(&files).0;
    assert_eq!(plan(3_100), Plan::Rewrite(vec![]));
    assert_eq!(plan(3_000), Plan::Rewrite(vec![2, 3]));
    assert_eq!(plan(2_800), Plan::Rewrite(vec![2, 3, 0]));
}

#[test]
fn a_burst_that_a_trickle_follows_loses_only_its_oldest_part() {
    // After many ticks, the whole burst has one rounded distance from the floor.
    for idle_entries in [0, 1 << 22, 1 << 40] {
        let mut shard = Stored {
            entry: idle_entries,
            ..Stored::default()
        };
        shard.publish_many("doc", 340, 50_000);
        shard.publish_many("tick", 6_000, 10);
        shard.trim();
        assert_eq!(shard.retained("tick").len(), 6_000);
    }
}

#[test]
fn the_largest_topics_are_trimmed_to_a_common_size_and_the_others_stay() {
    for is_below_level_11 in [false, true] {
        let mut shard = Stored {
            is_below_level_11,
            ..Stored::default()
        };
        shard.publish_many("small", 100, 10_000);
        for (name, messages) in [("huge", 12_000), ("big", 7_000), ("medium", 1_000)] {
            (0..messages).for_each(|_| shard.publish(name, 1_000));
        }
        shard.trim();
        let left = ["small", "medium", "big", "huge"].map(|name| shard.retained(name).len());
        assert_eq!(left[..2], [100, 1_000]);
        assert!(left[2].abs_diff(left[3]) <= 6, "{left:?}");
    }
}

#[test]
fn a_topic_that_grows_after_the_count_loses_only_the_counted_messages() {
    let mut shard = Stored::default();
    (0..17).for_each(|_| shard.publish("log", 1_000_000));
    let Plan::Trim(trims) = shard.plan() else {
        panic!("everything fits");
    };
    shard.publish("log", 1_000_000);
    trims.into_iter().for_each(|trim| shard.apply(trim));
    assert_eq!((shard.reported, shard.retained("log").len()), (3, 15));
}

#[test]
fn topics_of_two_large_messages_do_not_all_lose_one() {
    let mut shard = Stored::default();
    shard.publish_many("doc", 170, 50_000);
    shard.publish_many("doc", 170, 50_000);
    shard.trim();
}

#[test]
fn deleted_messages_do_not_make_a_topic_large() {
    let mut shard = Stored::default();
    shard.publish("chat", 100);
    for _ in 0..100 {
        shard.publish("chat", 500_000);
        shard.delete_newest("chat");
    }
    (0..170).for_each(|_| shard.publish("log", 100_000));
    shard.trim();
    assert_eq!(shard.retained("chat").len(), 101);
}

#[test]
fn large_topics_and_the_oldest_messages_go_in_one_plan() {
    let mut shard = Stored::default();
    shard.publish_many("small", 340, 50_000);
    (0..100).for_each(|_| shard.publish("small.busy", 1_000));
    assert!(matches!(shard.plan(), Plan::Trim(trims) if trims.len() == 2));
    shard.trim();
}

#[test]
fn many_small_topics_of_one_prefix_do_not_push_out_older_messages_of_another() {
    for (is_below_level_11, left) in [(false, 100), (true, 0)] {
        let mut shard = Stored {
            is_below_level_11,
            ..Stored::default()
        };
        shard.publish_many("t.quiet", 100, 1_000);
        shard.publish_many("t.noisy", 2_000, 20_000);
        shard.trim();
        assert_eq!(shard.retained("t.quiet").len(), left);
    }
}

#[test]
fn protected_messages_are_not_counted_as_freed_and_leave_the_others_most_of_the_rest() {
    let mut shard = Stored::default();
    (0..100).for_each(|_| shard.publish("kept", 100_000));
    shard.protect("kept");
    shard.publish_many("other", 720, 10_000);
    shard.trim();
    assert_eq!(shard.retained("other").len(), 525);
}

#[test]
fn the_others_keep_a_quarter_if_the_protected_messages_alone_exceed_the_share() {
    let mut shard = Stored::default();
    shard.publish_many("other", 400, 10_000);
    (0..161).for_each(|_| shard.publish("kept", 100_000));
    shard.protect("kept");
    assert_eq!(shard.plan(), Plan::Rewrite(vec![]));
    shard.publish("other.0", 10_000);
    assert!(matches!(shard.plan(), Plan::Trim(trims) if trims[0].messages == 51));
    shard.is_below_level_11 = true;
    assert_eq!(shard.plan(), Plan::Full);
}

/// The examples in the documentation of `fair`.
#[test]
fn a_flood_pays_alone_until_its_prefix_is_no_larger_than_a_neighbour() {
    for (news, flood, left) in [(400, 1_200, [400, 200, 800]), (800, 800, [700, 200, 500])] {
        let mut stored = Stored::default();
        (0..news).for_each(|_| stored.publish("news", 10_000));
        (0..200).for_each(|_| stored.publish("t.quiet.chat", 10_000));
        stored.publish_many("t.noisy", flood, 10_000);
        stored.trim();
        let kept = ["news", "t.quiet.", "t.noisy."].map(|name| stored.retained(name));
        assert_eq!(kept.each_ref().map(Vec::len), left);
        let oldest = kept[2].iter().map(|one| one.stamp.entry).min();
        assert_eq!(oldest, Some(stored.entry + 1 - left[2] as u64));
    }
}

/// The example in the documentation of `budget`.
#[test]
fn protected_bytes_raise_the_capacity_and_shrink_the_headroom() {
    let mut stored = Stored::default();
    stored.publish("pinned", 14_000_000);
    stored.protect("pinned");
    (0..400).for_each(|_| stored.publish("news", 10_000));
    assert_eq!(stored.plan(), Plan::Rewrite(Vec::new()));
    (0..100).for_each(|_| stored.publish("news", 10_000));
    if let Plan::Trim(trims) = stored.plan() {
        trims.into_iter().for_each(|trim| stored.apply(trim));
    }
    assert_eq!(stored.live(), 17_500_000);
}
