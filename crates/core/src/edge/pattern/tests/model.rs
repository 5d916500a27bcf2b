//! An edge and the leaders of its shards, in a world that one seed determines. Links stall and break,
//! leaders change, patterns come and go, and one pattern is greedy. A reader runs only when it is woken.

mod leaders;

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use super::{one_page, place};
use crate::cursor::{Cursor, PatternPlace};
use crate::id::{ClusterId, NodeId, ShardId};
use crate::link::Redirect;
use crate::name::TopicPattern;
use crate::pattern::{FollowedPatterns, Leases, Output, Reader};
use crate::pattern_link::{Matched, MatchedItem, Matches};
use leaders::{Leaders, NODES, Rng, SHARDS};

const SEEDS: u64 = 120;
const STEPS: usize = 1_500;
const PATTERNS: [&str; 6] = ["greedy.>", "t.0.>", "t.1.>", "t.*.1", "t.2.0", "*.>"];
/// The number of patterns that nothing matches. Their subscribers never leave.
const IDLE: usize = 6;

struct Subscriber {
    pattern: TopicPattern,
    number: u64,
    /// `None` until the pattern is current.
    session: Option<Session>,
}

struct Session {
    start: Cursor,
    cursor: Cursor,
    reader: Reader<Matched>,
    /// The responses that the reader has not taken yet.
    pages: VecDeque<Matches>,
    is_awake: bool,
    received: Vec<Matched>,
    /// How often it was woken or has read a page.
    work: usize,
}

impl Session {
    fn new(pattern: &TopicPattern, number: u64, cursor: Cursor) -> Self {
        let origin = PatternPlace::new(ClusterId(1), &[place(0); SHARDS]);
        Self {
            start: cursor.clone(),
            cursor,
            reader: Reader::new(pattern.clone(), number, origin, None, 0),
            pages: VecDeque::new(),
            is_awake: true,
            received: Vec::new(),
            work: 0,
        }
    }

    /// Lets the client receive up to `room` items.
    fn read(&mut self, edge: &FollowedPatterns<Matched>, leaders: &Leaders, mut room: usize) {
        while self.is_awake {
            let has_all = self.reader.drain(&mut self.cursor, edge, |_, output| {
                let (Some(rest), Output::Match(item)) = (room.checked_sub(1), output) else {
                    return false;
                };
                room = rest;
                self.received.push(item.clone());
                true
            });
            if !has_all {
                return;
            }
            while let Some((request, _)) = self.reader.next_request(&self.cursor, edge, one_page) {
                self.work += 1;
                self.pages.push_back(leaders.page(&request));
            }
            let page = self.pages.pop_front();
            self.is_awake = page.is_some();
            if page.is_some() {
                self.reader.on_page(&self.cursor, page);
            }
        }
    }

    /// Checks that it has received a beginning of what matches in each shard, or all of it.
    fn check(&self, leaders: &Leaders, has_all: bool) {
        let pattern = self.reader.pattern();
        for (shard, mark) in self
            .start
            .pattern(pattern)
            .unwrap()
            .marks
            .iter()
            .enumerate()
        {
            let expected = leaders.matches(shard, pattern, mark.place.index, u64::MAX);
            let expected = Vec::from_iter(expected.iter().map(Matched::order));
            let received = self.received.iter();
            let received = received.filter(|item| leaders::shard_of(&item.topic) == shard);
            let received = Vec::from_iter(received.map(Matched::order));
            let is_exact = expected.starts_with(&received) && (!has_all || received == expected);
            assert!(
                is_exact,
                "MISDELIVERED {pattern}: {received:?}, not {expected:?}"
            );
        }
    }
}

struct World {
    rng: Rng,
    now: Duration,
    leaders: Leaders,
    leases: Leases,
    edge: FollowedPatterns<Matched>,
    /// The shards for which the edge needs a leader.
    unrouted: BTreeSet<ShardId>,
    subscribers: Vec<Subscriber>,
}

impl World {
    fn subscribe(&mut self, text: &str) {
        let pattern: TopicPattern = text.parse().unwrap();
        let Ok(leased) = self.leases.lease(&pattern, None) else {
            return;
        };
        if let Some(evicted) = leased.evicted {
            self.edge.remove(evicted);
        }
        if leased.is_new {
            self.edge.add(leased.number, pattern.clone());
        }
        self.subscribers.push(Subscriber {
            pattern,
            number: leased.number,
            session: None,
        });
    }

    fn close(&mut self, node: NodeId) {
        self.leaders.close(node);
        self.unrouted.extend(self.edge.close(node));
    }

    /// Assigns a shard to its leader, or to any node if the edge `may_err`.
    fn route(&mut self, may_err: bool) {
        if let Some(shard) = self.unrouted.pop_first() {
            let (mut node, term) = self.leaders.leader(shard);
            if may_err && self.rng.below(4) == 0 {
                node = self.rng.node();
            }
            self.leaders.open(node);
            self.edge.follow(shard, node, term, self.now);
        }
    }

