//! Runs one plan: starts a cluster, applies load and faults, heals it, reads everything and checks
//! the result.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_checker::{Judge, Line, Report, Run};
use fanfare_client::Transport;
use fanfare_core::name::TopicName;
use fanfare_core::rule::{Class, RuleLayer};
use fanfare_host::SeededRng;
use futures_util::future::join_all;
use tokio::sync::watch;

use crate::finals;
use crate::people::{Crowd, ROOMS};
use crate::plan::Plan;
use crate::publisher::Publisher;
use crate::reader::Reader;
use crate::unrest;
use crate::world::{Running, World, endpoint};

/// The maximum time to recover after the last fault (C26).
const HEAL: Duration = Duration::from_secs(15);
/// The maximum time for clients to finish and for replicas to converge.
const SETTLE: Duration = Duration::from_secs(60);
/// The simulated network never retransmits, so a node reaches another only after its pings have
/// timed out (7 s) and it has tried to reconnect (1.5 s).
const RELINK_MS: u64 = 8_500;
/// The number of subscribers to each room's member list.
const FOLLOWERS: usize = 2;

/// The result of a run.
pub struct Outcome {
    pub report: Report,
    /// The simulated duration.
    pub lasted: Duration,
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:.1} simulated seconds\n{}",
            self.lasted.as_secs_f64(),
            self.report
        )
    }
}

/// The clients of a world, which run until they are stopped.
pub struct Load {
    over: watch::Sender<bool>,
    publishing: watch::Sender<bool>,
    publishers: Running<()>,
    readers: Running<()>,
}

/// Runs a plan. An error is a failure too: a panic, a node that exited, or a timeout.
pub fn run(plan: Plan) -> Result<Outcome> {
    let mut world = World::new(plan);
    world.start().context("the cluster does not begin")?;
    let load = Load::begin(&mut world)?;
    world.pass(Duration::from_secs(2))?;
    unrest::unrest(&mut world)?;
    let calm = world.plan.calm;
    world.pass(calm)?;
    // A list that is settling until the end reports no departure, and every run must check at least
    // one.
    let end = world.now() + SETTLE;
    while world.plan.people > 0 && !world.book.saw_a_departure() && world.now() < end {
        world.pass(Duration::from_secs(1))?;
    }
    load.judge(world)
}

impl Load {
    /// Sets the topic rules and starts the plan's clients.
    pub fn begin(world: &mut World) -> Result<Self> {
        if world.plan.ephemeral > 0 {
            let layer = RuleLayer {
                class: Some(Class::Ephemeral),
                ..RuleLayer::default()
            };
            let pattern = "brief.>".parse().expect("a pattern");
            world.administer(0, async move |admin| admin.put_rule(&pattern, &layer).await)?;
            // Wait until every shard has the rule.
            world.pass(Duration::from_secs(1))?;
        }
        let (over, publishing) = (watch::Sender::new(false), watch::Sender::new(false));
        let publishers = publishers(world, &publishing);
        let readers = readers(world, &over, &publishing);
        Ok(Self {
            over,
            publishing,
            publishers,
            readers,
        })
    }

    /// Stops the load, waits until everything is answered and read, and checks the observations.
    pub fn judge(self, mut world: World) -> Result<Outcome> {
        self.publishing.send_replace(true);
        world.finish("an outcome for each draft", &self.publishers, SETTLE)?;
        world.pass(world.plan.vigil)?;
        self.over.send_replace(true);
        world.finish("readers at the head", &self.readers, SETTLE)?;
        let replicas = dump(&mut world)?;
        ensure!(world.safety.states() > 0, "nobody looked into the nodes");
        let run = Run {
            heal_ms: u64::try_from(HEAL.as_millis())?,
            // Four hops: from a client to its node and on to the leader, each behind data already
            // in flight.
            lag_ms: 100 + 4 * u64::try_from(world.latency().as_millis())?,
            relink_ms: RELINK_MS,
            ..Run::with_replicas(replicas)
        };
        let lines: Vec<Line> = world.book.take();
        let mut judge = Judge::of(run);
        lines.iter().for_each(|line| judge.see(line));
        let report = judge.finish();
        if report.is_clean() && world.plan.people > 0 {
            let lacks = report.presence.lacks().unwrap_or_default();
            ensure!(lacks.is_empty(), "no {lacks} were judged\n{report}");
        }
        Ok(Outcome {
            report,
            lasted: world.now(),
        })
    }
}

