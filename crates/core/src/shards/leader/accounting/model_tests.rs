//! A model of I3. Tenants publish through several nodes, whose drafts take time to be stored and
//! whose measurements read each shard at another moment. Leaders change, and nodes restart.

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::*;
use crate::code::Code;
use crate::quota::QuotaLimit::Max;
use crate::testing::limits;

const TICK: Duration = Duration::from_millis(20);
const TICKS_PER_SECOND: usize = 50;
const SHARDS: usize = 6;
const BYTES: u64 = 400_000;
const TOPICS: u64 = 200;
const MAX_MESSAGE: u64 = 2_000;

struct Random {
    seed: u64,
    drawn: u64,
}

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.drawn += 1;
        (xxh3_64_with_seed(&self.drawn.to_le_bytes(), self.seed) % bound as u64) as usize
    }
}

fn tenant(name: &str) -> Tenant<'_> {
    let limits = limits(Some(Max(BYTES)), Some(Max(TOPICS)), None);
    Tenant { name, limits }
}

/// A draft that has been admitted.
struct InFlight {
    shard: usize,
    stored_at: usize,
    /// The node that settles it, unless that has restarted.
    node: Option<usize>,
    charge: Charge,
}

struct Running {
    node: usize,
    order: Order,
    /// The tick at which each shard is read.
    reads: [usize; SHARDS],
    used: Amount,
}

/// What one tenant does, and what becomes of it.
struct Model {
    random: Random,
    tick: usize,
    nodes: Vec<Accounts>,
    leaders: [usize; SHARDS],
    stored: [Amount; SHARDS],
    in_flight: Vec<InFlight>,
    running: Vec<Running>,
    /// For each tick so far, what was deleted and what was offered in it.
    deletions: Vec<Amount>,
    offers: Vec<Amount>,
    /// The usage from which the bound counts: the limit, or more if a node restarted above it.
    base: Amount,
    refusals: usize,
}

impl Model {
    fn new(seed: u64) -> Self {
        let mut random = Random { seed, drawn: 0 };
        let count = [1, 2, 3, 5][random.below(4)];
        Self {
            nodes: (0..count).map(|_| accounts(count)).collect(),
            leaders: std::array::from_fn(|_| random.below(count)),
            random,
            tick: 0,
            stored: Default::default(),
            in_flight: Vec::new(),
            running: Vec::new(),
            deletions: Vec::new(),
            offers: Vec::new(),
            base: Amount::limits_of(tenant("t.a")),
            refusals: 0,
        }
    }

    fn now(&self) -> Duration {
        TICK * self.tick as u32
    }

    fn used(&self) -> Amount {
        sum(&self.stored)
    }

    fn publish(&mut self, shard: usize, amount: Amount) {
        let (now, node) = (self.now(), self.leaders[shard]);
        match self.nodes[node].admit(now, tenant("t.a"), amount.into(), || 0) {
            Ok(charge) => self.in_flight.push(InFlight {
                shard,
                stored_at: self.tick + self.random.below(10),
                node: Some(node),
                charge,
            }),
            Err(refusal) if refusal.code == Code::LimitExceeded => {
                self.refusals += 1;
                let resource = refusals::limit_of(&refusal).unwrap();
                let max = tenant("t.a").limits.max(resource).unwrap();
                // Room becomes usable within 5 s of the measurement, which itself takes a moment.
                let since = self.tick.saturating_sub(5 * TICKS_PER_SECOND + 10);
                let was_full = self.used().plus(sum(&self.deletions[since..])).of(resource) >= max;
                let seed = self.random.seed;
                assert!(was_full, "seed {seed}: REFUSED_EARLY at {now:?}");
            }
            Err(refusal) => assert!(refusals::is_undecided(&refusal)),
        }
    }

    fn restart(&mut self, node: usize) {
        self.nodes[node] = accounts(self.nodes.len());
        self.running.retain(|one| one.node != node);
        let mut promised = self.used();
        for draft in &mut self.in_flight {
            draft.node.take_if(|own| *own == node);
            promised = promised.plus(draft.charge.amount);
        }
        self.base = self.base.plus(promised.minus(self.base));
    }

    fn end_tick(&mut self, offered: Amount) {
        let (now, tick) = (self.now(), self.tick);
        for draft in self.in_flight.extract_if(.., |one| one.stored_at <= tick) {
            self.stored[draft.shard] = self.stored[draft.shard].plus(draft.charge.amount);
            if let Some(node) = draft.node {
                self.nodes[node].settle(&draft.charge);
            }
        }
        for (node, accounts) in self.nodes.iter_mut().enumerate() {
            if let Next::Measure(order) = accounts.next(now) {
                self.running.push(Running {
                    node,
                    order,
                    reads: std::array::from_fn(|_| tick + self.random.below(10)),
                    used: Amount::default(),
                });
            }
        }
        self.running.retain_mut(|one| {
            for shard in (0..SHARDS).filter(|shard| one.reads[*shard] == tick) {
                one.used = one.used.plus(self.stored[shard]);
            }
            let continues = one.reads.iter().any(|at| *at > tick);
            if !continues {
                let finding = Finding {
                    used: one.used,
                    is_partial: false,
                    steps: SHARDS as u64,
                    counted: one.used.topics,
                };
                self.nodes[one.node].record(now, &one.order, &finding);
            }
            continues
        });
        self.offers.push(offered);
        self.tick += 1;
    }

