//! Readers of two shards, whose logs are plain lists.

mod model;

use std::collections::BTreeMap;
use std::time::Duration;

use proptest::prelude::*;

use super::*;
use crate::cursor::{Cursor, PatternPlace};
use crate::gap::GapReason;
use crate::id::{ClusterId, NodeId, ShardId, Term};
use crate::name::TopicPattern;
use crate::pattern_link::{
    Followed, MatchRequest, Matched, MatchedItem, Matches, PatternRun, ShardPlace,
};
use crate::position::Position;
use crate::subscription::read_ahead::{Demand, Size};
use crate::testing::{message, topic};

const NOW: Duration = Duration::ZERO;
const LEADER: NodeId = NodeId(1);
const TAIL_BYTES: u64 = 3_000;

fn place(index: u64) -> ShardPlace {
    ShardPlace {
        index,
        ..ShardPlace::default()
    }
}

fn one_page(_: Demand) -> Option<Size> {
    Some(Size::PAGE)
}

fn origin() -> PatternPlace {
    PatternPlace::new(ClusterId(1), &[place(0); 2])
}

/// Returns a run whose items all belong to the first pattern.
fn run(shard: ShardId, items: Vec<Matched>, through: u64) -> PatternRun {
    PatternRun {
        shard,
        matches: BTreeMap::from([(1, (0..items.len() as u32).collect())]),
        items,
        skipped: Vec::new(),
        through: place(through),
        newest: 1,
    }
}

struct World {
    logs: [Vec<Matched>; 2],
    followed: FollowedPatterns<Matched>,
    reader: Reader<Matched>,
    cursor: Cursor,
    /// The last cursor that the client has received.
    saved: String,
    received: Vec<Output<Matched>>,
    pages: usize,
}

impl World {
    fn new(start: PatternPlace) -> Self {
        let mut followed = FollowedPatterns::new(2, TAIL_BYTES);
        followed.add(1, TopicPattern::all());
        for shard in [ShardId(0), ShardId(1)] {
            followed.follow(shard, LEADER, Term(1), NOW);
            let at = place(0);
            followed.receive(LEADER, Followed::Start { shard, at }, NOW);
            followed.receive(LEADER, Followed::Run(run(shard, Vec::new(), 0)), NOW);
        }
        let mut cursor = Cursor::default();
        cursor.set_pattern(&TopicPattern::all(), start);
        Self {
            logs: Default::default(),
            followed,
            reader: Reader::new(TopicPattern::all(), 1, origin(), None, 0),
            saved: cursor.to_string(),
            cursor,
            received: Vec::new(),
            pages: 0,
        }
    }

    /// Appends one entry with `count` messages. With `skipped`, the leader sends no run for it.
    fn publish(&mut self, shard: u32, count: u64, skipped: bool) {
        let log = &mut self.logs[shard as usize];
        let entry = log.last().map_or(0, |last| last.entry) + 2;
        let matched = |n: u64| Matched {
            entry,
            topic: topic(&format!("{shard}.{}", n % 2)),
            item: MatchedItem::Message(message(Position::new(1, entry * 10 + n), "x")),
        };
        let mut items: Vec<_> = (0..count).map(matched).collect();
        items.sort_by_key(Matched::order);
        log.extend(items.clone());
        let run = if skipped {
            PatternRun {
                skipped: vec![1],
                ..run(ShardId(shard), Vec::new(), entry)
            }
        } else {
            run(ShardId(shard), items, entry)
        };
        self.followed.receive(LEADER, Followed::Run(run), NOW);
    }

    fn page(&self, request: &MatchRequest) -> Matches {
        let (log, after) = (&self.logs[request.shard.0 as usize], request.after.index);
        let head = log.last().map_or(0, |last| last.entry);
        if after > head {
            return Matches::pattern_gap(GapReason::PositionAhead, place(head), head);
        }
        let through = head.min(after + 4);
        let items = log
            .iter()
            .filter(|one| (after + 1..=through).contains(&one.entry));
        Matches {
            gap: None,
            items: items.cloned().collect(),
            through: place(through),
            more: through < head,
            read_at: head,
            baseline: None,
        }
    }

    /// Lets the client receive up to `room` items.
    fn read(&mut self, mut room: usize) {
        loop {
            self.reader
                .drain(&mut self.cursor, &self.followed, |cursor, output| {
                    let Some(rest) = room.checked_sub(1) else {
                        return false;
                    };
                    (room, self.saved) = (rest, cursor.to_string());
                    self.received.push(match output {
                        Output::Match(item) => Output::Match(item.clone()),
                        Output::Gap(reason) => Output::Gap(reason),
                    });
                    true
                });
            let Some((request, _)) =
                self.reader
                    .next_request(&self.cursor, &self.followed, one_page)
            else {
                return;
            };
            self.pages += 1;
            self.reader.on_page(&self.cursor, Some(self.page(&request)));
        }
    }