/// Records the state of all nodes once they have converged. Returns the number of replicas per
/// shard.
fn dump(world: &mut World) -> Result<usize> {
    // The first nodes may have been removed.
    let member = world.places.last().expect("a node");
    let (book, from) = (Arc::clone(&world.book), endpoint(member));
    let dumped = async move {
        let mut tries = 0;
        loop {
            tries += 1;
            match finals::dumps(&from, &book).await {
                Ok((dumps, replicas)) => {
                    for (node, dump) in dumps {
                        finals::note(&book, &node, dump);
                    }
                    return Ok(replicas);
                }
                Err(why) if tries == 100 => return Err(why),
                Err(_) => tokio::time::sleep(Duration::from_millis(200)).await,
            }
        }
    };
    let within = SETTLE + Duration::from_secs(60);
    let replicas = world.ask("what the nodes hold", within, dumped)?;
    replicas.context("replicas are not equally far")
}

fn topic(world: &World, n: usize) -> TopicName {
    world.plan.topic(n).parse().expect("a topic's name")
}

fn publishers(world: &mut World, over: &watch::Sender<bool>) -> Running<()> {
    let plan = world.plan.clone();
    let mut endpoints: Vec<String> = world.places.iter().map(endpoint).collect();
    let mut all = Vec::new();
    for n in 0..plan.publishers {
        endpoints.rotate_left(1);
        let publisher = Publisher {
            name: format!("p{n}"),
            topics: (0..plan.topics).map(|n| topic(world, n)).collect(),
            endpoints: endpoints.clone(),
            pace: plan.pace,
            payload: plan.payload,
            keys: n % 2 == 0,
            chance: SeededRng::new(plan.seed.wrapping_mul(31).wrapping_add(n as u64)),
            book: Arc::clone(&world.book),
            over: over.subscribe(),
        };
        all.push(publisher.run());
    }
    world.begin("publishers", async { drop(join_all(all).await) })
}

/// Starts the readers and the presence users on one host, because each extra host slows every step.
fn readers(
    world: &mut World,
    over: &watch::Sender<bool>,
    still: &watch::Sender<bool>,
) -> Running<()> {
    use Transport::{Grpc, LongPoll, Poll, Sse, Tail, Ws};
    let plan = world.plan.clone();
    let mut nodes: Vec<String> = world
        .places
        .iter()
        .map(|place| place.name.clone())
        .collect();
    let mut transports = vec![Ws, Grpc, Sse, LongPoll, Tail, Poll];
    let mut all = Vec::new();
    let crowd = Crowd {
        plan: plan.clone(),
        nodes: nodes.clone(),
        book: Arc::clone(&world.book),
        still: still.subscribe(),
    };
    let read = (0..plan.subscribers).map(|n| topic(world, n % plan.topics));
    let rooms = ROOMS.iter().cycle().take(ROOMS.len() * FOLLOWERS);
    let followed = rooms.map(|room| {
        let room: TopicName = room.parse().expect("a topic's name");
        room.members().expect("a room has members")
    });
    for (n, topic) in read.chain(followed).enumerate() {
        nodes.rotate_left(1);
        transports.rotate_left(1);
        let reader = Reader {
            name: format!("s{n}"),
            topic,
            nodes: nodes.clone(),
            transports: transports.clone(),
            latest: n % 4 == 3,
            seed: plan.seed.wrapping_mul(37).wrapping_add(n as u64),
            book: Arc::clone(&world.book),
            over: over.subscribe(),
        };
        all.push(reader.run());
    }
    // The users stay for as long as any reader runs.
    let both = async {
        tokio::select! { biased;
            _ = join_all(all) => {}
            () = crowd.run() => {}
        }
    };
    world.begin("readers", both)
}