    fn send(&mut self, node: NodeId) {
        if self.edge.has_update(node) && !self.leaders.send(node, self.edge.take_update(node)) {
            self.close(node);
        }
    }

    fn receive(&mut self, node: NodeId, count: usize) {
        for event in self.leaders.receive(node, count) {
            let ended = self.edge.receive(node, event, self.now);
            self.unrouted.extend(ended.map(|(shard, _)| shard));
        }
        let (woken, current) = (self.edge.take_woken(), self.edge.current_through(self.now));
        for (at, one) in self.subscribers.iter_mut().enumerate() {
            if let Some(session) = &mut one.session {
                session.is_awake |= woken.contains(&one.number);
                session.work += usize::from(woken.contains(&one.number));
            } else if one.number <= current {
                // Some subscribers resume from before the edge has followed their pattern.
                let back = if at < IDLE { 0 } else { self.rng.below(3) * 4 };
                let start = (self.leaders.heads())
                    .map(|head| place(head.index.saturating_sub(back as u64)));
                let mut cursor = Cursor::default();
                cursor.set_pattern(&one.pattern, PatternPlace::new(ClusterId(1), &start));
                let session = (one.session).insert(Session::new(&one.pattern, one.number, cursor));
                session.reader.trust_cursor();
            }
        }
    }

    fn tick(&mut self) {
        self.now += Duration::from_secs(1);
        self.leaders.tick();
        let known_leader = |shard| {
            let (node, term) = self.leaders.leader(shard);
            let leader = Some(node);
            Redirect { leader, term }
        };
        for node in self.edge.tick(self.now, known_leader) {
            self.close(node);
        }
        for number in self.leases.sweep(self.now) {
            self.edge.remove(number);
        }
    }

    fn step(&mut self) {
        let (node, any) = (self.rng.node(), self.rng.below(1_000));
        let at = any % self.subscribers.len();
        match self.rng.below(100) {
            0..12 => self.leaders.publish(&mut self.rng),
            12 => self.leaders.delete_message(&mut self.rng),
            13 => self.leaders.elect(any % SHARDS, node),
            14 if any < 500 => self.close(node),
            15..17 => self.tick(),
            17..19 => self.subscribe(PATTERNS[any % PATTERNS.len()]),
            19..21 if at >= IDLE => {
                let gone = self.subscribers.remove(at);
                if let Some(session) = &gone.session {
                    session.check(&self.leaders, false);
                }
                self.leases.release(&gone.pattern, self.now);
            }
            21..27 => self.route(true),
            27..36 => self.send(node),
            36..64 => self.leaders.step(node, &mut self.rng),
            64..80 => self.receive(node, 1 + any % 8),
            _ => {
                let Some(session) = &mut self.subscribers[at].session else {
                    return;
                };
                // A session's timer moves its cursor without waking it.
                (session.reader).drain(&mut session.cursor, &self.edge, |_, _| false);
                session.read(&self.edge, &self.leaders, 1 + any % 20);
            }
        }
    }

    /// Runs for some seconds without faults or new messages.
    fn settle(&mut self) {
        for _ in 0..8 {
            self.tick();
            (0..SHARDS).for_each(|_| self.route(false));
            for node in NODES {
                self.send(node);
                self.leaders.settle(node);
                self.receive(node, usize::MAX);
            }
        }
    }
}

fn run(seed: u64) {
    // In a gentle world, nothing makes all patterns of a shard skip.
    let is_gentle = seed.is_multiple_of(2);
    let mut world = World {
        rng: Rng(seed),
        now: Duration::ZERO,
        leaders: Leaders::new(is_gentle, seed % 4 == 1),
        leases: Leases::new(IDLE + 4),
        edge: FollowedPatterns::new(SHARDS, 40_000),
        unrouted: (0..SHARDS as u32).map(ShardId).collect(),
        subscribers: Vec::new(),
    };
    (0..IDLE).for_each(|n| world.subscribe(&format!("t.idle{n}.2")));
    (0..STEPS).for_each(|_| world.step());
    world.settle();
    for (at, one) in world.subscribers.iter_mut().enumerate() {
        let session = one.session.as_mut().expect("the pattern is current");
        session.read(&world.edge, &world.leaders, usize::MAX);
        session.check(&world.leaders, true);
        let is_free = at >= IDLE || !is_gentle || session.work == 0;
        assert!(is_free, "the idle pattern {} has caused work", one.pattern);

        let mut resumed = Session::new(&one.pattern, one.number, session.start.clone());
        resumed.read(&world.edge, &world.leaders, usize::MAX);
        resumed.check(&world.leaders, true);
        for item in &resumed.received {
            let is_message = matches!(item.item, MatchedItem::Message(_));
            assert!(!is_message || !world.leaders.is_deleted(item), "REVIVED");
        }
    }
}

#[test]
fn every_seed_delivers_each_match_once_and_leaves_idle_patterns_alone() {
    for seed in 0..SEEDS {
        let passed = std::panic::catch_unwind(|| run(seed)).is_ok();
        assert!(passed, "seed {seed} has failed");
    }
}
