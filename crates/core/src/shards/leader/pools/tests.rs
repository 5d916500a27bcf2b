//! Tests that flood each refusing pool of a shard under one prefix.

use super::*;
use crate::budget::disk::Contents;
use crate::code::Code;
use crate::end::MAX_OPEN_TOPICS;
use crate::rule::PatternRules;
use crate::shard::Command;
use crate::shard::tests::{SHARDS, World, at_most};
use crate::testing::{draft, end_after, keyed, setting, shared_state, topic, unsetting};
use crate::topic::Topic;

const SHARE: u64 = 1 << 20;

struct Leader {
    world: World,
    pools: Pools,
}

impl Leader {
    fn new(world: World) -> Self {
        let mut pools = Pools::default();
        let (disk, ephemeral) = (SHARE, SHARE);
        pools.set_shares(Bytes { disk, ephemeral });
        Self { world, pools }
    }

    fn with_keys(limit: usize, level: u32) -> Self {
        let mut world = World::at_level(level);
        world.shard = std::mem::take(&mut world.shard).with_keys(limit);
        Self::new(world)
    }

    fn with_retain_last() -> Self {
        let (mut world, mut rules) = (World::new(), PatternRules::default());
        rules.retain_last = Some(1);
        world.rules("t.*.metric.*", rules);
        Self::new(world)
    }

    fn admit(&mut self, draft: &Draft) -> Result<(), Refusal> {
        self.pools.admit(draft, Ahead::default(), &self.world.shard)
    }

    fn publish(&mut self, draft: Draft) -> Result<(), Refusal> {
        let shard = &self.world.shard;
        if let Some(interval) = self.pools.wanted_topic_sample(shard) {
            let mut names = Vec::new();
            let visit = |name: &TopicName, _: &_| names.push(name.clone());
            shard.scan((None, None), Vec::new(), usize::MAX, visit);
            self.pools.record_topics(shard, &names, interval);
        }
        if let Some(interval) = self.pools.wanted_value_sample(shard) {
            let mut names = Vec::new();
            let visit = |name: &TopicName, topic: &Topic| {
                names.extend((0..topic.values().bytes / interval).map(|_| name.clone()));
            };
            shard.scan((None, None), Vec::new(), usize::MAX, visit);
            self.pools.record_values(shard, &names, interval);
        }
        self.admit(&draft)?;
        self.world.store(draft);
        Ok(())
    }

    /// Publishes until a draft is refused. Returns the number of stored ones, and the refusal.
    fn flood(&mut self, nth: impl Fn(u64) -> Draft) -> (u64, Refusal) {
        let refused = (0..100_000).find_map(|n| Some((n, self.publish(nth(n)).err()?)));
        refused.unwrap()
    }

    /// Returns whether a room of the flood, and one of its neighbour, would get a topic for events.
    fn admits_events(&mut self) -> [bool; 2] {
        let names = ["$events.t.noisy.metric.room", "$events.t.quiet.room"].map(topic);
        names.map(|name| self.pools.admit_events(&name, &self.world.shard).is_ok())
    }

    fn named(&mut self, pool: Pool) -> Option<String> {
        let (disk, ephemeral) = (0, 0);
        let stored = Bytes { disk, ephemeral };
        let all = self.pools.usage(Duration::ZERO, &self.world.shard, stored);
        all.into_iter().find(|one| one.pool == pool)?.prefix
    }
}

#[test]
fn a_flood_of_topics_is_refused_before_its_neighbour() {
    let mut world = World::new();
    // The limit is this and an eighth.
    world.apply(Command::SetRules(at_most(u64::from(SHARDS) * 64)));
    let mut leader = Leader::new(world);
    let (stored, refusal) = leader.flood(|n| draft(&format!("t.noisy.{n}"), "x"));
    assert_eq!((stored, refusal.code), (90, Code::LimitExceeded));
    assert!(refusal.detail.contains("`t.noisy`"), "{}", refusal.detail);
    assert_eq!(leader.named(Pool::Topics).as_deref(), Some("t.noisy"));
    leader.publish(draft("t.noisy.0", "again")).unwrap();
    assert_eq!(leader.admits_events(), [false, true]);
    let (stored, _) = leader.flood(|n| draft(&format!("t.quiet.{n}"), "x"));
    assert_eq!(stored, 9);
}

