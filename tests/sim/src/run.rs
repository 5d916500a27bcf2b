//! Runs one plan: starts a cluster, applies load and faults, heals it, reads everything, checks the
//! result, and restores a snapshot of it.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_checker::{Report, RunSettings};
use fanfare_client::Transport;
use fanfare_core::name::TopicName;
use fanfare_core::rule::{Class, RuleLayer};
use fanfare_workload::actions::ActionLoad;
use fanfare_workload::outbound::OutboundReaders;
use fanfare_workload::tenants::{self, FLOOD_PREFIX, Flood};
use fanfare_workload::{
    Balancer, Environment, PatternReader, Publisher, PublisherOptions, Replicas, Start, Subscriber,
    SubscriberOptions, shard_of, verify,
};
use futures_util::future::{try_join_all, try_join4};
use tokio_util::sync::CancellationToken;

use crate::client::{connector, machine, node};
use crate::clock::true_ms;
use crate::history::History;
use crate::outbound::Outbound;
use crate::plan::{FLOODED_SHARE, Plan};
use crate::porcupine::is_of_porcupine;
use crate::users::{self, ROOMS};
use crate::world::{Running, World, endpoint};
use crate::{random_faults, round_trip};

/// The maximum time to recover after the last fault (C26).
const HEAL: Duration = Duration::from_secs(15);
/// The maximum time for clients to finish and for replicas to converge.
const SETTLE: Duration = Duration::from_secs(60);
/// The simulated network never retransmits, so a node reaches another only after its pings have
/// timed out (7 s) and it has tried to reconnect (1.5 s).
const RELINK_MS: u64 = 8_500;
/// The grace period of members. Readers continue for this long after the load, so that they observe
/// the departures that were under way.
const GRACE: Duration = Duration::from_secs(15);
/// The number of subscribers to each room's member list.
const FOLLOWERS: usize = 2;
/// The number of messages that a plan's trimmed topic retains.
const FEW: u64 = 100;
/// A flood fills its share in 20 s without faults. Each trim rewrites files, so a faster one would
/// cost much more.
const FLOOD_RATE: u64 = FLOODED_SHARE / 20;

/// The result of a run.
pub struct Outcome {
    pub report: Report,
    /// The simulated duration.
    pub lasted: Duration,
    pub history: History,
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:.1} simulated seconds\n{}\n{}",
            self.lasted.as_secs_f64(),
            self.history,
            self.report
        )
    }
}

/// The clients of a world, which run until they are stopped.
pub struct Load {
    stop_publishing: CancellationToken,
    stop_reading: CancellationToken,
    publishers: Running<Result<()>>,
    readers: Running<Result<()>>,
    outbound: Option<Outbound>,
}

/// Runs a plan. An error is a failure too: a panic, a node that exited, or a timeout.
pub fn run(plan: Plan) -> Result<Outcome> {
    let (mut world, load) = start(plan)?;
    random_faults::inject(&mut world)?;
    world.pass(world.plan.settle)?;
    // Faults excuse most of what members do, so the load continues until every kind of presence
    // event has been checked.
    let end = world.now() + SETTLE;
    while world.plan.users > 0 && world.now() < end {
        let report = world
            .events
            .verify(checker_settings(&world, world.plan.nodes.min(3))?);
        if report.presence.lacks().is_none() {
            break;
        }
        world.pass(Duration::from_secs(10))?;
    }
    load.finish(world)
}

fn checker_settings(world: &World, replicas: usize) -> Result<RunSettings> {
    Ok(RunSettings {
        heal_ms: u64::try_from(HEAL.as_millis())?,
        // Four hops: from a client to its node and on to the leader, each behind data already in
        // flight.
        lag_ms: 100 + 4 * u64::try_from(world.latency().as_millis())?,
        relink_ms: RELINK_MS,
        whole: world.plan.whole_topics(),
        flood: world.plan.flood.then(|| FLOOD_PREFIX.to_owned()),
        quotas: if world.plan.quotas {
            tenants::quotas()
        } else {
            Vec::new()
        },
        ..RunSettings::with_replicas(replicas)
    })
}

/// Starts the cluster and its load, and lets them run for a moment without faults.
pub(crate) fn start(plan: Plan) -> Result<(World, Load)> {
    let mut world = World::new(plan);
    world.start().context("the cluster did not start")?;
    let load = Load::begin(&mut world)?;
    world.pass(Duration::from_secs(2))?;
    Ok((world, load))
}

