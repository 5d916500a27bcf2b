//! Readers that take turns, with more topics between them than the pool has room for.

use fanfare_core::id::ShardId;
use fanfare_core::level::ON_DISK;
use fanfare_core::pattern_link::ShardPlace;
use fanfare_core::shard::{At, Batch, Command, Entry, NoFiles, PatternPage, Secret, Shard};
use fanfare_core::testing::draft;

use super::*;

const TOPICS: usize = 40;

struct World {
    shard: Shard,
    pool: Pool,
    now: Duration,
    /// How often all topics have been listed.
    listings: usize,
}

impl World {
    /// Gives each topic an entry of its own, and the pool room for one complete search.
    fn new() -> Self {
        let begin = Command::Begin {
            epoch_counter: 100,
            secret: Secret::default(),
            level: ON_DISK,
        };
        let place = |n| {
            let drafts = vec![draft(&format!("a.b.c.{n}"), "x")];
            Command::Place(Batch { wall_ms: 1, drafts })
        };
        let mut shard = Shard::new(1);
        let commands = std::iter::once(begin).chain((0..TOPICS).map(place));
        for (command, index) in commands.zip(1..) {
            let at = At {
                index,
                ..At::default()
            };
            let running_ms = 0;
            shard.apply_unwatched(
                at,
                &Entry {
                    running_ms,
                    command,
                },
            );
        }
        let limits = Limits {
            small_topics: 2,
            small_searches: 2,
            topics: TOPICS,
            listings: 1,
        };
        Self {
            shard,
            pool: Pool {
                limits,
                ..Pool::default()
            },
            now: Duration::ZERO,
            listings: 0,
        }
    }

    /// Requests one message, and returns true if it has arrived.
    fn read(&mut self, request: &mut MatchRequest) -> bool {
        let goal = self.shard.applied().index;
        let (mut ticket, mut search) = self.pool.take(Weak::new(), request, goal);
        search.list_memory(&self.shard);
        if self.pool.allows(&mut ticket, &search, self.now) && search.is_listing() {
            search.list_filed(Vec::new(), None);
            self.listings += 1;
        }
        let mut page = PatternPage::new(search, request, goal);
        while let Some(mut visit) = page.next_visit(&self.shard) {
            visit.read(&mut page, &NoFiles, |_| Ok(None)).unwrap();
        }
        let (matches, search) = page.finish(&self.shard);
        if !matches.items.is_empty() {
            ticket.note_progress(self.now);
        }
        self.pool.keep(ticket, search, self.now);
        request.after = matches.through;
        !matches.items.is_empty()
    }

    fn take_turns(&mut self, readers: &mut [MatchRequest]) -> Vec<bool> {
        readers.iter_mut().map(|one| self.read(one)).collect()
    }
}

fn readers(count: usize) -> Vec<MatchRequest> {
    let patterns = [">", "a.>", "a.b.>", "a.b.c.*", "*.b.>", "*.*.c.*"];
    let reader = |pattern: &&str| MatchRequest {
        shard: ShardId(0),
        pattern: pattern.parse().unwrap(),
        after: ShardPlace {
            index: 1,
            ..ShardPlace::default()
        },
        until: None,
        min_index: 0,
        replay: None,
        limit: 1,
        bytes: 1 << 20,
    };
    patterns[..count].iter().map(reader).collect()
}

#[test]
fn narrowed_searches_serve_all_readers_and_list_their_topics_only_a_few_times() {
    let (mut world, mut readers) = (World::new(), readers(3));
    for _ in 0..TOPICS / NARROWING {
        assert_eq!(world.take_turns(&mut readers), [true; 3]);
    }
    assert_eq!(world.listings, 3);
    for reader in &mut readers {
        let rest = (0..TOPICS).filter(|_| world.read(reader)).count();
        assert_eq!(rest, TOPICS - TOPICS / NARROWING);
        world.now += ABANDONED_TIME;
    }
}

#[test]
fn a_reader_waits_for_room_until_another_has_left_or_has_had_its_turn() {
    let (mut world, mut readers) = (World::new(), readers(5));
    let four_of_five = [true, true, true, true, false];
    assert_eq!(world.take_turns(&mut readers), four_of_five);
    world.pool.limits.topics = world.pool.load.topics - TOPICS / NARROWING;
    assert_eq!(world.take_turns(&mut readers), four_of_five);
    assert_eq!(world.listings, 4);

    world.now += TURN_TIME;
    assert_eq!(world.take_turns(&mut readers), [true; 5]);
    assert_eq!(world.listings, 5);

    world.pool.limits.topics = 1;
    let mut late = self::readers(6).remove(5);
    assert!(!world.read(&mut late));
    world.now += IDLE_TIME;
    assert!(world.read(&mut late));
    assert_eq!(world.pool.kept.len(), 1);
}

#[test]
fn a_small_search_that_has_not_advanced_its_reader_outlasts_newer_ones_until_it_is_idle() {
    let (mut pool, request) = (World::new().pool, readers(1).remove(0));
    let mut keep = |now, has_advanced| {
        // No reader is at entry 0, so that each call starts a search.
        let (mut ticket, search) = pool.take(Weak::new(), &request, 0);
        if has_advanced {
            ticket.note_progress(now);
        }
        pool.keep(ticket, search, now);
        let stuck = (pool.kept.iter()).filter(|one| one.ticket.serving_since.is_none());
        (pool.kept.len(), stuck.count())
    };
    keep(Duration::ZERO, false);
    keep(Duration::ZERO, true);
    assert_eq!(keep(Duration::ZERO, true), (2, 1));
    assert_eq!(keep(IDLE_TIME, true), (2, 0));
}