#[test]
fn a_flood_of_keys_is_refused_before_its_neighbour() {
    // One in two keys is sampled.
    const LIMIT: u64 = 16_384;
    let mut leader = Leader::with_keys(LIMIT as usize, FAIR_POOLS);
    let noisy = |n: u64| keyed(&format!("t.noisy.{}", n % 50), "x", n.to_string());
    let (stored, refusal) = leader.flood(noisy);
    assert_eq!((stored, refusal.code), (LIMIT / 4 * 5, Code::Overloaded));
    assert_eq!(leader.named(Pool::Keys).as_deref(), Some("t.noisy"));
    let (stored, _) = leader.flood(|n| keyed("t.quiet.chat", "x", n.to_string()));
    assert_eq!(stored, LIMIT / 8);

    leader.world.later(3_600_000).apply(Command::Tick);
    assert_eq!(leader.world.shard.key_holders().count(), 0);
}

#[test]
fn a_prefix_is_named_below_the_limit_only_while_its_keys_arrive_fast_enough_to_reach_it() {
    let mut leader = Leader::with_keys(16_384, FAIR_POOLS);
    let publish = |leader: &mut Leader, all: std::ops::Range<u64>, pause_ms: u64| {
        for n in all {
            leader.world.later(pause_ms);
            let draft = keyed(&format!("t.noisy.{}", n % 50), "x", n.to_string());
            leader.publish(draft).unwrap();
        }
        leader.named(Pool::Keys)
    };
    // A burst of less than an eighth of the limit says nothing.
    assert_eq!(publish(&mut leader, 0..1_000, 0), None);
    // At this rate, the window of two minutes holds 3,000 keys.
    assert_eq!(publish(&mut leader, 1_000..4_000, 40), None);
    let named = publish(&mut leader, 4_000..8_000, 1);
    assert_eq!(named.as_deref(), Some("t.noisy"));
    leader.world.later(60_000).apply(Command::Tick);
    assert_eq!(leader.named(Pool::Keys), None);
}

#[test]
fn below_level_11_keys_have_no_reserve() {
    let mut leader = Leader::with_keys(80, FAIR_POOLS - 1);
    let (stored, _) = leader.flood(|n| keyed("t.noisy.log", "x", n.to_string()));
    assert_eq!(stored, 80);
    assert!(leader.admit(&keyed("news", "x", "new")).is_err());
}

fn metric(tenant: &str, nth: u64, bytes: usize) -> Draft {
    draft(&format!("t.{tenant}.metric.{nth}"), vec![b'x'; bytes])
}

#[test]
fn a_protected_flood_is_refused_before_any_count_and_only_where_it_grows() {
    let mut leader = Leader::with_retain_last();
    leader.publish(draft("t.noisy.chat", "hi")).unwrap();
    let (stored, refusal) = leader.flood(|n| metric("noisy", n, 10_000));
    // It is under three heavy prefixes, so it gets an eighth more than the share.
    assert!((114..=116).contains(&stored), "{stored}");
    assert_eq!(refusal.code, Code::Overloaded);
    let named = leader.named(Pool::Protected);
    assert_eq!(named.as_deref(), Some("t.noisy.metric"));
    assert!(leader.admit(&metric("noisy", 0, 10_001)).is_err());
    leader.publish(metric("noisy", 0, 10_000)).unwrap();
    leader.publish(draft("t.noisy.chat", "hi")).unwrap();
    leader.publish(metric("quiet", 0, 10_000)).unwrap();
    assert_eq!(leader.admits_events(), [false, true]);
}

#[test]
fn a_count_replaces_the_estimate_except_for_what_was_admitted_meanwhile() {
    let mut leader = Leader::with_retain_last();
    let publish = |leader: &mut Leader, all: std::ops::Range<u64>| {
        all.for_each(|n| leader.publish(metric("noisy", n, 10_000)).unwrap());
    };
    publish(&mut leader, 0..80);
    assert!(!leader.pools.protected.wants_count());
    publish(&mut leader, 80..95);
    assert!(leader.pools.protected.wants_count());

    // The count finds that they have been deleted.
    let admitted = leader.pools.protected.admitted();
    publish(&mut leader, 95..105);
    let nothing = Contents::default();
    leader.pools.protected.record_count(&nothing, admitted);
    assert!(!leader.pools.protected.wants_count());
    let (stored, _) = leader.flood(|n| metric("noisy", 105 + n, 10_000));
    assert!((104..=106).contains(&stored), "{stored}");
}

