//! Tests that unused topics are forgotten, and that returning clients find them as they were.

use super::*;

const DAY: u64 = 24 * HOUR;

/// Returns rules that forget a topic after `ms` of running time without a message.
fn after(ms: u64) -> PatternRules {
    PatternRules::new(RuleLayer::default(), Some(Duration::from_millis(ms)))
}

#[test]
fn one_topic_per_user_does_not_fill_the_cluster_permanently() {
    for mut world in [World::in_memory(), World::new()] {
        // The limit is two topics per shard, plus an eighth.
        world.apply(Command::SetRules(at_most(2 * u64::from(SHARDS))));
        world.later(1);
        for user in ["user.1", "user.2", "user.3"] {
            world.publish(user);
        }
        let full = refused(Code::LimitExceeded);
        assert_eq!(world.place(draft("user.4", "hi")), full);
        world.idle(7 * DAY - 1);
        assert_eq!(world.place(draft("user.4", "hi")), full, "not yet");
        world.idle(1);
        assert_eq!(
            (world.shard.topic_count(), world.shard.remnant_count()),
            (0, 3)
        );
        assert_eq!(world.publish("user.4"), pos(104, 1));
        // A topic that existed before is never refused.
        world.publish("user.5");
        world.publish("user.6");
        assert_eq!(world.place(draft("user.7", "hi")), full);
        assert_eq!(world.publish("user.2"), pos(102, 2));
    }
}

#[test]
fn a_reader_of_a_forgotten_topic_gets_a_gap_only_for_what_it_missed() {
    let mut world = World::in_memory();
    world.rules(">", after(HOUR));
    let waiting = world.resume_from("news", Since::Latest).head;
    world.publish_many("news", 5);
    world.idle(DAY);
    assert_eq!(world.shard.topic_count(), 0);
    let verify = |world: &World| {
        let all = world.recovers("news", pos(101, 5));
        assert!(all.exists);
        for (from, missed) in [(pos(101, 3), 2), (pos(101, 0), 5), (waiting, 5)] {
            let gap = world.gap("news", from);
            assert_eq!(gap.reason, GapReason::Trimmed(Some(TrimmedBy::Age)));
            assert_eq!((gap.to, gap.missed), (pos(101, 5), Some(missed)));
        }
    };
    verify(&world);
    // The next message recreates the topic, and its stream continues.
    assert_eq!(world.publish("news"), pos(101, 6));
    verify(&world);
    let page = world.page("news", pos(101, 5));
    assert_eq!((page.gap, page.messages.len()), (None, 1));
    let dump = world.shard.freeze();
    let dump = dump.dump().next().unwrap();
    let hash = crate::history::payload_hash(b"hi");
    let chain = (1..=5).fold(0, |chain, offset| {
        crate::history::chain_step(chain, Offset(offset), hash)
    });
    assert_eq!(dump.chain, chain, "over all that was ever in it");
}

#[test]
fn topics_that_must_be_kept_are_not_forgotten() {
    for mut world in [World::in_memory(), World::new()] {
        let (day, known) = (retain_age(86_400), dedup_age(86_400));
        let hour = Some(Duration::from_secs(3_600));
        let mut rules = table(1);
        assert!(rules.put(">".parse().unwrap(), after(HOUR)));
        assert!(rules.put("held".parse().unwrap(), PatternRules::new(day, hour)));
        assert!(rules.put("keyed".parse().unwrap(), PatternRules::new(known, hour)));
        assert!(rules.put("rare".parse().unwrap(), after(30 * DAY)));
        world.apply(Command::SetRules(rules));
        world.create("own", retain(5)).unwrap();
        world.create("ticker", ephemeral()).unwrap();
        world.create("plain", RuleLayer::default()).unwrap();
        for topic in ["held", "rare", "busy", "idle"] {
            world.publish(topic);
        }
        world.place(keyed("keyed", "hi", "k"));
        world.idle(HOUR - 1);
        world.publish("busy");
        world.idle(HOUR / 2);
        let here = |world: &World| {
            let rows = world.shard.list(None, None, 10);
            let names = rows.iter().map(|row| row.name.to_string());
            names.collect::<Vec<_>>().join(" ")
        };
        assert_eq!(here(&world), "busy held keyed own rare ticker");
        world.idle(DAY);
        assert_eq!(here(&world), "own rare ticker");
        let shown = |topic: &str| world.shard.get(&name(topic)).unwrap().forget_after;
        assert_eq!((shown("idle"), shown("own")), (hour, None));
    }
}

#[test]
fn no_topic_is_forgotten_if_creation_is_explicit() {
    let mut world = World::new();
    world.apply(Command::SetRules(explicit()));
    world.create("news", RuleLayer::default()).unwrap();
    world.idle(30 * DAY);
    assert_eq!(world.shard.topic_count(), 1);
    assert_eq!(world.publish("news"), pos(101, 1));
}

