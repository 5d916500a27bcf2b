//! Kills a process under load, and counts the acknowledged messages that users miss.
//!
//! Each topic has a worker that waits for its acks, so the stamps give the topic's order. A message
//! without an ack is not repeated, and nobody is owed it.

use std::collections::HashMap;
use std::io;
use std::time::{Duration, Instant};

use crate::crowd::Crowd;
use crate::engine::Engine;
use crate::meter::now_ns;
use crate::publishing::{Pace, Publishing};
use crate::scenarios::{Measured, Run, warm_up};
use crate::user::{Fate, Feed};

/// How long the load runs before the kill. One user of each topic is offline from its start.
const LEAD_IN: Duration = Duration::from_secs(1);
/// This allows for the longest backoff, and for Centrifugo's periodic check of positions.
const LIMIT: Duration = Duration::from_secs(80);
/// A tenth of the usual interval between a worker's messages, so that reconnecting adds little to the pause.
const RECONNECT_NS: u64 = 20_000_000;

#[derive(Default)]
struct Worker {
    due: u64,
    failures: usize,
    next_connect: u64,
    /// The number of the message that has no response yet.
    pending: Option<u32>,
    acked: Vec<u32>,
}

struct Load<'a> {
    run: &'a Run,
    engine: Engine,
    publishing: Publishing,
    crowd: Crowd,
    /// A worker has the same index as its topic and its connection.
    workers: Vec<Worker>,
    /// The nanoseconds between the messages of a worker.
    interval: u64,
    unacked: u32,
}

impl Load<'_> {
    fn work(&mut self, at: usize, now: u64) -> io::Result<()> {
        let (worker, status) = (&mut self.workers[at], &self.engine.conns[at].status);
        if status.unacked == 0 {
            worker.acked.extend(worker.pending.take());
        } else if status.failure.is_some() {
            self.unacked += u32::from(worker.pending.take().is_some());
        }
        if status.failure.is_some() && now >= worker.next_connect {
            worker.failures += 1;
            worker.next_connect = now + RECONNECT_NS;
            let (publisher, nodes) = &self.run.publish;
            self.engine
                .connect(at, nodes[(at + worker.failures) % nodes.len()], publisher())?;
        } else if now >= worker.due
            && status.failure.is_none()
            && status.ready
            && worker.pending.is_none()
        {
            // A late worker sends one message at once, and skips the other turns that it has missed.
            worker.due += ((now - worker.due) / self.interval + 1) * self.interval;
            worker.pending = Some(self.publishing.send(&mut self.engine.conns[at], at, now));
            self.engine.flush(at);
        }
        Ok(())
    }

    fn run_until(&mut self, what: &str, is_done: impl Fn(&Self) -> bool) -> io::Result<()> {
        let began = Instant::now();
        while !is_done(self) {
            if began.elapsed() > LIMIT {
                return Err(self
                    .engine
                    .gave_up(&format!("timed out waiting for {what}")));
            }
            self.engine.settle(Duration::from_millis(1))?;
            self.crowd.reconnect(&mut self.engine)?;
            let now = now_ns();
            (0..self.workers.len()).try_for_each(|at| self.work(at, now))?;
        }
        Ok(())
    }

    /// Tests each user's feed, together with the index of its topic.
    fn all_feeds(&self, test: impl Fn(&Feed, usize) -> bool) -> bool {
        let mut users = self.crowd.users.iter().enumerate();
        users.all(|(at, user)| test(&user.borrow().feeds[0], at % self.run.topics))
    }

    fn outcomes(&self) -> Vec<(String, f64)> {
        let (offline, online) = self.crowd.users.split_at(self.run.topics);
        let mut counts = vec![
            ("unacked".into(), self.unacked),
            ("reconnects".into(), self.crowd.reconnects()),
        ];
        let (mut misplaced, mut orders) = (0, HashMap::new());
        for (group, users) in [("offline", offline), ("online", online)] {
            let (mut owed, mut noticed, mut silent) = (0, 0, 0);
            for (user, worker) in users.iter().zip(self.workers.iter().cycle()) {
                let feed = &user.borrow().feeds[0];
                misplaced += feed.repeated + feed.disordered;
                let missed_before = noticed + silent;
                for fate in worker.acked.iter().map(|&number| feed.fate(number)) {
                    owed += 1;
                    noticed += u32::from(fate == Fate::Noticed);
                    silent += u32::from(fate == Fate::Missing);
                }
                // A server could swap two messages and keep its offsets consecutive.
                if noticed + silent == missed_before {
                    let order = orders.entry((feed.topic.clone(), feed.received));
                    misplaced += u32::from(*order.or_insert(feed.order) != feed.order);
                }
            }
            let named = [("owed", owed), ("noticed", noticed), ("silent", silent)];
            counts.extend(named.map(|(name, count)| (format!("{group}_{name}"), count)));
        }
        counts.push(("misplaced".into(), misplaced));
        counts
            .into_iter()
            .map(|(name, count)| (name, count.into()))
            .collect()
    }
}

pub fn losses(run: &Run) -> Measured {
    let (mut engine, publishing, crowd) = warm_up(run)?;
    let (Pace::Rate(rate), Some(crowd), true) = (run.pace, crowd, run.pubs == run.topics) else {
        return Err(io::Error::other(
            "this scenario needs --users, --rate, and as many --pubs as --topics",
        ));
    };
    engine.tolerates_failures = true;
    (0..run.topics).for_each(|at| crowd.disconnect(&mut engine, at));
    let (began, spacing) = (Instant::now(), (1e9 / rate) as u64);
    let worker = |at| Worker {
        due: now_ns() + at * spacing,
        ..Worker::default()
    };
    let mut load = Load {
        run,
        engine,
        publishing,
        crowd,
        workers: (0..run.topics as u64).map(worker).collect(),
        interval: spacing * run.topics as u64,
        unacked: 0,
    };
    load.run_until("the lead-in", |_| began.elapsed() >= LEAD_IN)?;
    run.kill_victim()?;

    let (killed, next) = (Instant::now(), load.publishing.numbers.clone());
    load.run_until("new acks in all topics", |load| {
        load.workers
            .iter()
            .zip(&next)
            .all(|(worker, next)| worker.acked.last() >= Some(next))
    })?;
    let pause = ("pause_s".into(), killed.elapsed().as_secs_f64());
    (0..run.topics).try_for_each(|at| load.crowd.connect(&mut load.engine, at))?;
    // A message counts as missed silently only if a later one has arrived.
    let next = load.publishing.numbers.clone();
    load.run_until("new messages at all users", |load| {
        load.all_feeds(|feed, topic| feed.has_reached(next[topic]))
    })?;
    load.workers
        .iter_mut()
        .for_each(|worker| worker.due = u64::MAX);
    load.run_until("the last messages", |load| {
        load.all_feeds(|feed, topic| {
            let worker = &load.workers[topic];
            let is_settled = |&last| feed.has_reached(last) || feed.fate(last) == Fate::Noticed;
            worker.pending.is_none() && worker.acked.last().is_none_or(is_settled)
        })
    })?;
    Ok([load.outcomes(), vec![pause]].concat())
}