impl Load {
    /// Sets the quotas and the topic rules, and starts the plan's clients.
    pub fn begin(world: &mut World) -> Result<Self> {
        if world.plan.quotas {
            world.administer(0, async |admin| tenants::put_quotas(&admin).await)?;
        }
        if !world.plan.actions.is_empty() {
            world.administer(0, async |admin| ActionLoad::put_rules(&admin).await)?;
        }
        put_rules(world)?;
        let (stop_publishing, stop_reading) = (CancellationToken::new(), CancellationToken::new());
        let outbound = world.plan.outbound.then(|| {
            let env = environment(world, 43, 0);
            Outbound::start(world, env, stop_publishing.clone())
        });
        Ok(Self {
            outbound: outbound.transpose()?,
            publishers: publishers(world, &stop_publishing),
            readers: readers(world, &stop_reading, &stop_publishing),
            stop_publishing,
            stop_reading,
        })
    }

    /// Stops the load, waits for all responses and deliveries, and checks the observations. If they
    /// are clean, it also checks that a snapshot brings the cluster back.
    pub fn finish(self, mut world: World) -> Result<Outcome> {
        self.stop_publishing.cancel();
        world.finish("an outcome for each message", &self.publishers, SETTLE)??;
        world.pass(world.plan.frozen_time + GRACE)?;
        self.stop_reading.cancel();
        world.finish("readers at the head", &self.readers, SETTLE)??;
        if let Some(outbound) = self.outbound {
            outbound.finish(&mut world)?;
        }
        let replicas = dump(&mut world)?;
        ensure!(world.safety.states() > 0, "no invariant was checked");
        let run = checker_settings(&world, replicas)?;
        let mut lines = world.events.take();
        let unchecked = Vec::from_iter(lines.extract_if(.., |line| is_of_porcupine(line)));
        let report = verify(&lines, run);
        lines.extend(unchecked);
        if report.is_clean() && world.plan.users > 0 {
            let lacks = report.presence.lacks().unwrap_or_default();
            ensure!(lacks.is_empty(), "no {lacks} were verified\n{report}");
            let was_announced = !world.plan.outbound || report.readers.presence_events > 0;
            ensure!(was_announced, "no hook got a presence event\n{report}");
        }
        if report.is_clean() {
            let lacks = world.plan.actions.lacks(&report).unwrap_or_default();
            ensure!(lacks.is_empty(), "no {lacks} were verified\n{report}");
        }
        let outcome = Outcome {
            report,
            lasted: world.now(),
            history: world.history(),
        };
        if outcome.report.is_clean() {
            round_trip::check(&mut world, &lines).context("the restore after the run")?;
        }
        Ok(outcome)
    }
}

fn put_rules(world: &mut World) -> Result<()> {
    // No rule may exceed a share.
    let bytes = if world.plan.flood {
        FLOODED_SHARE
    } else {
        1 << 30
    };
    let ephemeral = RuleLayer {
        class: Some(Class::Ephemeral),
        ..RuleLayer::default()
    };
    let retain = |count| RuleLayer {
        retain_count: Some(count),
        retain_bytes: Some(bytes),
        ..RuleLayer::default()
    };
    let (plan, mut rules) = (&world.plan, Vec::new());
    rules.extend((plan.ephemeral > 0).then(|| ("brief.>".to_owned(), ephemeral)));
    rules.extend(
        plan.retains_all
            .then(|| ("kept.>".to_owned(), retain(1_000_000))),
    );
    rules.extend(plan.trimmed_topic().map(|topic| (topic, retain(FEW))));
    if rules.is_empty() {
        return Ok(());
    }
    for (pattern, layer) in rules {
        let pattern = pattern.parse().expect("a pattern");
        world.administer(0, async move |admin| admin.put_rule(&pattern, &layer).await)?;
    }
    // Wait until every shard has the rules.
    world.pass(Duration::from_secs(1))
}

/// Records the state of all nodes once they have converged. Returns the number of replicas per
/// shard.
fn dump(world: &mut World) -> Result<usize> {
    // The first nodes may have been removed.
    let member = &world.places[world.plan.nodes - 1];
    let (events, from) = (Arc::clone(&world.events), endpoint(member));
    let dumped = async move {
        let mut tries = 0;
        loop {
            tries += 1;
            let replicas = Replicas::dump(&connector(), &from).await;
            match replicas.and_then(|all| all.ensure_converged(&events).map(|()| all)) {
                Ok(replicas) => {
                    replicas.record(&events);
                    return Ok(replicas.per_shard);
                }
                Err(why) if tries == 150 => return Err(why),
                Err(_) => tokio::time::sleep(Duration::from_millis(200)).await,
            }
        }
    };
    let within = SETTLE + Duration::from_secs(60);
    let replicas = world.ask("the final dumps", within, dumped)?;
    replicas.context("the replicas have not converged")
}

