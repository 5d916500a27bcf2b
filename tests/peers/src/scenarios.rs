//! The benchmark scenarios. Each returns its measurements by name.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddrV4;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use crate::counters::Counters;
use crate::crowd::Crowd;
use crate::drivers::{Client, Publisher, Subscriber};
use crate::engine::{Engine, STALL};
use crate::machine::{machine_s, own_cpu_s, usage, yardstick};
use crate::publishing::{Pace, Publishing};
use crate::user::{Feed, User};

/// Who subscribes.
#[derive(Clone, Copy)]
pub enum Audience {
    /// Their deliveries are only counted.
    Anonymous(Subscriber),
    /// They have tokens, and each delivery is checked.
    Users(Client),
}

/// The parameters of a run.
pub struct Run {
    pub subscribe: (Audience, Vec<SocketAddrV4>),
    pub publish: (Publisher, Vec<SocketAddrV4>),
    /// The server's processes, whose trees are accounted.
    pub pids: Vec<u32>,
    /// The ops ports of fanfare's nodes, if their counters are wanted.
    pub ops: Vec<u16>,
    /// The process that the scenario kills.
    pub kill: Option<u32>,
    /// The CPUs of the server and of this process.
    pub cpus: (usize, usize),
    pub subs: usize,
    pub topics: usize,
    pub pubs: usize,
    pub msgs: u64,
    /// The bytes of a message.
    pub size: usize,
    /// How long to publish. If set, it replaces `msgs`.
    pub duration: Option<Duration>,
    /// How long the server has to finish its work for new subscribers.
    pub settle: Duration,
    pub pace: Pace,
}

impl Run {
    pub fn client(&self) -> io::Result<Client> {
        match self.subscribe.0 {
            Audience::Users(client) => Ok(client),
            Audience::Anonymous(_) => Err(io::Error::other("this scenario needs --users")),
        }
    }

    pub fn kill_victim(&self) -> io::Result<()> {
        let victim = self
            .kill
            .and_then(|pid| Pid::from_raw(pid.try_into().ok()?));
        let victim = victim.ok_or(io::Error::other("this scenario needs --kill"))?;
        Ok(kill_process(victim, Signal::KILL)?)
    }
}

pub type Measured = io::Result<Vec<(String, f64)>>;
pub type Scenario = fn(&Run) -> Measured;

pub const SETTLE: Duration = Duration::from_secs(1);
/// How long clients poll.
const POLLING: Duration = Duration::from_secs(4);

/// CPU times at one moment.
pub struct Mark {
    yardstick: f64,
    server: f64,
    own: f64,
    machine: (f64, f64),
}

impl Mark {
    pub fn now(run: &Run) -> io::Result<Self> {
        let yardstick = yardstick(run.cpus.0, run.cpus.1)?;
        Ok(Self {
            yardstick,
            server: usage(&run.pids).cpu_s,
            own: own_cpu_s(),
            machine: machine_s(),
        })
    }

    /// Reports the cost of `count` deliveries or responses since this mark.
    pub fn report(&self, run: &Run, count: u64) -> Measured {
        let (server, own) = (usage(&run.pids).cpu_s - self.server, own_cpu_s() - self.own);
        let machine = machine_s();
        let (busy, all) = (machine.0 - self.machine.0, machine.1 - self.machine.1);
        let after = yardstick(run.cpus.0, run.cpus.1)?;
        Ok(vec![
            ("cpu_us".into(), server / count as f64 * 1e6),
            ("client_us".into(), own / count as f64 * 1e6),
            ("yardstick_us".into(), (self.yardstick + after) / 2.0),
            (
                "other_share".into(),
                (busy - server - own).max(0.0) / all.max(0.01),
            ),
        ])
    }
}

/// Connects the subscribers after the publishers, spread over the topics.
fn subscribe(engine: &mut Engine, run: &Run, topics: &[String]) -> io::Result<Option<Crowd>> {
    let (nodes, topic) = (&run.subscribe.1, |at: usize| &topics[at % topics.len()]);
    let crowd = match run.subscribe.0 {
        Audience::Anonymous(subscriber) => {
            engine.open_all(run.pubs, run.subs, nodes, |at| subscriber(topic(at), None))?;
            None
        }
        Audience::Users(client) => {
            let users = (0..run.subs).map(|at| User::new(at, vec![Feed::new(topic(at))]));
            let crowd = Crowd::new(engine, client, nodes, users);
            crowd.open(engine)?;
            Some(crowd)
        }
    };
    engine.settle(run.settle)?;
    Ok(crowd)
}

/// Checks that the users, if there are any, have everything that was published, and one more message.
fn verify(mut engine: Engine, mut publishing: Publishing, crowd: Option<Crowd>) -> io::Result<()> {
    let Some(crowd) = crowd else {
        return Ok(());
    };
    publishing.run(&mut engine, 1, Pace::Window(1))?;
    let counts: HashMap<_, _> = publishing
        .topics
        .into_iter()
        .zip(publishing.numbers)
        .collect();
    crowd.verify(|topic| counts[topic])
}

/// Connects all clients and publishes to every topic, so that no measurement includes the creation
/// of a topic.
pub fn warm_up(run: &Run) -> io::Result<(Engine, Publishing, Option<Crowd>)> {
    let mut engine = Engine::new()?;
    let mut publishing = Publishing::open(&mut engine, run)?;
    let crowd = subscribe(&mut engine, run, &publishing.topics)?;
    let pace = match run.pace {
        // At a low rate, reaching every topic would take longer than the measurement.
        Pace::Rate(_) if run.topics > 1 => Pace::Window(64),
        pace => pace,
    };
    publishing.run(&mut engine, run.topics.max(20) as u64, pace)?;
    engine.settle(run.settle / 4)?;
    engine.meter.latency.reset();
    Ok((engine, publishing, crowd))
}

