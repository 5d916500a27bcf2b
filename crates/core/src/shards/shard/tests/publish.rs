//! Tests of the outcomes of drafts: stored, duplicate or refused.

use super::*;

#[test]
fn the_first_draft_creates_the_topic_and_offsets_are_dense() {
    let mut world = World::new();
    assert_eq!(world.publish("news"), pos(101, 1));
    assert_eq!(world.effects.created, [name("news")]);
    let outcomes = world.apply(place(vec![
        draft("news", "b"),
        draft("chat", "c"),
        draft("news", "d"),
    ]));
    let placed = |position| DraftOutcome::Placed {
        position,
        dedup_remaining_ms: None,
    };
    let wanted = [pos(101, 2), pos(102, 1), pos(101, 3)].map(placed);
    assert_eq!(outcomes, Outcome::Placed(wanted.to_vec()));
    let messages = &world.effects.placed[&name("news")];
    let payloads: Vec<_> = messages.iter().map(|m| m.content.payload.clone()).collect();
    assert_eq!(payloads, ["b", "d"]);
    assert_eq!(world.effects.created, [name("chat")]);
}

#[test]
fn a_key_takes_one_slot_and_reports_its_dedup_window() {
    let mut world = World::new();
    let placed = world.place(keyed("news", "a", "k"));
    let position = pos(101, 1);
    assert_eq!(
        placed,
        DraftOutcome::Placed {
            position,
            dedup_remaining_ms: Some(2 * MINUTE)
        }
    );
    world.publish("news");
    world.later(MINUTE);
    assert_eq!(
        world.place(keyed("news", "a", "k")),
        DraftOutcome::Duplicate {
            position,
            dedup_remaining_ms: MINUTE
        }
    );
    assert!(world.effects.is_empty());
    let mismatch = world.place(keyed("news", "b", "k"));
    assert_eq!(mismatch, key_taken(position));
    world.store(keyed("chat", "b", "k"));
}

#[test]
fn a_repeat_in_one_batch_is_a_duplicate() {
    let mut world = World::new();
    let twice = vec![keyed("news", "a", "k"), keyed("news", "a", "k")];
    let Outcome::Placed(outcomes) = world.apply(place(twice)) else {
        panic!("drafts have results");
    };
    assert!(matches!(outcomes[0], DraftOutcome::Placed { .. }));
    assert!(
        matches!(outcomes[1], DraftOutcome::Duplicate { position, .. } if position == pos(101, 1))
    );
}

#[test]
fn a_key_older_than_the_window_is_not_silently_stored_twice() {
    let mut world = World::new();
    world.place(keyed("news", "a", "k"));
    world.later(3 * MINUTE);
    let late = aged(3 * MINUTE, keyed("news", "a", "k"));
    assert_eq!(world.place(late.clone()), refused(Code::IdempotencyExpired));
    let elsewhere = Draft {
        topic: name("other"),
        ..late
    };
    assert_eq!(world.place(elsewhere), refused(Code::IdempotencyExpired));
    assert_eq!(world.shard.get(&name("other")), None);
    // Without the key's age the duplicate is undetectable, so delivery is at least once (C12).
    assert_eq!(world.store(keyed("news", "a", "k")), pos(101, 2));
}

#[test]
fn a_key_whose_row_is_known_is_a_duplicate_whatever_its_age() {
    let mut world = World::new();
    world.place(keyed("news", "a", "k"));
    world.later(2 * MINUTE - 1);
    let late = aged(2 * MINUTE, keyed("news", "a", "k"));
    assert!(matches!(
        world.place(late),
        DraftOutcome::Duplicate {
            dedup_remaining_ms: 1,
            ..
        }
    ));
}

#[test]
fn the_leader_knows_when_a_key_is_too_old_to_propose() {
    let mut world = World::new();
    world.create("quick", dedup_age(1)).unwrap();
    assert!(!world.shard.key_has_expired(&name("quick"), 999));
    assert!(world.shard.key_has_expired(&name("quick"), 1_000));
    assert!(!world.shard.key_has_expired(&name("absent"), 2 * MINUTE - 1));
    assert!(world.shard.key_has_expired(&name("absent"), 2 * MINUTE));
}

#[test]
fn a_lengthened_window_remembers_its_earlier_length() {
    let mut world = World::new();
    world.rules("news", dedup_age(1));
    world.place(keyed("news", "a", "k"));
    world.later(5_000).rules("news", dedup_age(3_600));
    let late = aged(5_000, keyed("news", "a", "k"));
    assert_eq!(world.place(late), refused(Code::IdempotencyExpired));
}

