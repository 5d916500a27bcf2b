//! Write pauses: how long drafts waited without an ack, by topic, and by shard in the window of
//! each operation.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use fanfare_checker::{Event, Line};
use fanfare_workload::actions::is_of_actions;
use fanfare_workload::{nanos, shard_of};
use serde_json::{Value, json};

/// The interval of an operation, from its command until the cluster was stable again.
#[derive(Clone, Debug)]
pub struct Window {
    /// The operation or fault, or [`Window::BASELINE`] for a baseline without one.
    pub name: &'static str,
    /// The affected node or shard.
    pub subject: String,
    pub from: Duration,
    pub to: Duration,
    /// Shards whose leader or replicas it changed.
    pub touched: BTreeSet<u32>,
}

impl Window {
    /// The name of a baseline interval without an operation.
    pub const BASELINE: &'static str = "(none)";
}

/// The waits for acks in one topic or shard.
#[derive(Debug, Default)]
struct Waits {
    unacked: u64,
    /// The start of the current wait: the later of the last ack and the first unacked draft.
    since: Option<u64>,
    /// The start and end of each wait that is over.
    spans: Vec<(u64, u64)>,
}

/// Groups the topics by `key`, and collects the waits of each group.
fn waits<'a, K: Ord>(lines: &'a [Line], key: impl Fn(&'a str) -> K) -> BTreeMap<K, Waits> {
    let mut all: BTreeMap<K, Waits> = BTreeMap::new();
    let mut sent = BTreeSet::new();
    for line in lines.iter().filter(|line| !is_of_actions(line)) {
        match &line.event {
            Event::Publish { draft, topic, .. } if sent.insert(draft) => {
                let waits = all.entry(key(topic)).or_default();
                waits.unacked += 1;
                waits.since.get_or_insert(line.t);
            }
            Event::Acked { topic, .. } => {
                let waits = all.entry(key(topic)).or_default();
                waits.unacked = waits.unacked.saturating_sub(1);
                waits.spans.extend(waits.since.map(|since| (since, line.t)));
                waits.since = (waits.unacked > 0).then_some(line.t);
            }
            _ => {}
        }
    }
    all
}

impl Waits {
    /// Returns the longest wait that overlaps an interval, in full.
    fn longest(&self, from: Duration, to: Duration) -> Duration {
        let (from, to) = (nanos(from), nanos(to));
        let within = self.spans.iter().filter(|(a, b)| *b >= from && *a <= to);
        Duration::from_nanos(within.map(|(a, b)| b - a).max().unwrap_or(0))
    }
}

/// Returns the longest wait of each topic, in ascending order.
pub(super) fn outages(lines: &[Line]) -> Vec<Duration> {
    let topics = waits(lines, |topic| topic).into_values();
    let mut longest: Vec<_> = topics
        .map(|waits| waits.longest(Duration::ZERO, Duration::MAX))
        .collect();
    longest.sort_unstable();
    longest
}

/// The pauses of one operation of the run.
#[derive(Clone, Debug)]
pub struct Pauses {
    pub window: Window,
    /// Longest pause of each shard that overlaps the window, in full.
    pub shards: BTreeMap<u32, Duration>,
}

impl Pauses {
    fn of(&self, touched: bool) -> impl Iterator<Item = Duration> {
        let of = move |shard: &u32| self.window.touched.contains(shard) == touched;
        let here = self.shards.iter().filter(move |(shard, _)| of(shard));
        here.map(|(_, pause)| *pause)
    }
}

/// Computes the pauses of each window from lines that are sorted by time.
pub fn pauses(lines: &[Line], windows: &[Window], shards: u32) -> Vec<Pauses> {
    let mut waits = waits(lines, |topic| shard_of(topic, shards));
    waits.retain(|_, waits| !waits.spans.is_empty());
    let of = |window: &Window| {
        let longest = |waits: &Waits| waits.longest(window.from, window.to);
        let shards = waits.iter().map(|(shard, waits)| (*shard, longest(waits)));
        Pauses {
            window: window.clone(),
            shards: shards.collect(),
        }
    };
    windows.iter().map(of).collect()
}

/// All windows of one kind, as a line of the table.
#[derive(Default)]
struct Row {
    name: &'static str,
    windows: usize,
    longest_window: Duration,
    touched: Vec<Duration>,
    others: Duration,
}

/// The table of a run, by kind of operation.
pub struct Table {
    title: &'static str,
    rows: Vec<Row>,
}

impl Table {
    /// Builds one row per kind, in order of first appearance.
    pub fn new(all: &[Pauses]) -> Self {
        let mut rows: Vec<Row> = Vec::new();
        for pauses in all {
            let name = pauses.window.name;
            let at = rows.iter().position(|row| row.name == name);
            let at = at.unwrap_or_else(|| {
                rows.push(Row {
                    name,
                    ..Row::default()
                });
                rows.len() - 1
            });
            let row = &mut rows[at];
            row.windows += 1;
            let took = pauses.window.to.saturating_sub(pauses.window.from);
            row.longest_window = row.longest_window.max(took);
            row.touched.extend(pauses.of(true));
            row.others = row.others.max(pauses.of(false).max().unwrap_or_default());
        }
        for row in &mut rows {
            row.touched.sort_unstable();
        }
        Self {
            title: "write pause of a shard that the operation affected (leader or replicas changed)",
            rows,
        }
    }

    /// Replaces the title.
    pub fn titled(self, title: &'static str) -> Self {
        Self { title, ..self }
    }

    /// Returns the table as JSON.
    pub fn json(&self) -> Value {
        let row = |row: &Row| {
            let ms = |share| quantile(&row.touched, share).as_secs_f64() * 1_000.0;
            json!({
                "operation": row.name,
                "times": row.windows,
                "longest_ms": row.longest_window.as_millis(),
                "touched": row.touched.len(),
                "pause_ms": {"p50": ms(0.5), "p99": ms(0.99), "max": ms(1.0)},
                "others_max_ms": row.others.as_secs_f64() * 1_000.0,
            })
        };
        self.rows.iter().map(row).collect()
    }
}

/// Returns a quantile of sorted times, or zero if there are none.
pub(super) fn quantile(sorted: &[Duration], share: f64) -> Duration {
    let at = (sorted.len() as f64 * share).ceil() as usize;
    sorted
        .get(at.saturating_sub(1))
        .copied()
        .unwrap_or_default()
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.title)?;
        writeln!(
            f,
            "{:<13} {:>5} {:>10} {:>8} {:>10} {:>10} {:>10} {:>14}",
            "operation", "times", "longest", "shards", "p50", "p99", "max", "others' max"
        )?;
        let ms = |d: Duration| format!("{:.1} ms", d.as_secs_f64() * 1_000.0);
        for row in &self.rows {
            writeln!(
                f,
                "{:<13} {:>5} {:>8.1} s {:>8} {:>10} {:>10} {:>10} {:>14}",
                row.name,
                row.windows,
                row.longest_window.as_secs_f64(),
                row.touched.len(),
                ms(quantile(&row.touched, 0.5)),
                ms(quantile(&row.touched, 0.99)),
                ms(quantile(&row.touched, 1.0)),
                ms(row.others),
            )?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
