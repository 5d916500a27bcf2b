//! A smaller model for R2: one shard is restored from any of its earlier checkpoints, again and
//! again, while readers of its topics and of a pattern keep their cursors.
//!
//! The oracle is a plain list of each topic's messages, which a checkpoint copies with the shard.

use std::collections::{BTreeMap, BTreeSet};

use fanfare_core::gap::{GapReason, Page};
use fanfare_core::id::{ShardId, Term};
use fanfare_core::level;
use fanfare_core::message::Message;
use fanfare_core::name::{TopicName, TopicPattern};
use fanfare_core::pattern_link::{MatchRequest, MatchedItem, Matches, ShardPlace};
use fanfare_core::position::{Offset, Position};
use fanfare_core::shard::{
    At, Batch, Block, Command, DraftOutcome, EPOCH_ORIGIN_MS, Entry, MatchPlan, Outcome,
    PatternPage, PatternSearch, Secret, Shard, Unreadable,
};
use fanfare_types::testing::{keyed, topic};

use crate::files::{Reader, Tables};
use crate::oracle::Oracle;
use crate::rng::Rng;

const TOPICS: [&str; 3] = ["a", "b", "c"];
/// The number of repairs after which a reader must still receive nothing twice.
const SEAMS: usize = 4;
const PAGE: u32 = 3;

/// What the shard must have. An *era* lasts from one restore to the next.
#[derive(Clone, Default)]
struct Truth {
    /// The eras that the shard's log has passed through, ending with the current one.
    eras: Vec<u64>,
    /// The number of each message, and the era in which it was published.
    messages: BTreeMap<TopicName, Vec<(u64, u64)>>,
}

impl Truth {
    fn era(&self) -> u64 {
        self.eras.last().copied().unwrap_or(0)
    }

    /// Returns true for the current era, and for those whose seams the shard must have.
    fn knows(&self, era: u64) -> bool {
        self.eras.iter().rev().take(SEAMS + 1).any(|it| *it == era)
    }
}

#[derive(Clone)]
struct Checkpoint {
    blocks: Vec<Block>,
    tables: Tables,
    truth: Truth,
}

#[derive(Clone)]
enum Cursor {
    Topic(TopicName, Position),
    Pattern(ShardPlace),
}

struct Client {
    cursor: Cursor,
    /// The era of its cursor.
    era: u64,
    received: BTreeSet<u64>,
}

/// One response to a client.
struct Response {
    gap: Option<GapReason>,
    messages: Vec<(TopicName, Position, u64)>,
    is_last: bool,
}

struct World {
    seed: u64,
    shard: Shard,
    tables: Tables,
    truth: Truth,
    /// The message that each position has ever named.
    slots: BTreeMap<(TopicName, Position), u64>,
    /// The last number that was given to a message or an era.
    serial: u64,
}

fn number_of(message: &Message) -> u64 {
    Oracle::draft_of(message).expect("a payload has its number")
}

impl World {
    fn new(seed: u64) -> Self {
        let mut world = Self {
            seed,
            shard: Shard::new(1),
            tables: Tables::default(),
            truth: Truth::default(),
            slots: BTreeMap::new(),
            serial: 0,
        };
        world.truth.eras.push(0);
        world.apply(Command::Begin {
            epoch_counter: 100,
            secret: Secret([7; 32]),
            level: level::KNOWN,
        });
        world
    }

    fn load(&mut self, name: &TopicName) {
        let row = self.tables.row(name).cloned();
        self.shard.load(name.clone(), row);
    }

    fn apply(&mut self, command: Command) -> Outcome {
        command.topics().for_each(|name| self.load(name));
        let at = At {
            term: Term(1),
            index: self.shard.applied().index + 1,
        };
        let entry = Entry {
            running_ms: 0,
            command,
        };
        self.shard.apply(at, &entry).0
    }

    /// Sends the message with this number, whose key is that number too.
    fn place(&mut self, name: &TopicName, number: u64) -> DraftOutcome {
        let draft = keyed(name.as_str(), format!("{number}:"), number.to_string());
        let outcome = self.apply(Command::Place(Batch {
            wall_ms: 1,
            drafts: vec![draft],
        }));
        let Outcome::Placed(mut outcomes) = outcome else {
            panic!("{outcome:?}");
        };
        outcomes.pop().expect("a draft has an outcome")
    }