    fn reconnect(&mut self) {
        self.cursor = self.saved.parse().unwrap();
        self.reader = Reader::new(TopicPattern::all(), 1, origin(), None, self.pages);
    }

    fn assert_received_each_once(&self) {
        assert_eq!(self.received.len(), self.logs.concat().len());
        for log in &self.logs {
            let expected: Vec<_> = log.iter().cloned().map(Output::Match).collect();
            assert!(
                self.received
                    .iter()
                    .filter(|one| expected.contains(one))
                    .eq(&expected)
            );
        }
    }
}

#[test]
fn a_reader_that_reconnects_after_every_item_gets_each_once() {
    let mut world = World::new(origin());
    world.publish(0, 5, true);
    world.publish(1, 5, false);
    for _ in 0..11 {
        world.read(1);
        world.reconnect();
    }
    world.assert_received_each_once();
}

#[test]
fn the_tail_serves_a_reader_unless_a_message_was_deleted() {
    let mut world = World::new(origin());
    world.publish(0, 2, false);
    world.read(1);
    assert_eq!(world.pages, 0);
    let erased = Followed::Erased {
        shard: ShardId(0),
        through: 2,
        patterns: vec![1],
    };
    world.followed.receive(LEADER, erased, NOW);
    world.followed.apply_deletions(1);
    world.read(1);
    assert_eq!(world.pages, 1);
    world.assert_received_each_once();
}

#[test]
fn a_cursor_that_this_cluster_has_not_issued_gets_a_gap() {
    for (cluster, reason) in [(1, GapReason::PositionAhead), (2, GapReason::EpochChanged)] {
        let mut world = World::new(PatternPlace::new(
            ClusterId(cluster),
            &[place(90), place(0)],
        ));
        world.read(0);
        assert_eq!(world.cursor.to_string(), world.saved);
        world.read(9);
        assert_eq!(world.received.remove(0), Output::Gap(reason));
        world.publish(0, 1, false);
        world.read(9);
        world.assert_received_each_once();
    }
}

#[test]
fn a_former_leader_cannot_move_the_tail() {
    let mut world = World::new(origin());
    assert_eq!(world.followed.current_through(NOW), 1);
    assert_eq!(world.followed.close(LEADER), [ShardId(0), ShardId(1)]);
    world.publish(0, 1, false);
    world.followed.follow(ShardId(0), NodeId(2), Term(2), NOW);
    let update = world.followed.take_update(NodeId(2));
    assert_eq!(update.shards[0].after, Some(place(0)));
    assert_eq!(world.followed.current_through(NOW), 0);
}

#[test]
fn a_new_leader_gets_all_patterns_before_its_shard() {
    let mut followed = FollowedPatterns::<Matched>::new(1, TAIL_BYTES);
    (1..=2_500).for_each(|number| followed.add(number, TopicPattern::all()));
    followed.follow(ShardId(0), LEADER, Term(1), NOW);
    let mut sizes = Vec::new();
    while followed.has_update(LEADER) {
        let update = followed.take_update(LEADER);
        sizes.push((update.added.len(), update.shards.len()));
    }
    assert_eq!(sizes, [(1_024, 0), (1_024, 0), (452, 1)]);
}

#[test]
fn idle_patterns_take_no_room_from_the_tail_of_a_busy_one() {
    let mut world = World::new(origin());
    (2..1_000).for_each(|number| world.followed.add(number, TopicPattern::all()));
    for _ in 0..3 {
        world.publish(0, 1, false);
        assert_eq!(Vec::from_iter(world.followed.take_woken()), [1]);
    }
    world.read(9);
    assert_eq!(world.pages, 0);
    world.assert_received_each_once();
}

#[test]
fn an_idle_reader_visits_the_shards_only_after_a_head_has_moved() {
    let (mut world, pattern) = (World::new(origin()), TopicPattern::all());
    let mut visits = 0;
    for through in [3, 3, 3, 5, 5] {
        let progress = Followed::Run(run(ShardId(0), Vec::new(), through));
        world.followed.receive(LEADER, progress, NOW);
        // Each visit moves a cursor from the origin to the head.
        world.cursor.set_pattern(&pattern, origin());
        (world.reader).skip_unmatched(&mut world.cursor, &world.followed);
        visits += usize::from(world.cursor.marks_mut(&pattern)[0].place == place(through));
    }
    assert_eq!(visits, 2);
}

