//! The keys and the fence of the outbox.

use super::*;
use crate::testing::outbox_row as row;

#[test]
fn a_row_is_recognized_after_any_time_until_4096_others_are_published() {
    let mut world = World::new();
    let position = world.store(row("a", 0, (1, 1)));
    world.apply(place((1..4_096).map(|key| row("a", key, (1, 1))).collect()));
    world.idle(1_000 * HOUR);
    world.restart();
    let again = aged(1_000 * HOUR, row("a", 0, (2, 1)));
    let duplicate = DraftOutcome::Duplicate {
        position,
        dedup_remaining_ms: 0,
    };
    assert_eq!(world.place(again.clone()), duplicate);
    world.store(row("a", 4_096, (2, 1)));
    assert_eq!(world.store(again).offset, Offset(4_098));
}

#[test]
fn an_earlier_round_or_term_is_refused() {
    let mut world = World::new();
    world.store(row("a", 1, (2, 5)));
    world.restart();
    for stale in [(2, 4), (1, 9)] {
        assert_eq!(
            world.place(row("b", 2, stale)),
            refused(Code::ExpectationFailed)
        );
    }
    world.store(row("b", 2, (3, 1)));
}

#[test]
fn a_restored_shard_keeps_its_keys_and_takes_any_term() {
    let mut world = World::new();
    world.store(row("a", 1, (1 << 30, 5)));
    world.shard.leave_old_cluster();
    world.restart();
    let again = world.place(row("a", 1, (2, 1)));
    assert!(matches!(again, DraftOutcome::Duplicate { .. }), "{again:?}");
}

#[test]
fn a_refused_row_and_the_key_of_a_client_leave_no_outbox_key() {
    let mut world = World::new();
    world.rules("typing", ephemeral());
    assert_eq!(
        world.place(row("typing", 0, (1, 1))),
        refused(Code::InvalidArgument)
    );
    world.store(keyed("a", "{}", [0; 16]));
    assert_eq!(world.store(row("a", 0, (1, 1))).offset, Offset(2));
}
