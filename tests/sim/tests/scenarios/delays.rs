//! A property: nodes with CPU time and memory to spare refuse no publish, read or session, whatever
//! the delays of their links and syncs, as long as these fit into the timeout. The seed draws the
//! delays and the load. A test that names a kind of delay fixes that one, and draws the rest.

use std::array;
use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};
use fanfare_sim::busy::request::{DEFAULT_TIMEOUT, Kind, READ_USERS, Request, Tally};
use fanfare_sim::busy::steady::Steady;
use fanfare_sim::busy::storm::{Arrival, Users};
use fanfare_sim::busy::{Cluster, Errors, Hardware, Link, NODES};
use fanfare_sim::story::seeded;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::{millis, pick, secs};

/// How long requests are sent.
const LASTS: Duration = secs(13);
/// How often the time of a sync is updated.
const STEP: Duration = millis(10);
/// The node that may die. It is the one next to node 0.
const NEAR: usize = 1;
/// A request may fail until this long after a death: the failover, and then the request's timeout.
const FAILOVER: Duration = secs(6);
/// The payload that each part of the load may publish in a second, so that memory stays free.
const BYTE_RATE: f64 = 1e6;
/// A load that takes more of the nodes' CPU time than this does not test the property.
const MAX_CPU_SHARE: f64 = 0.5;

/// How long the syncs of a disk take.
#[derive(Clone, Copy, Debug)]
enum Syncs {
    Constant(Duration),
    /// This long, except for 0.4 s in every 4 s, in which they take no time.
    Uneven(Duration),
    /// Any time up to this.
    Random(Duration),
    /// No time at first, and `to` from the time `at` on.
    Step {
        at: Duration,
        to: Duration,
    },
    /// The disk stands still for `first` after 1 s, and for `later` after 6, 8.5 and 11 s.
    Stalls {
        first: Duration,
        later: Duration,
    },
}

impl Syncs {
    /// Draws any kind but stalls. An election needs syncs that are well below its timeout of 0.5 s.
    fn draw(rng: &mut StdRng) -> Self {
        let time = millis(rng.random_range(20..=250));
        let step = Self::Step {
            at: millis(rng.random_range(2_000..6_000)),
            to: time,
        };
        let (fast, slow) = (Self::Constant(time / 25), Self::Constant(time));
        let (uneven, random) = (Self::Uneven(time), Self::Random(time));
        pick(rng, &[fast, slow, uneven, random, step])
    }

    /// Returns the time of a sync that begins when the load has run for `now`.
    fn time(self, now: Duration) -> Duration {
        match self {
            Self::Constant(time) => time,
            Self::Uneven(time) if now.as_millis() % 4_000 >= 400 => time,
            Self::Random(most) => most.mul_f64(rand::random()),
            Self::Step { at, to } if now >= at => to,
            Self::Uneven(_) | Self::Step { .. } => Duration::ZERO,
            Self::Stalls { first, later } => {
                let stalls = [
                    (1_000, first),
                    (6_000, later),
                    (8_500, later),
                    (11_000, later),
                ];
                let stalls = stalls.map(|(from, lasts)| millis(from)..millis(from) + lasts);
                let current = stalls.iter().find(|stall| stall.contains(&now));
                current.map_or(Duration::ZERO, |stall| stall.end - now)
            }
        }
    }
}

/// The delays, and the load that meets them. Times count from the start of the load.
#[derive(Debug)]
struct Case {
    shards: u32,
    links: [Link; 3],
    syncs: [Syncs; 3],
    /// When the node `NEAR` dies. No client uses it then.
    death: Option<Duration>,
    /// Whether all clients use node 0.
    has_one_entry: bool,
    loads: Vec<Steady>,
    /// How many users return, when the first does, and within what time the others follow.
    crowd: (u32, Duration, Duration),
}

/// Draws a link whose round trip, with its jitter, is at most `most` milliseconds.
fn link(rng: &mut StdRng, least: u64, most: u64) -> Link {
    let longest = millis(rng.random_range(least..=most));
    let jitter = longest.mul_f64(pick(rng, &[0.0, 0.1, 0.4]));
    Link {
        round_trip: longest - jitter,
        jitter,
    }
}

fn with_one_far_node(rng: &mut StdRng) -> [Link; 3] {
    let far = link(rng, 60, 200);
    [link(rng, 0, 2), far, far]
}

