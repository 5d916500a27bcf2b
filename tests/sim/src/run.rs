//! A whole run of one plan: a cluster begins, is loaded, suffers, heals, is read to its end and judged.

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

/// Most time in which all is well again after the last fault (C26).
const HEAL: Duration = Duration::from_secs(15);
/// Most time that clients may take to end, and replicas to be equally far.
const SETTLE: Duration = Duration::from_secs(60);
/// What is lost here is never sent again, so a node reaches another only when its pings have given the
/// connection up (7 s), and it has tried to make a new one (1.5 s).
const RELINK_MS: u64 = 8_500;
/// Readers of each room's members.
const FOLLOWERS: usize = 2;

/// What a run came to.
pub struct Outcome {
    pub report: Report,
    /// Simulated.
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

/// Clients of a world, until they are told that it is over.
pub struct Load {
    over: watch::Sender<bool>,
    publishing: watch::Sender<bool>,
    publishers: Running<()>,
    readers: Running<()>,
}

/// Runs what a plan says. An error is a failure too: a panic, a node that ended, no end in time.
pub fn run(plan: Plan) -> Result<Outcome> {
    let mut world = World::new(plan);
    world.start().context("the cluster does not begin")?;
    let load = Load::begin(&mut world)?;
    world.pass(Duration::from_secs(2))?;
    unrest::unrest(&mut world)?;
    let calm = world.plan.calm;
    world.pass(calm)?;
    // A list that settles until the end reports no departure, and a run must judge that, too.
    let end = world.now() + SETTLE;
    while world.plan.people > 0 && !world.book.saw_a_departure() && world.now() < end {
        world.pass(Duration::from_secs(1))?;
    }
    load.judge(world)
}

impl Load {
    /// Sets the rules of the topics, and starts the plan's clients.
    pub fn begin(world: &mut World) -> Result<Self> {
        if world.plan.ephemeral > 0 {
            let layer = RuleLayer {
                class: Some(Class::Ephemeral),
                ..RuleLayer::default()
            };
            let pattern = "brief.>".parse().expect("a pattern");
            world.administer(0, async move |admin| admin.put_rule(&pattern, &layer).await)?;
            // Until every shard has it.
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

    /// Ends the load, waits until everything is answered and read, and judges what was seen.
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
            // From a client to its node and on to the leader, each time behind what is on its way.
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

/// Notes what all nodes hold, once they are equally far. How many replicas a shard has.
fn dump(world: &mut World) -> Result<usize> {
    // The first ones may have been removed.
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

/// With the people: each host more would make every step longer.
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
    // People stay for as long as anybody looks.
    let both = async {
        tokio::select! { biased;
            _ = join_all(all) => {}
            () = crowd.run() => {}
        }
    };
    world.begin("readers", both)
}
