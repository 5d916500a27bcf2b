//! The record of a run: every observation with its time, and the acked positions to wait for.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use fanfare_checker::{
    ContractChecker, Event, Line, Reached, Recorder, Report, RunSettings, Trouble,
};
use fanfare_client::{Clock, Position, TopicName};
use parking_lot::Mutex;

use crate::balancer::Node;

/// The longest time between the monotonic and the wall clock reading of an observation.
const MAX_CLOCK_GAP: Duration = Duration::from_micros(50);

/// The observations of all clients of a run.
pub struct EventLog {
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    lines: Vec<Line>,
    /// The highest acked position of each topic.
    acked: BTreeMap<String, Position>,
    /// The draft for each payload hash.
    drafts: BTreeMap<String, String>,
    /// By edge address, the time until which packets from clients may have been lost.
    lossy_until: BTreeMap<String, Duration>,
    /// The number of calls of [`EventLog::begin_round`].
    round: u64,
    ops: u64,
    acks: u64,
    messages: u64,
}

impl EventLog {
    /// Creates an empty log whose times come from `clock`.
    pub fn new(clock: Arc<dyn Clock>) -> Arc<Self> {
        let state = Mutex::default();
        Arc::new(Self { clock, state })
    }

    /// Returns the time since the start of the run.
    pub fn now(&self) -> Duration {
        self.clock.now()
    }

    /// Checks the observations so far.
    pub fn verify(&self, run: RunSettings) -> Report {
        verify(&self.state.lock().lines, run)
    }

    /// Records an observation of the client `by`.
    pub fn record(&self, by: &str, event: Event) {
        // The checker relates the two clocks to within a millisecond, so a preemption between the
        // readings would shift the times of messages.
        let (at, wall) = loop {
            let (at, wall) = (self.now(), self.clock.wall_ms());
            if self.now() < at + MAX_CLOCK_GAP {
                break (at, wall);
            }
        };
        self.push(at, wall, by, event);
    }

    /// Records an observation with a given time, because a simulated clock cannot be read between
    /// simulation steps.
    pub fn record_at(&self, at: Duration, by: &str, event: Event) {
        self.push(at, self.clock.wall_ms(), by, event);
    }

    fn push(&self, at: Duration, wall: u64, by: &str, event: Event) {
        tracing::trace!(by, ?event, "seen");
        let mut state = self.state.lock();
        match &event {
            Event::Acked {
                topic,
                epoch,
                offset,
                ..
            } => {
                state.acks += 1;
                let at = Position::new(*epoch, *offset);
                let highest = state.acked.entry(topic.clone()).or_insert(at);
                *highest = (*highest).max(at);
            }
            Event::Message { .. } => state.messages += 1,
            Event::Publish { draft, hash, .. } => {
                state.drafts.insert(hash.clone(), draft.clone());
            }
            _ => {}
        }
        state.lines.push(Line {
            t: nanos(at),
            wall,
            by: by.to_owned(),
            event,
        });
    }

    /// Records that a fault on a node is about to begin, or has ended.
    pub fn trouble(&self, node: &Node, what: Trouble, over: bool) {
        let node = node.edge.clone();
        self.record("run", Event::Trouble { node, what, over });
    }

    /// Records whether packets from clients to a node may be lost from now on.
    pub fn set_lossy(&self, node: &Node, lossy: bool) {
        let until = if lossy { Duration::MAX } else { self.now() };
        let mut state = self.state.lock();
        state.lossy_until.insert(node.edge.clone(), until);
    }

    /// Returns true if packets from clients to a node may have been lost at any time after `since`.
    pub fn was_lossy(&self, node: &Node, since: Duration) -> bool {
        self.state.lock().lossy_until.get(&node.edge) >= Some(&since)
    }

    /// Returns a positive number that is unique within the run, such as the ID of a publish attempt.
    pub fn op(&self) -> u64 {
        let mut state = self.state.lock();
        state.ops += 1;
        state.ops
    }

    /// Returns the number of acks so far.
    pub fn acks(&self) -> u64 {
        self.state.lock().acks
    }

    /// Returns the number of deliveries so far.
    pub fn messages(&self) -> u64 {
        self.state.lock().messages
    }

    /// Returns the highest acked position of a topic.
    pub fn acked(&self, topic: &str) -> Option<Position> {
        self.state.lock().acked.get(topic).copied()
    }

    /// Returns the topics with this prefix that have an ack.
    pub(crate) fn acked_topics(&self, prefix: &str) -> Vec<String> {
        let state = self.state.lock();
        let topics = state.acked.keys().filter(|topic| topic.starts_with(prefix));
        topics.cloned().collect()
    }

