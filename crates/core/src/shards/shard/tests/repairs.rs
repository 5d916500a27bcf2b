//! Repairs with seams: what readers, deletions and keys make of positions from before them (R2).

use super::*;
use crate::name::TopicPattern;
use crate::pattern_link::{MatchRequest, Matches, ShardPlace};
use crate::testing::outbox_row;

/// The time of the first repair, in seconds since 2026.
const TIME: u64 = 30_000_000;

impl World {
    fn repair(&mut self, seconds: u64) {
        self.apply(Command::Repair { seconds });
    }

    fn head(&self, topic: &str) -> Position {
        self.shard.head(&name(topic)).unwrap()
    }

    /// Returns the offsets that follow the gap `data_loss` of a reader.
    fn after_loss(&self, topic: &str, from: Position) -> Vec<u64> {
        let (gap, page) = (self.gap(topic, from), self.page(topic, from));
        assert_eq!((gap.reason, page.gap), (GapReason::DataLoss, Some(gap)));
        self.recovers(topic, gap.to);
        let offsets = page.messages.iter().map(|one| one.position.offset.0);
        offsets.collect()
    }

    fn matches_after(&self, after: ShardPlace) -> Matches {
        self.shard.matching(&MatchRequest {
            shard: crate::id::ShardId(0),
            pattern: TopicPattern::all(),
            after,
            until: None,
            min_index: 0,
            replay: None,
            limit: 100,
            bytes: 1 << 20,
        })
    }

    fn delete_message(&mut self, topic: &str, at: Position) -> Result<u64, Code> {
        let outcome = self.apply(Command::DeleteMessages {
            topic: name(topic),
            epoch: at.epoch,
            offsets: vec![at.offset],
            costs: Vec::new(),
            announce: true,
            wall_ms: 1,
            values: Vec::new(),
        });
        let Outcome::MessagesDeleted(result) = outcome else {
            panic!("{outcome:?}");
        };
        result.map_err(|refused| refused.code)
    }
}

/// Returns a shard whose copy of `news` ended at offset 3, with two messages since the repair.
fn repaired() -> World {
    let mut world = World::new();
    world.publish_many("news", 3);
    world.repair(TIME);
    world.publish_many("news", 2);
    world
}

fn old(offset: u64) -> Position {
    pos(FIRST + 1, offset)
}

#[test]
fn a_gap_ends_at_the_lower_of_the_cursor_and_the_seam() {
    let world = repaired();
    assert_eq!(world.head("news"), pos((TIME << 20) + 1, 5));
    assert_eq!(world.after_loss("news", old(2)), [3, 4, 5]);
    for offset in [3, 4, 5, 9] {
        assert_eq!(world.after_loss("news", old(offset)), [4, 5]);
    }
    let unknown = pos(FIRST + 7, 2);
    assert_eq!(world.after_loss("news", unknown), [1, 2, 3, 4, 5]);
}

#[test]
fn a_reader_of_a_topic_that_the_copy_lacked_gets_one_gap_and_all_new_messages() {
    let (mut world, lost) = (repaired(), pos(FIRST + 2, 4));
    let waiting = world.gap("later", lost);
    assert_eq!(waiting.reason, GapReason::DataLoss);
    world.publish_many("later", 2);
    world.recovers("later", waiting.to);
    assert_eq!(world.after_loss("later", lost), [1, 2]);
}

#[test]
fn a_topic_keeps_four_seams_whether_or_not_its_row_was_in_memory() {
    let mut world = World::new();
    world.publish_many("news", 2);
    let stored = world.shard.topics[&name("news")].row().unwrap();
    let mut heads = Vec::new();
    for later in 0..5 {
        heads.push(world.head("news"));
        world.repair(TIME + later);
        let mut loaded = stored.clone().into_topic();
        world.shard.header.adopt_repair(&mut loaded);
        assert_eq!(loaded.row(), world.shard.topics[&name("news")].row());
    }
    world.publish("news");
    assert_eq!(world.after_loss("news", heads[0]), [1, 2, 3]);
    for head in &heads[1..] {
        assert_eq!(world.after_loss("news", head.next()), [3]);
    }
}

#[test]
fn a_row_with_messages_that_are_newer_than_a_repair_gets_no_seam_for_it() {
    let world = repaired();
    let mut rebuilt = world.shard.topics[&name("news")].row().unwrap();
    (rebuilt.head.epoch, rebuilt.seams) = (old(0).epoch, Vec::new());
    let mut topic = rebuilt.into_topic();
    world.shard.header.adopt_repair(&mut topic);
    assert_eq!(topic.history().head(), world.head("news"));
    assert!(topic.seams().is_empty());
}

#[test]
fn a_forgotten_topic_keeps_its_offsets() {
    let mut world = World::new();
    world.publish_many("news", 3);
    world.idle(8 * 24 * HOUR);
    assert_eq!(world.shard.remnant_count(), 1);
    world.repair(TIME);
    assert!(world.after_loss("news", old(5)).is_empty());
    assert_eq!(world.publish("news"), pos((TIME << 20) + 1, 4));
    assert_eq!(world.after_loss("news", old(5)), [4]);

    world.idle(8 * 24 * HOUR);
    assert_eq!(world.shard.remnant_count(), 1);
    world.publish("news");
    assert_eq!(world.after_loss("news", old(9)), [5]);
}