#[test]
fn a_draft_is_placed_only_if_its_expectation_matches_the_head() {
    let mut world = World::new();
    let expecting = |expect| expecting(expect, draft("news", "a"));
    let failed = |head| {
        DraftOutcome::Refused(Refused {
            code: Code::ExpectationFailed,
            head: Some(head),
            cause: None,
        })
    };
    assert_eq!(world.place(expecting(pos(101, 1))), failed(Position::NONE));
    assert_eq!(
        world.shard.topic_count(),
        0,
        "a refused draft creates no topic"
    );
    world.store(expecting(Position::NONE));
    assert_eq!(world.place(expecting(Position::NONE)), failed(pos(101, 1)));
    world.store(expecting(pos(101, 1)));
    assert_eq!(world.place(expecting(pos(101, 1))), failed(pos(101, 2)));
}

#[test]
fn expecting_none_also_matches_a_topic_without_messages() {
    for expect in [Position::NONE, pos(101, 0)] {
        let mut world = World::new();
        world.create("news", RuleLayer::default()).unwrap();
        world.store(expecting(expect, draft("news", "a")));
    }
}

#[test]
fn a_draft_placed_as_expected_is_a_duplicate_when_it_comes_again() {
    let mut world = World::new();
    let first = expecting(Position::NONE, keyed("news", "a", "k"));
    world.place(first.clone());
    assert!(matches!(world.place(first), DraftOutcome::Duplicate { .. }));
}

#[test]
fn a_draft_of_an_ephemeral_topic_is_handed_back() {
    let mut world = World::new();
    world.rules("live.>", ephemeral());
    assert_eq!(world.place(draft("live.a", "x")), DraftOutcome::Ephemeral);
    world.create("ticker", ephemeral()).unwrap();
    assert_eq!(world.place(draft("ticker", "x")), DraftOutcome::Ephemeral);
    assert!(world.effects.is_empty());
    assert_eq!(world.shard.class_of(&name("live.a")), Class::Ephemeral);
}

#[test]
fn a_publish_creates_no_topic_if_creation_is_explicit() {
    let mut world = World::new();
    world.apply(Command::SetRules(explicit()));
    assert_eq!(
        world.place(draft("news", "a")),
        refused(Code::TopicNotFound)
    );
    world.create("news", RuleLayer::default()).unwrap();
    assert_eq!(world.publish("news"), pos(101, 1));
}

#[test]
fn the_topic_limit_is_the_share_of_this_shard_and_from_level_11_its_reserve() {
    use crate::level::FAIR_POOLS;
    for (level, topics) in [(FAIR_POOLS - 1, 9), (FAIR_POOLS, 13)] {
        let mut world = World::at_level(level);
        world.apply(Command::SetRules(at_most(u64::from(SHARDS) * 8)));
        (0..topics).for_each(|n| {
            world.publish(&format!("t{n}"));
        });
        assert_eq!(
            world.place(draft("more", "a")),
            refused(Code::LimitExceeded)
        );
        let created = world.create("more", RuleLayer::default());
        assert_eq!(created, Err(Code::LimitExceeded.into()));
        world.delete("t0").unwrap();
        world.publish("more");
    }
}

#[test]
fn nothing_is_placed_before_the_shard_has_begun() {
    let mut shard = Shard::new(SHARDS);
    let entry = Entry {
        running_ms: 0,
        command: place(vec![draft("news", "a")]),
    };
    let (outcome, effects) = shard.apply(at(0), &entry);
    assert_eq!(outcome, Outcome::Placed(vec![refused(Code::NotReady)]));
    assert!(effects.is_empty());
    let read = shard.resume_from(&name("news"), Since::Latest, false, Term(1));
    assert_eq!(read, Err(Unreadable::NotBegun));
}

#[test]
fn few_shards_hold_as_many_keys_as_sixteen_from_level_11() {
    let limit = |shards, level| {
        let mut shard = Shard::new(shards);
        shard.header.level = level;
        shard.key_fill().limit / 1_000_000
    };
    let limits = |level| [1, 3, 15, 16, 64].map(|shards| limit(shards, level));
    assert_eq!(limits(crate::level::FEW_SHARDS), [32, 12, 4, 2, 2]);
    assert_eq!(limits(crate::level::FEW_SHARDS - 1), [2; 5]);
}