    fn publish(&mut self, name: &TopicName) {
        self.serial += 1;
        let (number, era) = (self.serial, self.truth.era());
        let DraftOutcome::Placed { position, .. } = self.place(name, number) else {
            panic!("seed {}: message {number} is not stored", self.seed);
        };
        let all = self.truth.messages.entry(name.clone()).or_default();
        all.push((number, era));
        assert_eq!(position.offset.0, all.len() as u64, "seed {}", self.seed);
        self.observe(name, position, number);
    }

    /// Sends a surviving message again, if the shard must still know its key.
    fn retry(&mut self, name: &TopicName, rng: &mut Rng) {
        let all = self.truth.messages.get(name).cloned().unwrap_or_default();
        let index = rng.below(all.len());
        let Some(&(number, _)) = all.get(index).filter(|(_, era)| self.truth.knows(*era)) else {
            return;
        };
        let DraftOutcome::Duplicate { position, .. } = self.place(name, number) else {
            panic!("DUPLICATED: seed {}: message {number}", self.seed);
        };
        let head = self.shard.head(name).expect("the row is loaded");
        let offset = Offset(index as u64 + 1);
        assert_eq!(position, Position { offset, ..head }, "seed {}", self.seed);
    }

    fn observe(&mut self, name: &TopicName, at: Position, number: u64) {
        let known = *self.slots.entry((name.clone(), at)).or_insert(number);
        assert_eq!(known, number, "DIVERGED: seed {}: {name} {at}", self.seed);
    }

    /// Writes the files, and drops all rows from memory.
    fn checkpoint(&mut self) -> Checkpoint {
        let flush = self.shard.flush().expect("the shard is paged");
        self.tables.write(&flush);
        self.shard.flushed(&flush);
        self.shard.evict_rows(0, |_| false);
        Checkpoint {
            blocks: self.shard.freeze().collect(),
            tables: self.tables.clone(),
            truth: self.truth.clone(),
        }
    }

    /// Repairs the shard as it is, like the leader of a group that has started from a copy.
    fn repair(&mut self) {
        self.serial += 1;
        self.truth.eras.push(self.serial);
        let command = self
            .shard
            .next_repair(EPOCH_ORIGIN_MS + self.serial * 1_000);
        self.apply(command);
    }

    fn restore(&mut self, copy: Checkpoint) {
        self.shard = Shard::restore(1, copy.blocks).expect("the checkpoint is sound");
        (self.tables, self.truth) = (copy.tables, copy.truth);
        self.repair();
    }

