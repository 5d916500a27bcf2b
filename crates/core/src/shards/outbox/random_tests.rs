//! Simulates three relays, a database and real shards, and checks O1 and O2.
//!
//! Nodes crash, and pause for so long that the shards forget the keys of their rounds. Requests and
//! responses are lost, and requests arrive after their senders have given up.

use std::collections::{BTreeMap, BTreeSet};

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::tests::row;
use super::*;
use crate::code::Code;
use crate::message::Draft;
use crate::receipt::Refusal;
use crate::shard::tests::{HOUR, World, ephemeral, place};
use crate::shard::{DraftOutcome, Outcome};

const SEEDS: u64 = 8;
const STEPS: u64 = 500;
const TOPICS: [&str; 3] = ["a", "b", "c"];
const BAD_TOPICS: [&str; 2] = ["typing", "no topic"];

#[derive(Default)]
struct Database {
    /// The committed rows, each with its `taken`.
    queue: BTreeMap<i64, (Row, bool)>,
    /// Transactions that have their numbers but are not visible. Each locks its topic.
    committing: BTreeMap<&'static str, Vec<Row>>,
    last_seq: i64,
    /// The rows of each topic, in the order of their commits.
    committed: BTreeMap<String, Vec<u128>>,
    rejected: BTreeSet<u128>,
}

impl Database {
    /// Completes the commit that is in progress for a topic, and begins the next.
    fn write(&mut self, topic: &'static str, count: u64) {
        let rows = (0..count).map(|_| {
            self.last_seq += 1;
            row(self.last_seq, topic)
        });
        let visible = self.committing.insert(topic, rows.collect());
        for row in visible.unwrap_or_default() {
            let committed = self.committed.entry(topic.to_owned()).or_default();
            committed.push(row.id.key);
            self.queue.insert(row.id.seq, (row, false));
        }
    }

    fn take(&mut self) -> Vec<Row> {
        if !self.queue.values().any(|(_, taken)| *taken) {
            let first = self.queue.values_mut().take(MAX_ROWS);
            first.for_each(|(_, taken)| *taken = true);
        }
        let taken = self.queue.values().filter(|(_, taken)| *taken);
        taken.map(|(row, _)| row.clone()).collect()
    }

    fn settle(&mut self, settlement: &Settlement) {
        for (id, disposal) in &settlement.rows {
            if self.queue.remove(&id.seq).is_some() && *disposal != Disposal::Published {
                self.rejected.insert(id.key);
            }
        }
    }
}

/// What a relay does next.
#[derive(Default)]
enum Step {
    #[default]
    Begin,
    Take(Fence),
    Confirm(Fence, Vec<Row>),
    Publish(Round, Vec<Draft>),
    Settle(Settlement),
}

struct Node {
    fences: Fences,
    /// The term in which the node believes that it leads.
    term: Option<Term>,
    step: Step,
    paused_until: u64,
}

/// A request that is still on its way after its sender has timed out.
enum Late {
    Drafts(usize, Vec<Draft>),
    Settle(Settlement),
}

struct Simulation {
    seed: u64,
    draws: u64,
    has_faults: bool,
    database: Database,
    shards: [World; 2],
    nodes: [Node; 3],
    leader: (usize, Term),
    late: Vec<Late>,
    published: BTreeMap<String, Vec<u128>>,
    /// The index of each row among the messages of its shard.
    indexes: [BTreeMap<u128, usize>; 2],
    duplicates: usize,
    /// The repeats that only the fence could stop, because their keys were forgotten.
    fenced: usize,
}

impl Simulation {
    fn new(seed: u64) -> Self {
        Self {
            seed,
            draws: 0,
            has_faults: true,
            database: Database::default(),
            shards: [(); 2].map(|()| {
                let mut world = World::new();
                world.rules("typing", ephemeral());
                world
            }),
            nodes: [Some(Term(1)), None, None].map(|term| Node {
                fences: Fences::new(Generation(0)),
                term,
                step: Step::Begin,
                paused_until: 0,
            }),
            leader: (0, Term(1)),
            late: Vec::new(),
            published: BTreeMap::new(),
            indexes: Default::default(),
            duplicates: 0,
            fenced: 0,
        }
    }

    fn below(&mut self, bound: u64) -> u64 {
        self.draws += 1;
        xxh3_64_with_seed(&self.draws.to_le_bytes(), self.seed) % bound
    }

    fn index(&mut self, len: usize) -> usize {
        self.below(len as u64) as usize
    }

    fn fails(&mut self) -> bool {
        self.has_faults && self.below(8) == 0
    }