#[test]
fn values_take_half_of_the_share_and_stop_only_a_set_that_adds_to_them() {
    let mut world = World::new();
    world.rules("board.*", shared_state());
    let mut leader = Leader::new(world);
    let set = |n: u64| setting(&format!("board.{n}"), "a", [0; 10_000]);
    let (count, refusal) = leader.flood(set);
    assert_eq!(
        (refusal.code, refusal.field.as_deref()),
        (Code::StorageFull, Some("set"))
    );
    let used = leader.world.shard.value_bytes();
    assert!(
        used <= SHARE / 2 && used + used / count > SHARE / 2,
        "{used}"
    );

    leader.publish(set(0)).unwrap();
    leader.publish(draft("chat", "hi")).unwrap();
    leader.publish(unsetting("board.0", "a")).unwrap();
    let ahead = Ahead {
        value_bytes: SHARE / 4,
        ..Ahead::default()
    };
    assert!((leader.pools.admit(&set(0), ahead, &leader.world.shard)).is_err());
    leader.publish(set(0)).unwrap();
}

#[test]
fn the_drafts_ahead_count_against_the_limit_of_open_topics() {
    let mut world = World::new();
    world.rules("run.>", end_after(30));
    world.publish("run.open");
    let ahead = Ahead {
        drafts: Reserve::ceiling(world.shard.open_fill().limit) - 1,
        ..Ahead::default()
    };
    let code = |name: &str| {
        let admitted = Pools::default().admit(&draft(name, "hi"), ahead, &world.shard);
        admitted.err().map(|refusal| refusal.code)
    };
    assert_eq!(
        ["run.new", "run.open", "chat"].map(code),
        [Some(Code::Overloaded), None, None]
    );
}

#[test]
fn a_flood_of_values_stops_at_their_limit_and_leaves_the_reserve_to_its_neighbour() {
    let mut world = World::new();
    world.rules("t.>", shared_state());
    let mut leader = Leader::new(world);
    let set = |tenant: &str, n: u64| setting(&format!("t.{tenant}.{n}"), "a", [0; 10_000]);
    let (_, refusal) = leader.flood(|n| set("noisy", n));
    assert!(refusal.detail.contains("`t.noisy`"), "{}", refusal.detail);
    assert!(leader.world.shard.value_bytes() <= SHARE / 2);
    assert_eq!(leader.named(Pool::Values).as_deref(), Some("t.noisy"));
    // The neighbour is refused once it holds a quarter of the limit itself.
    let (stored, _) = leader.flood(|n| set("quiet", n));
    assert!((12..=16).contains(&stored), "{stored}");
}

#[test]
fn a_flood_of_open_topics_is_refused_before_its_neighbour() {
    let mut world = World::new();
    world.shard = Shard::new(u32::try_from(MAX_OPEN_TOPICS / 64).unwrap());
    for entry in std::mem::take(&mut world.log) {
        world.apply(entry.command);
    }
    world.rules("t.>", end_after(30));
    let mut leader = Leader::new(world);
    let (stored, refusal) = leader.flood(|n| draft(&format!("t.noisy.{n}"), "x"));
    assert_eq!((stored, refusal.code), (80, Code::Overloaded));
    assert_eq!(leader.named(Pool::OpenTopics).as_deref(), Some("t.noisy"));
    let (stored, _) = leader.flood(|n| draft(&format!("t.quiet.{n}"), "x"));
    assert_eq!((stored, leader.world.shard.open_fill().used), (8, 88));
}

#[test]
fn only_a_count_says_that_the_protected_bytes_fill_the_share() {
    let mut leader = Leader::with_retain_last();
    let count = |leader: &mut Leader, protected| {
        let pool = &mut leader.pools.protected;
        assert!(pool.awaits_count());
        let contents = Contents {
            protected,
            ..Contents::default()
        };
        pool.record_count(&contents, pool.admitted());
        assert!(!pool.awaits_count());
    };
    // Each large message is released by the next.
    let (_, refusal) = leader.flood(|n| metric("a", n / 2, if n % 2 == 0 { 60_000 } else { 4 }));
    assert_eq!(refusal.code, Code::Overloaded);
    count(&mut leader, 10_000);
    leader.flood(|n| metric("b", n, 60_000));
    count(&mut leader, 2 * SHARE);
    let refusal = leader.admit(&metric("b", 999, 1)).unwrap_err();
    assert_eq!(refusal.code, Code::StorageFull);
}