#[test]
fn a_reader_stays_with_a_shard_unless_it_fails() {
    for (fails, expected) in [(false, [0, 0, 1, 1]), (true, [0, 1, 1, 0])] {
        let mut world = World::new(origin());
        (0..8).for_each(|n| world.publish(n % 2, 1, true));
        for shard in expected {
            world
                .reader
                .drain(&mut world.cursor, &world.followed, |_, _| true);
            let (request, _) = world
                .reader
                .next_request(&world.cursor, &world.followed, one_page)
                .unwrap();
            assert_eq!(request.shard, ShardId(shard));
            let page = (!fails || shard == 1).then(|| world.page(&request));
            world.reader.on_page(&world.cursor, page);
        }
    }
}

/// Moves the logs of both shards to a new number and their messages to a new epoch, as a restore
/// does. Returns what a returning reader receives.
fn read_after_restore(world: &mut World, failing_shard: Option<u32>) -> Vec<Output<Matched>> {
    let restored = |index| ShardPlace {
        repaired: 9,
        ..place(index)
    };
    for one in world.logs.iter_mut().flatten() {
        let position = Position::new(2, one.position().offset.0);
        one.item = MatchedItem::Message(message(position, "x"));
    }
    for (shard, log) in (0..).map(ShardId).zip(&world.logs) {
        let run = PatternRun {
            skipped: vec![1],
            through: restored(log.last().map_or(0, |last| last.entry)),
            ..run(shard, Vec::new(), 0)
        };
        world.followed.receive(LEADER, Followed::Run(run), NOW);
    }
    world.reconnect();
    let mut received = Vec::new();
    for _ in 0..8 {
        let (cursor, followed) = (&mut world.cursor, &world.followed);
        world.reader.drain(cursor, followed, |_, output| {
            received.push(match output {
                Output::Match(item) => Output::Match(item.clone()),
                Output::Gap(reason) => Output::Gap(reason),
            });
            true
        });
        let Some((request, _)) = world.reader.next_request(cursor, followed, one_page) else {
            break;
        };
        let mut page = world.page(&request);
        page.through = restored(page.through.index);
        if request.after.repaired == 0 {
            page = Matches::pattern_gap(GapReason::DataLoss, restored(request.after.index), 2);
        }
        let page = (failing_shard != Some(request.shard.0)).then_some(page);
        world.reader.on_page(&world.cursor, page);
    }
    received
}

#[test]
fn a_restore_gives_one_gap_for_all_shards_and_repeats_no_part_of_an_entry() {
    let mut world = World::new(origin());
    world.publish(0, 4, true);
    world.read(1);
    world.publish(1, 1, true);
    let received = read_after_restore(&mut world, None);
    assert_eq!(received[0], Output::Gap(GapReason::DataLoss));
    let lacked = world.logs[0][1..].iter().chain(&world.logs[1]);
    let lacked = Vec::from_iter(lacked.cloned().map(Output::Match));
    assert_eq!(received[1..], lacked);
}

#[test]
fn a_shard_that_fails_does_not_hold_back_the_gap_of_another() {
    let mut world = World::new(origin());
    world.publish(0, 1, true);
    let received = read_after_restore(&mut world, Some(1));
    let message = Output::Match(world.logs[0][0].clone());
    assert_eq!(received, [Output::Gap(GapReason::DataLoss), message]);
}

#[test]
fn a_damaged_record_repeats_no_part_of_an_entry() {
    let mut world = World::new(origin());
    world.publish(0, 3, true);
    world.read(1);
    world.reconnect();
    let (reader, cursor, followed) = (&mut world.reader, &mut world.cursor, &world.followed);
    reader.drain(cursor, followed, |_, _| true);
    let (request, _) = reader.next_request(cursor, followed, one_page).unwrap();
    let gap = Matches::pattern_gap(GapReason::DataLoss, request.after, 2);
    reader.on_page(cursor, Some(gap));
    reader.drain(cursor, followed, |_, _| true);
    let mark = cursor.pattern(&TopicPattern::all()).unwrap().marks[0];
    assert!(mark.inside.is_some());
}

proptest! {
    #[test]
    fn any_mix_of_tails_pages_and_reconnects_delivers_each_message_once(
        steps in prop::collection::vec((0..7, 0..2_u32, 1..5_u64), 0..40),
    ) {
        let mut world = World::new(origin());
        for (step, shard, count) in steps {
            match step {
                0..=2 => world.publish(shard, count, step == 0),
                3 => drop(world.followed.tick(NOW, |_| Default::default())),
                4 => world.reconnect(),
                _ => world.read(count as usize),
            }
        }
        world.read(usize::MAX);
        world.assert_received_each_once();
    }
}
