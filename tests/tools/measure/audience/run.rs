//! The steps of a run, and their figures.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_client::{Draft, Machine, PublishOptions, Publisher};
use fanfare_tests::load::print_progress;
use fanfare_tests::wait;

use super::clients::CLOSE;
use super::fleet::Fleet;
use super::memory::{self, Guard};
use super::tally::{Tally, now};
use super::{AudiencePlan, KILLED_EDGES, MESSAGES, TOPIC};
use crate::testbed::{TIMEOUT, endpoints, mib};

/// The clients that are added to one edge node at a time. A node with little CPU time would refuse
/// much of a larger batch.
const BATCH: u32 = 100;
/// The clients that may be connecting for the first time. They fit in the memory guard's margin.
const OPENING: u32 = 8_000;
/// If no client joins for this long, the system has reached a limit. It allows for a retry after a
/// timeout.
const STALL: Duration = Duration::from_secs(180);
/// How long the clients listen for repeats after the last message.
const AFTERMATH: Duration = Duration::from_secs(2);
/// Shorter than the interval at which the clients report, so that the next batch or round follows
/// a report soon. A poll only adds up counters in memory.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
const PAYLOAD: usize = 128;

/// Each round waits until all clients have its messages. A round with a kill has two: one that is
/// being delivered at that moment, and one that is published right afterwards.
#[derive(Clone, Copy)]
enum Round {
    Quiet,
    KillEdges(usize),
    KillLeader,
}

const ROUNDS: [Round; 7] = [
    Round::Quiet,
    Round::Quiet,
    Round::KillEdges(1),
    Round::KillLeader,
    Round::KillEdges(KILLED_EDGES - 1),
    Round::Quiet,
    Round::Quiet,
];

struct Run<'a> {
    plan: &'a AudiencePlan,
    fleet: Fleet,
    publisher: Publisher,
    /// The number of the latest message.
    message: usize,
    began: Duration,
    shown_at: Duration,
    report: Vec<String>,
}

/// Starts the processes, takes all steps, and returns the report.
pub(super) async fn run(
    plan: &AudiencePlan,
    edges: usize,
    dir: &Path,
    guard: &Guard,
) -> Result<String> {
    print_progress(format!("starting {edges} edge nodes in {}", dir.display()));
    let fleet = Fleet::start(dir, edges).await?;
    let storage = endpoints(&fleet.storage);
    let publisher = Publisher::start(Machine::real(), storage, PublishOptions::default());
    publisher.insist(true);
    let mut run = Run {
        plan,
        fleet,
        publisher,
        message: 0,
        began: now(),
        shown_at: now(),
        report: Vec::new(),
    };
    // Message 0 creates the topic, before any client subscribes.
    run.publish(0).await?;
    let empty = run.memory()?;
    run.connect(guard).await?;
    run.note_memory("when connected", empty)?;
    if plan.idle_seconds > 0 {
        let cpu = run.cpu()?;
        run.listen(seconds(plan.idle_seconds)).await?;
        run.note(format!(
            "idle for {} s; {}",
            plan.idle_seconds,
            cpu_since(cpu)?
        ));
    }
    for round in ROUNDS {
        run.play(round).await?;
    }
    run.listen(AFTERMATH).await?;
    run.note_memory("at the end", empty)?;
    run.conclude().await?;
    Ok(run.report.join("\n"))
}

