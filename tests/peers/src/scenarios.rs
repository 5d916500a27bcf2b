//! The benchmark scenarios. Each returns its measurements by name.

use std::io;
use std::net::SocketAddrV4;
use std::time::{Duration, Instant};

use crate::drivers::{Publisher, Subscriber};
use crate::engine::{Engine, STALL};
use crate::machine::{machine_s, own_cpu_s, usage, yardstick};
use crate::publishing::{Pace, Publishing};

/// The parameters of a run.
pub struct Run {
    pub subscribe: (Subscriber, SocketAddrV4),
    pub publish: (Publisher, SocketAddrV4),
    /// The server's processes, whose trees are accounted.
    pub pids: Vec<u32>,
    /// The process that a failover kills.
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
    pub pace: Pace,
}

pub type Measured = io::Result<Vec<(String, f64)>>;
pub type Scenario = fn(&Run) -> Measured;

const SETTLE: Duration = Duration::from_secs(1);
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
            ("yardstick_us".into(), (self.yardstick + after) / 2.0),
            (
                "other_share".into(),
                (busy - server - own).max(0.0) / all.max(0.01),
            ),
        ])
    }
}

/// Connects the subscribers after the publishers, spread over the topics.
fn subscribe(engine: &mut Engine, run: &Run, topics: &[String]) -> io::Result<()> {
    let (subscriber, to) = run.subscribe;
    engine.open_all(run.pubs, run.subs, to, |at| {
        subscriber(&topics[at % topics.len()], None)
    })?;
    engine.settle(SETTLE)
}

/// Connects all clients and publishes to every topic, so that no measurement includes the creation
/// of a topic.
pub fn warm_up(run: &Run) -> io::Result<(Engine, Publishing)> {
    let mut engine = Engine::new()?;
    let mut publishing = Publishing::open(&mut engine, run)?;
    subscribe(&mut engine, run, &publishing.topics)?;
    let pace = match run.pace {
        // At a low rate, reaching every topic would take longer than the measurement.
        Pace::Rate(_) if run.topics > 1 => Pace::Window(64),
        pace => pace,
    };
    publishing.run(&mut engine, run.topics.max(20) as u64, pace)?;
    engine.settle(SETTLE / 4)?;
    engine.meter.latency.reset();
    Ok((engine, publishing))
}

/// Messages to subscribers of one topic or of many; long polls too.
pub fn fanout(run: &Run) -> Measured {
    let (mut engine, mut publishing) = warm_up(run)?;
    let before = engine.meter.delivered;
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
    Ok(measured)
}

/// Measures the server's resident memory per idle subscriber.
pub fn idle(run: &Run) -> Measured {
    let mut engine = Engine::new()?;
    let publishing = Publishing::open(&mut engine, run)?;
    let before = usage(&run.pids).kib;
    subscribe(&mut engine, run, &publishing.topics)?;
    engine.settle(SETTLE)?;
    Ok(vec![(
        "kib".into(),
        (usage(&run.pids).kib - before) / run.subs as f64,
    )])
}

/// Measures the server's CPU time to accept a connection and subscribe it.
pub fn accept(run: &Run) -> Measured {
    let mut engine = Engine::new()?;
    let publishing = Publishing::open(&mut engine, run)?;
    let mark = Mark::now(run)?;
    // This also waits a moment, so work that the server does after its response is included.
    subscribe(&mut engine, run, &publishing.topics)?;
    mark.report(run, run.subs as u64)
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
    let ((subscriber, to), topics) = (run.subscribe, &publishing.topics);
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