    fn apply(&mut self, shard: usize, drafts: &[Draft]) -> Vec<Result<(), Refusal>> {
        let Outcome::Placed(outcomes) = self.shards[shard].apply(place(drafts.to_vec())) else {
            panic!("drafts have results");
        };
        let indexes = &mut self.indexes[shard];
        let results = drafts.iter().zip(outcomes).map(|(draft, outcome)| {
            let key = u128::from_be_bytes(draft.outbox_row().unwrap().0);
            match outcome {
                DraftOutcome::Placed { .. } => {
                    let topic = self.published.entry(draft.topic.to_string());
                    topic.or_default().push(key);
                    indexes.insert(key, indexes.len());
                }
                DraftOutcome::Duplicate { .. } => self.duplicates += 1,
                DraftOutcome::Refused(refused) => {
                    let age = indexes.get(&key).map(|index| indexes.len() - index);
                    self.fenced += usize::from(age > Some(4_096));
                    return Err(Refusal::for_publish(refused.code, ""));
                }
                DraftOutcome::Ephemeral => panic!("a row reached an ephemeral topic"),
            }
            Ok(())
        });
        results.collect()
    }

    /// Publishes as a stream does: each shard stores a prefix of its drafts, now or later.
    fn publish(&mut self, drafts: &[Draft]) -> Vec<Result<(), Refusal>> {
        let shard_of = |draft: &Draft| usize::from(draft.topic.as_str() == "c");
        let mut results = [0, 1].map(|shard| {
            let own = drafts.iter().filter(|draft| shard_of(draft) == shard);
            let mut own: Vec<_> = own.cloned().collect();
            if self.fails() {
                let rest = own.split_off(self.index(own.len() + 1));
                self.late.push(Late::Drafts(shard, rest));
            }
            let mut results = self.apply(shard, &own);
            if self.fails() {
                results.truncate(self.index(own.len() + 1));
            }
            results.into_iter()
        });
        let unknown = || Err(Refusal::for_publish(Code::OutcomeUnknown, ""));
        let result = |draft| results[shard_of(draft)].next().unwrap_or_else(unknown);
        drafts.iter().map(result).collect()
    }

    fn step(&mut self, at: usize) {
        let (fails, node) = (self.fails(), &mut self.nodes[at]);
        self.nodes[at].step = match std::mem::take(&mut node.step) {
            Step::Begin => match node.term {
                Some(term) => Step::Take(node.fences.begin(term)),
                None => Step::Begin,
            },
            Step::Take(fence) => match self.database.take() {
                _ if fails => Step::Begin,
                rows => Step::Confirm(fence, rows),
            },
            Step::Confirm(fence, rows) => {
                node.term = (self.leader.0 == at).then_some(self.leader.1);
                let (round, drafts) = Round::new(fence, rows, node.term);
                Step::Publish(round, drafts)
            }
            Step::Publish(round, drafts) => Step::Settle(round.settle(self.publish(&drafts))),
            Step::Settle(settlement) => {
                match fails {
                    true => self.late.push(Late::Settle(settlement)),
                    false => self.database.settle(&settlement),
                }
                Step::Begin
            }
        };
    }

    fn deliver_late(&mut self) {
        let at = self.index(self.late.len());
        match self.late.swap_remove(at) {
            Late::Drafts(shard, drafts) => drop(self.apply(shard, &drafts)),
            Late::Settle(settlement) => self.database.settle(&settlement),
        }
    }

    fn elect(&mut self, node: usize) {
        self.leader = (node, Term(self.leader.1.0 + 1));
        self.nodes[node].term = Some(self.leader.1);
        self.nodes[node].paused_until = 0;
    }

    fn inject(&mut self, now: u64) {
        let (leader, any) = (self.leader.0, self.index(3));
        match self.below(100) {
            // The node restarts, and keeps its term.
            0..3 => {
                self.nodes[leader].fences = Fences::new(Generation(now));
                self.nodes[leader].step = Step::Begin;
            }
            3 => self.elect(any),
            4..6 => {
                self.nodes[leader].paused_until = now + self.below(STEPS);
                self.elect(any);
            }
            6 => self.shards[any % 2].later(100 * HOUR).restart(),
            7..11 if !self.late.is_empty() => self.deliver_late(),
            11..15 => self.database.write(BAD_TOPICS[any % 2], 1),
            15..17 => self.database.write(TOPICS[any], 1_200),
            17..50 => self.database.write(TOPICS[any], 1 + now % 5),
            _ => {}
        }
    }

    fn run(&mut self) {
        for now in 1..STEPS {
            self.inject(now);
            for at in 0..self.nodes.len() {
                if self.nodes[at].paused_until <= now {
                    self.step(at);
                }
            }
        }
        self.has_faults = false;
        for turn in 0..300 {
            self.step(turn % 3);
        }
        while !self.late.is_empty() {
            self.deliver_late();
        }
    }
}

#[test]
fn every_row_is_published_once_and_in_order_whatever_fails() {
    let (mut duplicates, mut fenced) = (0, 0);
    for seed in 0..SEEDS {
        let mut simulation = Simulation::new(seed);
        simulation.run();
        let database = &mut simulation.database;
        assert_eq!(database.queue.len(), 0, "seed {seed}");
        let bad = BAD_TOPICS.map(|topic| database.committed.remove(topic).unwrap_or_default());
        let bad = BTreeSet::from_iter(bad.concat());
        assert_eq!(database.rejected, bad, "seed {seed}");
        assert!(simulation.published == database.committed, "seed {seed}");
        duplicates += simulation.duplicates;
        fenced += simulation.fenced;
    }
    assert!(duplicates > 0 && fenced > 0, "{duplicates}, {fenced}");
}
