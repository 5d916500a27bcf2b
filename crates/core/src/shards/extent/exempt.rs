//! The messages that do not count towards `retain_count`, `retain_bytes` and `retain_last`.
//!
//! These announce deleted values. Readers of the state need them, so nobody can decline them, and they
//! must not push out other messages. Their number is bounded, because each takes a value away.

use crate::position::Offset;

/// The number of runs above which the two oldest are merged, which keeps a row small.
const MAX_RUNS: usize = 64;

/// Consecutive exempt messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExemptRun {
    /// The offset and the `bytes_before` of the message that follows them.
    pub next: Offset,
    pub next_bytes: u64,
    /// Their number and their total cost.
    pub count: u64,
    pub bytes: u64,
}

/// Adds a message that is newer than all `runs`.
pub(super) fn add(runs: &mut Vec<ExemptRun>, offset: Offset, bytes_before: u64, cost: u64) {
    let adjacent = runs.pop_if(|run| run.next == offset);
    let (count, bytes) = adjacent.map_or((0, 0), |run| (run.count, run.bytes));
    runs.push(ExemptRun {
        next: offset.next(),
        next_bytes: bytes_before + cost,
        count: count + 1,
        bytes: bytes + cost,
    });
    if runs.len() > MAX_RUNS {
        let second = runs.remove(1);
        runs[0].count += second.count;
        runs[0].bytes += second.bytes;
    }
}

/// Returns the offset from which `count` messages up to `head` are not exempt.
pub(super) fn first_offset(runs: &[ExemptRun], head: Offset, count: u64) -> Offset {
    let runs = runs.iter().map(|run| (run.next.0, run.count));
    Offset(widen(head.next().0.saturating_sub(count), runs))
}

/// Returns the `bytes_before` from which `limit` of a stream's `total` bytes are not exempt.
pub(super) fn first_byte(runs: &[ExemptRun], total: u64, limit: u64) -> u64 {
    let runs = runs.iter().map(|run| (run.next_bytes, run.bytes));
    widen(total.saturating_sub(limit), runs)
}

/// Moves the start of a range back by the size of each run that ends within it.
fn widen(mut start: u64, runs: impl DoubleEndedIterator<Item = (u64, u64)>) -> u64 {
    for (end, size) in runs.rev() {
        if start < end {
            start = start.saturating_sub(size);
        }
    }
    start
}