    /// Returns the most that I3 allows, apart from the traffic of two seconds.
    fn bound(&self) -> Amount {
        let nodes = self.nodes.len() as u64;
        let quarter = |limit: u64| if nodes == 1 { 0 } else { limit / 4 };
        self.base.plus(Amount {
            bytes: quarter(BYTES) + nodes * MAX_MESSAGE,
            topics: quarter(TOPICS) + nodes,
        })
    }
}

fn accounts(nodes: usize) -> Accounts {
    let mut accounts = Accounts::default();
    accounts.set_storage_nodes(nodes);
    accounts
}

fn sum(amounts: &[Amount]) -> Amount {
    amounts.iter().fold(Amount::default(), |a, b| a.plus(*b))
}

/// Runs a seed, and returns the number of its refusals.
fn run(seed: u64) -> usize {
    let mut model = Model::new(seed);
    // In drafts for every 100 ticks. A slow tenant shows the quarter, and a fast one the two seconds.
    let rate = [10, 30, 100, 400][model.random.below(4)];
    let new_topic_every = [2, 1_000][model.random.below(2)];
    let (mut peak, mut shards) = (Amount::default(), 0..SHARDS);
    for _ in 0..120 * TICKS_PER_SECOND {
        let (node, shard) = (
            model.random.below(model.nodes.len()),
            model.random.below(SHARDS),
        );
        let mut deleted = Amount::default();
        match model.random.below(3_000) {
            0 => model.restart(node),
            1 => deleted = std::mem::take(&mut model.stored[shard]),
            2..8 => model.leaders[shard] = node,
            // A node that gets no drafts for a while keeps an old measurement.
            8..12 => shards = shard..shard + 1,
            12..14 => shards = 0..SHARDS,
            _ => {}
        }
        model.deletions.push(deleted);
        let mut offered = Amount::default();
        for _ in 0..(rate + model.random.below(100)) / 100 {
            let amount = Amount {
                bytes: 1 + model.random.below(MAX_MESSAGE as usize) as u64,
                topics: u64::from(model.random.below(new_topic_every) == 0),
            };
            let shard = shards.start + model.random.below(shards.len());
            model.publish(shard, amount);
            offered = offered.plus(amount);
        }
        model.end_tick(offered);
        let recent = sum(&model.offers[model.tick.saturating_sub(2 * TICKS_PER_SECOND)..]);
        peak = peak.plus(recent.minus(peak));
        let (used, most) = (model.used(), model.bound().plus(peak));
        let is_within = used.minus(most) == Amount::default();
        assert!(is_within, "seed {seed}: OVER_QUOTA, {used:?} of {most:?}");
    }
    model.refusals
}

#[test]
fn a_tenant_is_never_refused_below_its_quota_and_exceeds_it_only_within_the_bound() {
    let refused = (0..100).filter(|seed| run(*seed) > 0).count();
    assert!(refused > 80, "only {refused} seeds reached the quota");
}

#[test]
fn slow_writers_beyond_the_capacity_stay_within_the_bound_on_average() {
    const WRITER_EVERY: usize = 10;
    let mut random = Random { seed: 1, drawn: 0 };
    let (mut accounts, mut now) = (Accounts::with_capacity(600), Duration::ZERO);
    let names = Vec::from_iter((0..2_000).map(|n| format!("t.{n}")));
    let mut stored = vec![Amount::default(); names.len()];
    // An account is evicted before its tenant publishes again, and few get a first measurement.
    for (at, name) in names.iter().enumerate().cycle().take(100 * names.len()) {
        now += Duration::from_micros(20);
        let bytes = if at % WRITER_EVERY == 0 {
            BYTES / 40
        } else {
            1
        };
        let amount = Amount { bytes, topics: 0 };
        let draw = || random.below(u32::MAX as usize) as u32;
        if let Ok(charge) = accounts.admit(now, tenant(name), amount.into(), draw) {
            accounts.settle(&charge);
            stored[at] = stored[at].plus(amount);
        }
        while let Next::Measure(order) = accounts.next(now) {
            let finding = Finding {
                used: stored[order.tenant[2..].parse::<usize>().unwrap()],
                ..Finding::default()
            };
            accounts.record(now, &order, &finding);
        }
    }
    let writers = (names.len() / WRITER_EVERY) as u64;
    let percent = sum(&stored).bytes / writers * 100 / BYTES;
    // The bound is 125, and this many writers deviate from their average by about 2.
    assert!((100..=130).contains(&percent), "{percent}");
}