/// Returns the environment of client `n`. `salt` gives each kind of client its own random numbers.
fn environment(world: &World, salt: u64, n: usize) -> Environment {
    let nodes: Vec<_> = world.places.iter().map(|place| node(&place.name)).collect();
    Environment {
        machine: machine(world.plan.seed.wrapping_mul(salt).wrapping_add(n as u64)),
        nodes: Balancer::round_robin(&nodes),
        events: Arc::clone(&world.events),
        // The world limits how long it waits for a client.
        deadline: CancellationToken::new(),
    }
}

fn publishers(world: &mut World, stop: &CancellationToken) -> Running<Result<()>> {
    let plan = &world.plan;
    let publisher = |n: usize| Publisher {
        name: format!("p{n}"),
        topics: (0..plan.topics).map(|n| plan.topic(n)).collect(),
        home: n + 1,
        options: PublisherOptions {
            interval: plan.pace,
            catch_up: false,
            in_flight: 32,
            payload_bytes: plan.payload,
            content_type: "application/octet-stream",
            keys: n.is_multiple_of(2),
            abandon_refused: true,
            draft_timeout: Duration::from_secs(5),
            idle_timeout: Some(Duration::from_secs(10)),
        },
        env: environment(world, 31, n),
        stop: stop.clone(),
    };
    let notifier = || OutboundReaders::publisher(environment(world, 47, 0), stop.clone());
    let flooder = || {
        let flood = Flood {
            shard: shard_of(&plan.topic(plan.ephemeral), plan.shards),
            shards: plan.shards,
            bytes_per_second: FLOOD_RATE,
        };
        flood.publisher(environment(world, 53, 0), stop.clone())
    };
    let all = (0..plan.publishers)
        .map(publisher)
        .chain(plan.outbound.then(notifier))
        .chain(plan.flood.then(flooder));
    let all = try_join_all(all.map(Publisher::run));
    world.begin("publishers", async { all.await.map(drop) })
}

/// Starts the readers, the presence users, the tenants with quotas and the clients of ends and state on
/// one host, because each extra host slows every step. `frozen` is cancelled when publishing stops.
fn readers(
    world: &mut World,
    stop: &CancellationToken,
    frozen: &CancellationToken,
) -> Running<Result<()>> {
    use Transport::{Grpc, LongPoll, Poll, Sse, Tail, Ws};
    let plan = &world.plan;
    let users = users::run(plan.clone(), environment(world, 1, 0), frozen.clone());
    let options = SubscriberOptions {
        transports: vec![Ws, Grpc, Sse, LongPoll, Tail, Poll],
        heartbeat: Duration::from_secs(5),
        session_time: |rng| Some(Duration::from_millis(1_000 + rng.below(20_000))),
        reconnect_delay: |_| Duration::from_millis(100),
        true_time: true_ms,
        ..SubscriberOptions::default()
    };
    let parse = |name: &str| name.parse::<TopicName>().expect("a topic's name");
    let read = (0..plan.subscribers).map(|n| parse(&plan.topic(n % plan.topics)));
    let rooms = ROOMS.iter().cycle().take(ROOMS.len() * FOLLOWERS);
    let followed = rooms.map(|room| parse(room).members().expect("a room has members"));
    let reader = |(n, topic)| Subscriber {
        name: format!("s{n}"),
        topic,
        home: n,
        options: SubscriberOptions {
            start: if n % 4 == 3 {
                Start::AlwaysLatest
            } else {
                Start::Earliest
            },
            ..options.rotated(n + 1)
        },
        env: environment(world, 37, n),
        stop: stop.clone(),
    };
    let readers = read.chain(followed).enumerate().map(reader);
    let pattern_reader = |n: usize| PatternReader {
        name: format!("w{n}"),
        pattern: ["kept.*", "kept.>"][n % 2].parse().expect("a pattern"),
        home: n,
        options: SubscriberOptions {
            session_time: |rng| Some(Duration::from_millis(500 + rng.below(10_000))),
            // The longer absences outlast the write buffers and the retention of a trimmed topic.
            reconnect_delay: |rng| Duration::from_secs([0, 0, 2, 10][rng.below(4) as usize]),
            ..options.rotated(n + (plan.seed % 6) as usize)
        },
        env: environment(world, 41, n),
        stop: stop.clone(),
    };
    // These tenants stop last, so that they have time to exceed their quotas after the last fault.
    let limited = || tenants::limited(environment(world, 59, 0), stop.clone()).run();
    let actions = || (plan.actions).run(environment(world, 61, 0), frozen.clone());
    let all = try_join4(
        try_join_all((!plan.actions.is_empty()).then(actions)),
        try_join_all(plan.quotas.then(limited)),
        try_join_all(readers.map(Subscriber::run)),
        try_join_all((0..plan.pattern_readers).map(|n| pattern_reader(n).run())),
    );
    // The users stay for as long as any reader runs.
    let both = async {
        tokio::select! { biased;
            ended = all => ended.map(drop),
            () = users => Ok(()),
        }
    };
    world.begin("readers", both)
}