#[test]
fn a_key_is_still_deduplicated_after_its_topic_was_forgotten() {
    for mut world in [World::in_memory(), World::new()] {
        world.rules(">", after(1_000));
        world.store(keyed("news", "a", "k"));
        world.idle(2 * HOUR);
        assert_eq!(world.shard.topic_count(), 0);
        world.rules("news", dedup_age(86_400));
        // The key was remembered for two minutes, and was first sent before the last message.
        let again = aged(2 * HOUR, keyed("news", "a", "k"));
        assert_eq!(world.place(again), refused(Code::IdempotencyExpired));
        let other = aged(HOUR, keyed("news", "b", "k2"));
        assert_eq!(world.store(other), pos(101, 2));
    }
}

#[test]
fn a_forgotten_topic_can_be_ended_and_created_like_any_other() {
    for mut world in [World::in_memory(), World::new()] {
        for topic in ["news", "chat", "live"] {
            world.publish(topic);
        }
        world.idle(8 * DAY);
        assert_eq!(world.delete("news"), Ok(Epoch(104)));
        let gap = world.gap("news", pos(101, 1));
        assert_eq!(gap.reason, GapReason::EpochChanged);
        // Its stream continues under the new rules.
        let made = world.create("chat", retain(5)).unwrap();
        assert_eq!((made.head, made.rules.retain_count), (pos(102, 1), 5));
        assert_eq!(world.publish("chat"), pos(102, 2));
        world.create("live", ephemeral()).unwrap();
        assert_eq!(world.shard.class_of(&name("live")), Class::Ephemeral);
        assert_eq!(world.shard.remnant_count(), 0);
    }
}

#[test]
fn an_expectation_holds_for_a_forgotten_topic() {
    let mut world = World::new();
    let head = world.publish("lock");
    world.idle(8 * DAY);
    let expecting = |expect| expecting(expect, draft("lock", "mine"));
    let DraftOutcome::Refused(refusal) = world.place(expecting(Position::NONE)) else {
        panic!("the topic existed before");
    };
    assert_eq!(refusal.head, Some(head));
    world.store(expecting(head));
}

#[test]
fn topics_that_predate_the_feature_level_are_forgotten_too() {
    let mut world = World::at_level(4);
    world.publish("news");
    world.idle(30 * DAY);
    assert_eq!(world.shard.topic_count(), 1);
    // A replica restored from a snapshot behaves like one that applied the log.
    let mut other = Shard::restore(SHARDS, world.blocks()).unwrap();
    world.apply(Command::SetLevel(5));
    world.idle(7 * DAY - 1);
    assert_eq!(world.shard.topic_count(), 1);
    world.idle(1);
    assert_eq!(world.shard.topic_count(), 0);
    let seen = usize::try_from(other.applied().index).unwrap();
    for (n, entry) in world.log.iter().enumerate().skip(seen) {
        other.apply(at(n), entry);
    }
    assert_eq!(other.chain(), world.shard.chain());
    assert_eq!(other.freeze().collect::<Vec<_>>(), world.blocks());
}

#[test]
fn many_topics_are_forgotten_incrementally() {
    let mut world = World::in_memory();
    for n in 0..3_000 {
        world.publish(&format!("user.{n}"));
    }
    world.idle(HOUR);
    world.later(7 * DAY);
    let mut left = world.shard.topic_count();
    while world.shard.needs_tick(world.now) {
        world.apply(Command::Tick);
        let gone = left - world.shard.topic_count();
        assert!((1..=1_024).contains(&gone), "{gone} by one entry");
        left = world.shard.topic_count();
    }
    assert_eq!(left, 0);
    let restored = Shard::restore(SHARDS, world.blocks()).unwrap();
    assert_eq!(restored.remnant_count(), 3_000);
    assert_eq!(restored.freeze().collect::<Vec<_>>(), world.blocks());
}

#[test]
fn a_repair_without_seams_discards_the_positions_of_forgotten_topics() {
    let mut world = World::new();
    let read = world.publish("news");
    world.idle(8 * DAY);
    world.apply(Command::Repair { seconds: 0 });
    assert_eq!(world.gap("news", read).reason, GapReason::DataLoss);
    assert!(world.publish("news").epoch > read.epoch);
}

#[test]
fn many_unused_topics_keep_their_rows_on_disk_until_the_shard_needs_room() {
    let (topics, entry) = (Vec::new(), 1);
    let cut = Command::Cut { topics, entry };
    for pressure in [Command::Floor(1), cut, Command::SetRules(at_most(1))] {
        let mut world = World::new();
        for n in 0..6_300 {
            world.publish(&format!("user.{n}"));
        }
        world.idle(8 * DAY);
        assert_eq!(world.shard.remnant_count(), 6_250);
        world.apply(pressure);
        world.idle(1);
        assert!(world.shard.topic_count() <= 1);
    }
}