    /// Returns each topic's highest durable ack among the drafts that were first sent after `since`.
    pub(crate) fn durable_since(&self, since: Duration) -> Vec<(TopicName, Position)> {
        let state = self.state.lock();
        let (mut drafts, mut attempts, mut acked) =
            (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        for Line { t, event, .. } in &state.lines {
            match event {
                Event::Publish { op, draft, .. } => {
                    attempts.insert(op, *drafts.entry(draft).or_insert(*t));
                }
                Event::Acked {
                    op,
                    topic,
                    epoch,
                    offset,
                    reached: Reached::Durable,
                    ..
                } if attempts.get(op) > Some(&nanos(since)) => {
                    let highest = acked.entry(topic).or_insert(Position::NONE);
                    *highest = Position::new(*epoch, *offset).max(*highest);
                }
                _ => {}
            }
        }
        let acked = acked.into_iter();
        acked
            .filter_map(|(topic, at)| Some((topic.parse().ok()?, at)))
            .collect()
    }

    /// Returns the draft with this payload hash, or an empty string if none was published.
    pub(crate) fn draft(&self, hash: &str) -> String {
        let state = self.state.lock();
        state.drafts.get(hash).cloned().unwrap_or_default()
    }

    /// Returns how many of the events so far satisfy `is`.
    pub fn count(&self, is: impl Fn(&Event) -> bool) -> usize {
        let state = self.state.lock();
        state.lines.iter().filter(|line| is(&line.event)).count()
    }

    /// Returns copies of the lines from the `n`-th on, in the order in which they were recorded.
    pub fn since(&self, n: usize) -> Vec<Line> {
        let state = self.state.lock();
        state.lines.get(n..).unwrap_or_default().to_vec()
    }

    /// Forgets all that was observed, so that a long run can be checked in rounds, with bounded
    /// memory. The clients of the previous round must have finished.
    pub fn begin_round(&self) {
        let mut state = self.state.lock();
        state.lines.clear();
        state.acked.clear();
        state.drafts.clear();
        state.round += 1;
    }

    /// Returns a name for the `n`-th of something. It differs in each round, because the checker must
    /// know a topic from its first message on.
    pub fn in_round(&self, n: impl Display) -> String {
        match self.state.lock().round {
            0 => n.to_string(),
            round => format!("{round}-{n}"),
        }
    }

    /// Removes and returns all lines, sorted by time.
    pub fn take(&self) -> Vec<Line> {
        let mut lines = std::mem::take(&mut self.state.lock().lines);
        lines.sort_by_key(|line| line.t);
        lines
    }
}

/// Checks lines that are sorted by time against the contract.
pub fn verify(lines: &[Line], run: RunSettings) -> Report {
    let mut checker = ContractChecker::of(run);
    lines.iter().for_each(|line| checker.see(line));
    checker.finish()
}

/// Writes the lines and the checker's settings to `dir`, so that the run can be verified again.
pub fn save(dir: &Path, lines: &[Line], run: &RunSettings) -> Result<()> {
    let file = std::fs::File::create(dir.join("observations.jsonl"))?;
    let recorder = Recorder::new(std::io::BufWriter::new(file));
    lines.iter().try_for_each(|line| recorder.record(line))?;
    recorder.flush()?;
    std::fs::write(dir.join("run.json"), serde_json::to_vec(run)?)?;
    Ok(())
}

/// Converts a time to the nanoseconds that observations use.
pub fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

/// Converts a position to the checker's type.
pub fn checker_position(at: Position) -> fanfare_checker::Position {
    fanfare_checker::Position {
        epoch: at.epoch.0,
        offset: at.offset.0,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use futures_util::future::{BoxFuture, pending};

    use super::*;

    /// A clock that jumps from 0 to 5 ms at its first wall clock reading.
    #[derive(Default)]
    struct Preempted(AtomicU64);

    impl Clock for Preempted {
        fn now(&self) -> Duration {
            Duration::from_millis(self.0.load(Ordering::Relaxed))
        }

        fn wall_ms(&self) -> u64 {
            self.0.store(5, Ordering::Relaxed);
            5
        }

        fn sleep_until(&self, _: Duration) -> BoxFuture<'static, ()> {
            Box::pin(pending())
        }
    }

    #[test]
    fn both_times_of_an_observation_are_of_the_same_moment() {
        let log = EventLog::new(Arc::new(Preempted::default()));
        let (node, what, over) = ("n1".to_owned(), Trouble::Clock, false);
        log.record("run", Event::Trouble { node, what, over });
        let line = &log.state.lock().lines[0];
        assert_eq!((line.t, line.wall), (5_000_000, 5));
    }

    #[test]
    fn a_new_round_has_other_names_and_no_observations() {
        let log = EventLog::new(Arc::new(Preempted::default()));
        let acked = Event::Acked {
            op: log.op(),
            topic: log.in_round(7),
            epoch: 1,
            offset: 1,
            class: "durable".to_owned(),
            reached: Reached::Durable,
            duplicate: false,
        };
        log.record("p0", acked);
        assert_eq!(log.acked("7"), Some(Position::new(1, 1)));
        log.begin_round();
        assert_eq!((log.acked("7"), log.take()), (None, Vec::new()));
        assert_eq!((log.in_round(7).as_str(), log.op()), ("1-7", 2));
    }
}
