//! Counts what the nodes did with their history files, to show that a run has exercised them.

use std::fmt;
use std::ops::AddAssign;

/// The activity of one or more nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Activity {
    /// The files of messages that were created. `deleted` counts mainly the inputs of merges.
    pub created: u64,
    pub deleted: u64,
    pub cold_reads: u64,
    /// The bytes of rows and messages that replicas received from each other.
    pub received: u64,
    /// The files that the simulation corrupted, and the writes that it refused for lack of space.
    pub corrupted: u64,
    pub refused_writes: u64,
    /// The damaged places that nodes found, and the ranges that they fetched to heal them.
    pub found: u64,
    pub healed: u64,
}

impl Activity {
    fn counters(&mut self) -> [(&mut u64, &'static str); 8] {
        [
            (&mut self.created, "message files created"),
            (&mut self.deleted, "deleted"),
            (&mut self.cold_reads, "cold reads"),
            (&mut self.received, "bytes transferred"),
            (&mut self.refused_writes, "writes to a full disk"),
            (&mut self.corrupted, "files corrupted"),
            (&mut self.found, "damaged places found"),
            (&mut self.healed, "healed"),
        ]
    }
}

impl AddAssign for Activity {
    fn add_assign(&mut self, mut other: Self) {
        for ((own, _), (more, _)) in self.counters().into_iter().zip(other.counters()) {
            *own += *more;
        }
    }
}

impl fmt::Display for Activity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut copy = *self;
        let parts = copy
            .counters()
            .map(|(count, name)| format!("{count} {name}"));
        f.write_str(&parts.join(", "))
    }
}

/// The history of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// The size of the files on the fullest node, as a multiple of its `history.budget`.
    pub ratio: u64,
    pub activity: Activity,
}

impl History {
    /// Finds the line that a run has printed for its history.
    pub fn find_in(output: &str) -> Option<Self> {
        let line = output
            .lines()
            .find_map(|line| line.strip_prefix("history: "))?;
        let mut numbers = line.split(' ').filter_map(|word| word.parse().ok());
        let (ratio, mut activity) = (numbers.next()?, Activity::default());
        for (count, _) in activity.counters() {
            *count = numbers.next()?;
        }
        Some(Self { ratio, activity })
    }
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { ratio, activity } = self;
        write!(f, "history: {ratio} times the memory budget, {activity}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_printed_history_is_found_again() {
        let mut activity = Activity::default();
        for ((count, _), value) in activity.counters().into_iter().zip(1..) {
            *count = value;
        }
        let history = History {
            ratio: 14,
            activity,
        };
        let output = format!("seed 7: clean\n{history}\n3 sessions");
        assert_eq!(History::find_in(&output), Some(history));
    }
}