    fn files(&self) -> Reader<'_> {
        Reader {
            tables: &self.tables,
            damage: None,
        }
    }

    fn page(&mut self, name: &TopicName, after: Position) -> Page {
        self.load(name);
        let page = self.shard.page(name, after, PAGE, u64::MAX);
        if page != Err(Unreadable::OnDisk) {
            return page.expect("the topic is durable");
        }
        let reading = self.shard.reading(name).expect("the topic has a row");
        let page = reading.page(&self.files(), after, PAGE, u64::MAX);
        page.expect("the files are sound")
    }

    fn matches(&self, after: ShardPlace) -> Matches {
        let request = MatchRequest {
            shard: ShardId(0),
            pattern: TopicPattern::all(),
            after,
            until: None,
            min_index: 0,
            replay: None,
            limit: PAGE,
            bytes: u64::MAX,
        };
        let goal = match self.shard.plan_match(&request) {
            MatchPlan::Search(goal) => goal,
            MatchPlan::Done(matches) | MatchPlan::ReaderAhead(matches) => return matches,
            plan @ (MatchPlan::NeedsUpgrade | MatchPlan::Behind) => panic!("{plan:?}"),
        };
        let mut search = PatternSearch::new(&request, goal);
        while search.list_memory(&self.shard) {}
        search.list_filed(self.tables.rows_after(None), None);
        let mut page = PatternPage::new(search, &request, goal);
        while let Some(mut visit) = page.next_visit(&self.shard) {
            let read = visit.read(&mut page, &self.files(), |name| {
                Ok(self.tables.row(name).cloned())
            });
            read.expect("the files are sound");
        }
        page.finish(&self.shard).0
    }

    /// Returns what follows a cursor, and advances it.
    fn respond(&mut self, cursor: &mut Cursor) -> Response {
        match cursor {
            Cursor::Topic(name, at) => {
                let page = self.page(name, *at);
                let last = page.messages.last().map(|last| last.position);
                *at = last.or(page.gap.map(|gap| gap.to)).unwrap_or(*at);
                let messages = page.messages.iter();
                let messages = messages.map(|one| (name.clone(), one.position, number_of(one)));
                Response {
                    gap: page.gap.map(|gap| gap.reason),
                    messages: messages.collect(),
                    is_last: page.is_empty(),
                }
            }
            Cursor::Pattern(place) => {
                let matches = self.matches(*place);
                *place = matches.through;
                let messages = matches.items.iter().map(|one| match &one.item {
                    MatchedItem::Message(message) => {
                        (one.topic.clone(), message.position, number_of(message))
                    }
                    MatchedItem::Gap(gap) => panic!("FALSE_GAP: seed {}: {gap:?}", self.seed),
                });
                Response {
                    gap: matches.gap,
                    messages: messages.collect(),
                    is_last: !matches.more,
                }
            }
        }
    }

    /// Gives a client one response, and checks it. Returns true if the client has caught up.
    fn read(&mut self, client: &mut Client) -> bool {
        let (seed, response) = (self.seed, self.respond(&mut client.cursor));
        let expected = (client.era != self.truth.era()).then_some(GapReason::DataLoss);
        assert_eq!(response.gap, expected, "GAP_UNSIGNALLED: seed {seed}");
        if !self.truth.knows(client.era) {
            client.received.clear();
        }
        client.era = self.truth.era();
        for (name, at, number) in response.messages {
            self.observe(&name, at, number);
            let is_new = client.received.insert(number);
            assert!(is_new, "REPEATED: seed {seed}: {name} {at}");
        }
        for (name, all) in self.truth.messages.iter().filter(|_| response.is_last) {
            let is_wanted = match &client.cursor {
                Cursor::Topic(own, _) => own == name,
                Cursor::Pattern(_) => true,
            };
            let has_all = all.iter().all(|(one, _)| client.received.contains(one));
            assert!(has_all || !is_wanted, "FALSE_GAP: seed {seed}: {name}");
        }
        response.is_last
    }
}

/// Runs one seed. Returns how often a client returned after a repair with a seam, and without one.
fn play(seed: u64) -> [u64; 2] {
    let (mut rng, mut world) = (Rng::new(seed), World::new(seed));
    let topics = TOPICS.map(topic);
    let start = |name: &TopicName| {
        let head = world.shard.head(name).expect("the shard has begun");
        Cursor::Topic(name.clone(), head)
    };
    let mut cursors = Vec::from_iter(topics.iter().map(start));
    cursors.push(Cursor::Pattern(world.shard.head_place()));
    let client = |cursor: &Cursor| Client {
        cursor: cursor.clone(),
        era: 0,
        received: BTreeSet::new(),
    };
    let mut clients = Vec::from_iter(cursors.iter().chain(&cursors).map(client));
    let (mut copies, mut returns) = (vec![world.checkpoint()], [0, 0]);
    for _ in 0..200 {
        let name = &topics[rng.below(topics.len())];
        match rng.below(40) {
            0..3 => copies.push(world.checkpoint()),
            3 => world.repair(),
            4 | 5 => {
                let age = rng.below(copies.len().min(3));
                world.restore(copies[copies.len() - 1 - age].clone());
            }
            6..9 => world.retry(name, &mut rng),
            9..24 => world.publish(name),
            _ => {
                let index = rng.below(clients.len());
                let client = &mut clients[index];
                if client.era != world.truth.era() {
                    returns[usize::from(!world.truth.knows(client.era))] += 1;
                }
                let is_eager = rng.one_in(2);
                while !world.read(client) && is_eager {}
            }
        }
    }
    for client in &mut clients {
        while !world.read(client) {}
    }
    returns
}

#[test]
fn a_reader_gets_one_gap_and_then_exactly_what_it_lacks() {
    let (mut with_seam, mut without) = (0, 0);
    for [known, unknown] in (1..=100).map(play) {
        with_seam += known;
        without += unknown;
    }
    assert!(with_seam > 100 && without > 100, "{with_seam}, {without}");
}