#[test]
fn two_repairs_of_one_copy_share_no_epoch_and_no_log() {
    let [first, second] = [TIME, TIME + 1].map(|seconds| {
        let mut world = World::new();
        world.publish("news");
        world.repair(seconds);
        world.publish("news");
        world
    });
    assert_eq!(second.after_loss("news", first.head("news")), [1, 2]);
    let gap = second.matches_after(first.shard.head_place());
    assert_eq!((gap.gap, gap.through.index), (Some(GapReason::DataLoss), 0));
}

#[test]
fn a_repair_that_is_not_later_than_the_last_changes_nothing() {
    let mut world = repaired();
    let (head, place) = (world.head("news"), world.shard.head_place());
    for seconds in [TIME, TIME - 1] {
        world.repair(seconds);
        assert!(world.effects.is_empty());
        assert_eq!(
            (world.head("news"), world.shard.repaired_at()),
            (head, TIME)
        );
        assert_eq!(world.shard.head_place().repaired, place.repaired);
    }
}

#[test]
fn an_operators_repair_takes_effect_although_the_clock_is_behind() {
    let wall_ms = |seconds: u64| EPOCH_ORIGIN_MS + seconds * 1_000;
    let mut world = repaired();
    let (head, place) = (world.head("news"), world.shard.head_place());
    let later = world.shard.next_repair(wall_ms(TIME + 1));
    assert_eq!(later, Command::Repair { seconds: TIME + 1 });
    let behind = world.shard.next_repair(wall_ms(TIME - 9));
    world.apply(behind);
    assert!(world.publish("news").epoch.0 > head.epoch.0 + (1 << 32));
    assert_eq!(world.shard.head_place().repaired, place.repaired + 1);
    assert_eq!(world.after_loss("news", head.next()), [6]);

    let older = World::at_level(crate::level::SEAMS - 1);
    let without_seams = Command::Repair { seconds: 0 };
    assert_eq!(older.shard.next_repair(wall_ms(TIME)), without_seams);
}

#[test]
fn a_pattern_continues_at_the_seam_of_its_own_log() {
    let mut world = World::new();
    world.publish_many("news", 3);
    let ahead = ShardPlace {
        index: 90,
        ..world.shard.head_place()
    };
    for later in 0..2 {
        world.repair(TIME + later);
        world.publish("news");
    }
    let gap = world.matches_after(ahead);
    assert_eq!(gap.gap, Some(GapReason::DataLoss));
    assert_eq!(u64::from(gap.through.repaired), TIME + 1);
    let items = world.matches_after(gap.through).items;
    let offsets = items.iter().map(|item| item.position().offset.0);
    assert!(offsets.eq([4, 5]));
}

#[test]
fn an_old_position_can_be_deleted_trimmed_and_seen_up_to_its_seam() {
    let mut world = repaired();
    let now = |offset| pos((TIME << 20) + 1, offset);
    let topic = name("news");
    assert_eq!(world.shard.across_seam(&topic, old(3)), Ok(now(3)));
    let lost = expectation_failed(now(5));
    assert_eq!(world.shard.across_seam(&topic, old(4)), Err(lost));
    let refused = Err(Code::ExpectationFailed);
    assert_eq!(world.delete_message("news", old(4)), refused);

    assert_eq!(world.delete_message("news", old(3)), Ok(1));
    let announced = &world.effects.placed[&topic][0].content.payload;
    assert_eq!(*announced, format!(r#"{{"position":"{}"}}"#, now(3)));
    let deleted = world.page("news", now(2)).gap;
    assert_eq!(deleted.map(|gap| gap.reason), Some(GapReason::Deleted));

    for (through, result) in [
        (old(4), Err(expectation_failed(now(6)))),
        (old(2), Ok(now(0).epoch)),
    ] {
        let topic = topic.clone();
        let outcome = world.apply(Command::TrimThrough { topic, through });
        assert_eq!(outcome, Outcome::Deleted(result));
    }
    assert_eq!(world.gap("news", now(0)).to, now(2));
}

#[test]
fn an_expectation_of_an_old_position_fails_even_at_the_seam() {
    let mut world = World::new();
    let head = world.publish("news");
    world.repair(TIME);
    let refused = DraftOutcome::Refused(expectation_failed(world.head("news")));
    assert_eq!(world.place(expecting(head, draft("news", "x"))), refused);
}

#[test]
fn a_retry_stays_a_duplicate() {
    let mut world = World::new();
    let drafts = [keyed("news", "a", "k"), outbox_row("news", 7, (1, 1))];
    for draft in &drafts {
        world.store(draft.clone());
    }
    world.repair(TIME);
    world.repair(TIME + 1);
    let head = world.head("news");
    for (draft, expected) in drafts.into_iter().zip([head.before(), head]) {
        assert!(world.shard.has_key(&draft));
        let again = world.place(draft);
        assert!(matches!(again, DraftOutcome::Duplicate { position, .. } if position == expected));
    }
    let other = world.place(keyed("news", "b", "k"));
    assert_eq!(other, key_taken(head.before()));
}

#[test]
fn a_snapshot_keeps_the_seams_of_the_log() {
    let world = repaired();
    let restored = Shard::restore(SHARDS, world.blocks()).unwrap();
    assert_eq!(restored.header(), world.shard.header());
    let mut blocks = world.blocks();
    if let Block::Header(header) = &mut blocks[0] {
        header.repairs.as_mut().unwrap().seams[0].index += 1;
    }
    let changed = Shard::restore(SHARDS, blocks).map(drop);
    assert_eq!(changed, Err(BadSnapshot::Checksum));
}