impl Run<'_> {
    async fn connect(&mut self, guard: &Guard) -> Result<()> {
        let (began, cpu) = (now(), self.cpu()?);
        let (asked, limit) = self.add_clients(guard).await?;
        for clients in &self.fleet.clients {
            clients.send(CLOSE)?;
        }
        let is_settled = |tally: &Tally| tally.joined + tally.left_out == asked;
        let joined = self.until("the last handshakes", is_settled).await?.joined;
        let limit = limit.filter(|_| joined < self.plan.connections);
        let limit = limit.map_or_else(String::new, |limit| format!(", limited by {limit}"));
        ensure!(joined > 0, "no client has connected{limit}");
        self.note(format!(
            "{joined} of {} connections to {} edge nodes in {:.1?}{limit}; {}",
            self.plan.connections,
            self.fleet.clients.len(),
            now() - began,
            cpu_since(cpu)?
        ));
        Ok(())
    }

    /// Adds clients to the edge nodes in turn. Returns their number, and what has limited it.
    async fn add_clients(&mut self, guard: &Guard) -> Result<(u32, Option<String>)> {
        let (wanted, edges) = (self.plan.connections, self.fleet.clients.len() as u32);
        // Equal batches leave all nodes with the same number of clients.
        let batches = wanted.div_ceil(edges * BATCH) * edges;
        let opening = OPENING.min(2 * BATCH * edges);
        let deadline = now() + seconds(self.plan.connect_seconds);
        let (mut batch, mut asked) = (0, 0);
        let (mut joined, mut joined_at) = (0, now());
        loop {
            let tally = self.poll().await?;
            if tally.joined > joined {
                (joined, joined_at) = (tally.joined, now());
            }
            let limit = if now() > deadline {
                Some("time (--connect-seconds)".to_owned())
            } else if now() > joined_at + STALL {
                Some(format!("attempts that fail ({:?})", tally.endings))
            } else {
                guard.limit(asked)?
            };
            if joined == wanted || limit.is_some() {
                return Ok((asked, limit));
            }
            // Clients that have to reconnect count too, so that a struggling cluster gets no more.
            while batch < batches && asked + BATCH <= tally.connected + opening {
                let count = (wanted - asked).div_ceil(batches - batch);
                self.fleet.clients[(batch % edges) as usize].send(count)?;
                (batch, asked) = (batch + 1, asked + count);
            }
        }
    }

    async fn play(&mut self, round: Round) -> Result<()> {
        let (cpu, began) = (self.cpu()?, now());
        self.publish(self.message + 1).await?;
        let killed = match round {
            Round::Quiet => Vec::new(),
            Round::KillEdges(count) => (0..count)
                .map(|_| self.fleet.kill_edge())
                .collect::<Result<_>>()?,
            Round::KillLeader => vec![format!("the leader {}", self.fleet.kill_leader().await?)],
        };
        let mut name = format!("message {}", self.message);
        if !killed.is_empty() {
            self.publish(self.message + 1).await?;
            name += &format!(
                ", kill of {}, message {}",
                killed.join(" and "),
                self.message
            );
        }
        let message = self.message;
        let tally = self.until(&name, |tally| tally.all_have(message)).await?;
        let took = tally.received[message - 1].1 - began;
        let cpu = cpu_since(cpu)?;
        self.note(format!("{name}: last delivery after {took:.1?}; {cpu}"));
        Ok(())
    }

    async fn publish(&mut self, message: usize) -> Result<()> {
        let payload = format!("{message:0PAYLOAD$}");
        let draft = Draft::new(TOPIC.parse()?, "text/plain".parse()?, payload);
        let mut pending = self.publisher.submit(draft).await?;
        let outcome = wait::within("a publish", TIMEOUT, pending.outcome()).await?;
        outcome.with_context(|| format!("publishing message {message}"))?;
        self.message = message;
        Ok(())
    }

    async fn conclude(&mut self) -> Result<()> {
        let probe = || self.fleet.sessions();
        let sessions = wait::until_every("metrics", TIMEOUT, PROGRESS_INTERVAL, probe).await?;
        self.note(format!(
            "the {} remaining edge nodes count {} sessions, at most {} each",
            sessions.len(),
            sessions.iter().sum::<u32>(),
            sessions.iter().max().unwrap_or(&0)
        ));
        let tally = self
            .until("the end", |tally| tally.all_have(MESSAGES))
            .await?;
        self.fleet.ensure_running()?;
        ensure!(tally.resumes > 0, "the killed nodes had no clients");
        self.note(format!(
            "all {} clients got all {MESSAGES} messages once and in order, with {} resumes\n\
             connections and attempts that ended: {:?}",
            tally.joined, tally.resumes, tally.endings
        ));
        Ok(())
    }

    async fn until(&mut self, name: &str, holds: impl Fn(&Tally) -> bool) -> Result<Tally> {
        let deadline = now() + seconds(self.plan.patience);
        loop {
            let tally = self.poll().await?;
            if holds(&tally) {
                return Ok(tally);
            }
            ensure!(
                now() < deadline,
                "--patience ran out at {name}: {}",
                self.describe(&tally)
            );
        }
    }

    async fn listen(&mut self, time: Duration) -> Result<()> {
        let end = now() + time;
        while now() < end {
            self.poll().await?;
        }
        Ok(())
    }

    /// Returns the next state of the clients, and shows it from time to time.
    async fn poll(&mut self) -> Result<Tally> {
        tokio::time::sleep(POLL_INTERVAL).await;
        let tally = self.fleet.tally()?;
        if now() > self.shown_at + PROGRESS_INTERVAL {
            self.show(&format!("{}; {}", self.describe(&tally), memory::free()?));
        }
        Ok(tally)
    }

    fn describe(&self, tally: &Tally) -> String {
        let mut text = format!("{} connected", tally.connected);
        if let Some((count, _)) = tally.received[..self.message].last() {
            text += &format!(
                ", {count} of {} have message {}",
                tally.joined, self.message
            );
        }
        if !tally.endings.is_empty() {
            text += &format!(", ended: {:?}", tally.endings);
        }
        text
    }

    fn show(&mut self, line: &str) {
        self.shown_at = now();
        print_progress(format!("{:>5} s  {line}", (now() - self.began).as_secs()));
    }

    /// Adds a line to the report. It is shown at once, so that a later failure does not lose it.
    fn note(&mut self, line: String) {
        self.show(&line);
        self.report.push(line);
    }

    /// Returns the bytes of the edge nodes, storage nodes, clients and the kernel's objects.
    fn memory(&self) -> Result<[u64; 4]> {
        let sum = |pids: Vec<u32>| pids.into_iter().map(memory::of_process).sum::<Result<_>>();
        let [edges, storage, clients] = self.fleet.pids().map(sum);
        Ok([edges?, storage?, clients?, memory::of_machine("Slab:")?])
    }

    fn note_memory(&mut self, when: &str, empty: [u64; 4]) -> Result<()> {
        let (used, joined) = (self.memory()?, self.fleet.tally()?.joined);
        let (alive, started) = (self.fleet.pids()[0].len(), self.fleet.clients.len());
        let part = |used: u64, empty| {
            let each = used.saturating_sub(empty) as f64 / 1_024.0 / f64::from(joined);
            format!(
                "{:.0} MiB ({each:.1} KiB more for each connection)",
                mib(used)
            )
        };
        self.note(format!(
            "memory {when}: edge nodes {}, storage nodes {:.0} MiB, clients {}, kernel {}",
            part(used[0], empty[0] * alive as u64 / started as u64),
            mib(used[1]),
            part(used[2], empty[2]),
            part(used[3], empty[3]),
        ));
        Ok(())
    }

    fn cpu(&self) -> Result<CpuTimes> {
        let of = |pid| Ok((pid, fanfare_bench::cpu(pid)?));
        let [edges, storage, clients] = self
            .fleet
            .pids()
            .map(|pids| pids.into_iter().map(of).collect::<Result<_>>());
        Ok([edges?, storage?, clients?])
    }
}

/// Each process of [`Fleet::pids`] with its CPU time.
type CpuTimes = [Vec<(u32, Duration)>; 3];

/// A killed node still has its CPU time, because it has not been awaited.
fn cpu_since(before: CpuTimes) -> Result<String> {
    let since = |(pid, before)| Ok(fanfare_bench::cpu(pid)?.saturating_sub(before));
    let [edges, storage, clients] =
        before.map(|times| times.into_iter().map(since).sum::<Result<Duration>>());
    Ok(format!(
        "CPU time of edge nodes {:.1?}, storage nodes {:.1?}, clients {:.1?}",
        edges?, storage?, clients?
    ))
}

fn seconds(seconds: u32) -> Duration {
    Duration::from_secs(seconds.into())
}