/// Draws requests of this size that amount to `rate` messages or reads a second.
fn load(rng: &mut StdRng, kind: Kind, messages: u32, rate: u32) -> Steady {
    let largest = (BYTE_RATE / f64::from(rate)) as usize;
    let request = Request {
        kind,
        messages,
        payload: pick(rng, &[100, 100, 1_000, 40_000]).min(largest),
        timeout: DEFAULT_TIMEOUT,
    };
    Steady {
        request,
        rate: f64::from(rate) / f64::from(messages),
        subjects: pick(rng, &[0, 0, 5, 100]),
        on_sockets: false,
    }
}

/// Draws single publishes, and about half of the other kinds of requests.
fn loads(rng: &mut StdRng) -> Vec<Steady> {
    let mut draw = |kind, messages, rate| {
        let (messages, rate) = (rng.random_range(messages), rng.random_range(rate));
        load(rng, kind, messages, rate)
    };
    let singles = draw(Kind::Single, 1..=1, 300..=2_000);
    let mut large = draw(Kind::Single, 1..=1, 10..=25);
    large.request.payload = 40_000;
    let on_sockets = Steady {
        on_sockets: true,
        ..draw(Kind::Single, 1..=1, 100..=600)
    };
    let others = [
        large,
        on_sockets,
        draw(Kind::Batch, 2..=20, 100..=600),
        draw(Kind::Batch, 200..=1_000, 400..=1_000),
        draw(Kind::Broadcast, 10..=1_000, 400..=1_000),
        draw(Kind::State, 1..=1, 20..=400),
        draw(Kind::History, 1..=1, 20..=200),
        draw(Kind::Members, 1..=1, 20..=400),
    ];
    let others = others.into_iter().filter(|_| rng.random());
    [singles].into_iter().chain(others).collect()
}

impl Case {
    fn draw(rng: &mut StdRng) -> Self {
        let mut links = match rng.random_range(0..4) {
            0 => [link(rng, 0, 2); 3],
            1 => [link(rng, 10, 200); 3],
            2 => with_one_far_node(rng),
            _ => array::from_fn(|_| link(rng, 0, 200)),
        };
        let stalls = Syncs::Stalls {
            first: millis(rng.random_range(1_000..=3_000)),
            later: millis(rng.random_range(300..=900)),
        };
        let (syncs, may_die) = match rng.random_range(0..4) {
            // A stall during a failover would not fit into the timeout.
            0 => ([stalls; 3], false),
            1 => (array::from_fn(|_| Syncs::draw(rng)), true),
            _ => ([Syncs::draw(rng); 3], true),
        };
        let death = millis(rng.random_range(2_000..4_000));
        let death = (may_die && rng.random_ratio(1, 3)).then_some(death);
        if death.is_some() {
            links = with_one_far_node(rng);
        }
        Self {
            shards: pick(rng, &[1, 3, 6, 16]),
            links,
            syncs,
            death,
            has_one_entry: rng.random(),
            loads: loads(rng),
            crowd: (
                rng.random_range(READ_USERS..=400),
                millis(rng.random_range(500..10_000)),
                millis(rng.random_range(0..2_000)),
            ),
        }
    }

    fn entries(&self) -> Vec<usize> {
        let is_used = |at: &usize| match self.has_one_entry {
            true => *at == 0,
            false => *at != NEAR || self.death.is_none(),
        };
        NODES.iter().copied().filter(is_used).collect()
    }