/// Messages to subscribers of one topic or of many; long polls too.
pub fn fanout(run: &Run) -> Measured {
    let (mut engine, mut publishing, crowd) = warm_up(run)?;
    let before = engine.meter.delivered;
    let counters = Counters::read(&run.ops)?;
    let mark = Mark::now(run)?;
    let began = Instant::now();
    match run.duration {
        Some(limit) => publishing.run_until(&mut engine, u64::MAX, limit, run.pace)?,
        None => publishing.run(&mut engine, run.msgs, run.pace)?,
    }
    let (secs, delivered) = (
        began.elapsed().as_secs_f64(),
        engine.meter.delivered - before,
    );
    let mut measured = mark.report(run, delivered)?;
    measured.push(("per_s".into(), delivered as f64 / secs));
    let quantile_us = |share| engine.meter.latency.value_at_quantile(share) as f64 / 1e3;
    measured.push(("p50_us".into(), quantile_us(0.5)));
    measured.push(("p99_us".into(), quantile_us(0.99)));
    measured.extend(Counters::read(&run.ops)?.since(&counters));
    verify(engine, publishing, crowd)?;
    Ok(measured)
}

/// Measures the server's resident memory per idle subscriber.
pub fn idle(run: &Run) -> Measured {
    let mut engine = Engine::new()?;
    let publishing = Publishing::open(&mut engine, run)?;
    let before = usage(&run.pids).kib;
    let crowd = subscribe(&mut engine, run, &publishing.topics)?;
    engine.settle(run.duration.unwrap_or(run.settle))?;
    let after = usage(&run.pids).kib;
    verify(engine, publishing, crowd)?;
    Ok(vec![
        ("kib".into(), (after - before) / run.subs as f64),
        ("total_mib".into(), after / 1024.0),
    ])
}

/// Measures the server's CPU time to accept a connection and subscribe it.
pub fn accept(run: &Run) -> Measured {
    let mut engine = Engine::new()?;
    let publishing = Publishing::open(&mut engine, run)?;
    let mark = Mark::now(run)?;
    // This also waits a moment, so work that the server does after its response is included.
    let crowd = subscribe(&mut engine, run, &publishing.topics)?;
    let measured = mark.report(run, run.subs as u64)?;
    verify(engine, publishing, crowd)?;
    Ok(measured)
}

/// Measures empty polls, with each client polling again immediately.
pub fn poll(run: &Run) -> Measured {
    let mut engine = Engine::new()?;
    let mut publishing = Publishing::open(&mut engine, run)?;
    // A channel must exist to be polled; each client sees these messages before it is up to date.
    publishing.run(&mut engine, 2, Pace::Acks)?;
    subscribe(&mut engine, run, &publishing.topics)?;
    let mark = Mark::now(run)?;
    let before = engine.meter.empty;
    engine.settle(POLLING)?;
    match engine.meter.empty - before {
        0 => Err(io::Error::other("no poll got a response")),
        responses => mark.report(run, responses),
    }
}

/// Disconnects all subscribers, publishes, and measures how long they take to resume and catch up.
pub fn resume(run: &Run) -> Measured {
    let (Audience::Anonymous(subscriber), to) = &run.subscribe else {
        return Err(io::Error::other("this scenario needs --subscribe"));
    };
    let mut engine = Engine::new()?;
    let mut publishing = Publishing::open(&mut engine, run)?;
    subscribe(&mut engine, run, &publishing.topics)?;
    publishing.run(&mut engine, 20, run.pace)?;
    let subscribers = run.pubs..run.pubs + run.subs;
    let positions: Vec<_> = engine.conns[subscribers.clone()]
        .iter()
        .map(|conn| conn.session.position())
        .collect();
    subscribers.clone().for_each(|conn| engine.close(conn));
    engine.settle(SETTLE)?;
    publishing.run(&mut engine, run.msgs, Pace::Acks)?;

    let mark = Mark::now(run)?;
    let (began, before) = (Instant::now(), engine.meter.delivered);
    let topics = &publishing.topics;
    engine.open_all(run.pubs, run.subs, to, |at| {
        subscriber(&topics[at % topics.len()], positions[at].as_deref())
    })?;
    let expected = run.msgs * run.subs as u64;
    let (mut last, mut moved) = (0, Instant::now());
    loop {
        let delivered = engine.meter.delivered - before;
        if delivered >= expected {
            break;
        }
        if delivered > last {
            (last, moved) = (delivered, Instant::now());
        }
        if moved.elapsed() > STALL {
            return Err(io::Error::other(format!(
                "{delivered} of {expected} missed messages arrived"
            )));
        }
        engine.turn(Duration::from_millis(20))?;
    }
    let secs = began.elapsed().as_secs_f64();
    let missing: u64 = engine
        .conns
        .iter()
        .map(|conn| conn.status.tally.missing)
        .sum();
    if missing > 0 {
        return Err(io::Error::other(format!(
            "{missing} missed messages never arrived"
        )));
    }
    let mut measured = mark.report(run, expected)?;
    measured.push(("secs".into(), secs));
    Ok(measured)
}