    fn check(&self) -> Result<()> {
        println!("{self:#?}");
        let hardware = Hardware {
            slowdown: 1,
            links: self.links,
        };
        let mut cluster = Cluster::start_on(hardware, self.shards)?;
        let (count, returns_at, spread) = self.crowd;
        let users = cluster.run(Users::prepare(count))??;

        let (began, spent) = (cluster.now(), cluster.spent());
        let tallies: Vec<_> = self.loads.iter().map(|_| Tally::default()).collect();
        let start = |(load, tally): (&Steady, &Tally)| {
            cluster.spawn(load.run(self.entries(), began + LASTS, tally.clone()))
        };
        let tasks: Vec<_> = self.loads.iter().zip(&tallies).map(start).collect();
        let (entries, of_crowd) = (self.entries(), Errors::default());
        let errors = of_crowd.clone();
        let crowd = cluster.spawn(async move {
            tokio::time::sleep(returns_at).await;
            let arrival = Arrival::Within(spread);
            users.connect(&entries, arrival, &errors).await
        });

        let all = tallies.iter().map(|tally| &tally.errors).chain([&of_crowd]);
        let mut watch = Watch::of(all.cloned().collect());
        let (mut cpu_share, mut is_alive) = (0.0, true);
        while !(crowd.is_finished() && tasks.iter().all(|task| task.is_finished())) {
            let now = cluster.now() - began;
            for &at in NODES {
                cluster.slow_log(at, self.syncs[at].time(now));
            }
            if is_alive && now > Duration::ZERO {
                cpu_share = (cluster.spent() - spent).div_duration_f64(now * NODES.len() as u32);
            }
            if is_alive && self.death.is_some_and(|death| now >= death) {
                cluster.kill(NEAR);
                is_alive = false;
            }
            cluster.pass(STEP)?;
            watch.update(!is_alive && self.death.is_some_and(|death| now < death + FAILOVER));
        }

        let caught_up = cluster.run(crowd)??;
        for (load, tally) in self.loads.iter().zip(&tallies) {
            let Request { kind, messages, .. } = load.request;
            let way = if load.on_sockets { "WebSocket" } else { "HTTP" };
            println!("{kind:?} of {messages} over {way}: {tally}");
        }
        println!(
            "{count} users: 95 % in {caught_up:?}, errors {:?}",
            of_crowd.counts()
        );
        println!("{:.0} % of the CPU time was used", cpu_share * 100.0);
        ensure!(cpu_share < MAX_CPU_SHARE, "the load is too heavy");
        ensure!(watch.forbidden.is_empty(), "errors: {:?}", watch.forbidden);
        ensure!(caught_up < Duration::MAX, "the users have not caught up");
        for (load, tally) in self.loads.iter().zip(&tallies) {
            let mean = load.rate * f64::from(load.request.messages) * LASTS.as_secs_f64();
            // Chance may leave a load of few requests far below its mean.
            let least = if load.rate < 10.0 { 0.0 } else { mean / 2.0 };
            ensure!(
                f64::from(tally.served()) > least,
                "too little was served: {load:?}"
            );
        }
        Ok(())
    }
}

/// Separates the errors that break the property from those that a failover excuses.
struct Watch {
    sources: Vec<Errors>,
    seen: BTreeMap<String, u32>,
    forbidden: BTreeMap<String, u32>,
}

impl Watch {
    fn of(sources: Vec<Errors>) -> Self {
        Self {
            sources,
            seen: BTreeMap::new(),
            forbidden: BTreeMap::new(),
        }
    }

    /// Judges the errors that have come since the last call.
    fn update(&mut self, is_failing_over: bool) {
        let mut totals = BTreeMap::<String, u32>::new();
        for (code, count) in self.sources.iter().flat_map(Errors::counts) {
            *totals.entry(code).or_default() += count;
        }
        for (code, total) in &totals {
            let new = total - self.seen.get(code).unwrap_or(&0);
            if new > 0 && (code == "overloaded" || !is_failing_over) {
                *self.forbidden.entry(code.clone()).or_default() += new;
            }
        }
        self.seen = totals;
    }
}

/// Checks the case that the seed draws, after `fix` has changed it.
fn property(default_seed: u64, fix: impl FnOnce(&mut Case, &mut StdRng) + Send) {
    seeded(default_seed, |seed| {
        let rng = &mut StdRng::seed_from_u64(seed);
        let mut case = Case::draw(rng);
        fix(&mut case, rng);
        if case.death.is_some() {
            // The dialect's errors do not tell a refusal from a failover.
            case.loads
                .retain(|load| load.request.kind != Kind::Broadcast);
        }
        case.check()
    });
}

#[test]
fn nothing_is_refused_in_any_drawn_case() {
    property(1, |_, _| {});
}

#[test]
fn nothing_is_refused_after_the_near_follower_dies() {
    property(2, |case, rng| {
        case.links = with_one_far_node(rng);
        case.syncs = [Syncs::Constant(millis(2)); 3];
        case.death = Some(secs(3));
    });
}

#[test]
fn nothing_is_refused_on_uneven_disks() {
    property(3, |case, _| {
        case.syncs = [Syncs::Uneven(millis(200)); 3];
        case.death = None;
    });
}

#[test]
fn nothing_is_refused_during_or_after_stalls_of_all_disks() {
    property(4, |case, _| {
        let (first, later) = (secs(3), millis(700));
        case.syncs = [Syncs::Stalls { first, later }; 3];
        case.death = None;
    });
}
