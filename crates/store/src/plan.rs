//! Chooses the tables to merge next.
//!
//! Both functions take the lengths of a directory's tables of one kind, from oldest to newest. They
//! return neighbours, so that the merged table again covers a contiguous range of log entries.

use std::ops::Range;

/// Row tables are merged when there are this many, because a lookup may have to try all of them.
const MAX_ROW_TABLES: usize = 6;
/// The number of message tables in one merge.
const FAN_IN: usize = 8;
/// The newest message tables of each size are not merged, so that recent messages are in small ones.
const KEPT: usize = 2;
/// Tables count as having one size if the largest is at most this many times as large.
const SIZE_RATIO: u64 = 4;
/// Smaller tables count as having this size, because a merge of them costs next to nothing.
const MIN_SIZE: u64 = 64 << 10;
/// The maximum length of a merged message table.
const MAX_MERGED: u64 = 256 << 20;
/// A message table of this length is not merged, because it could not grow much.
const FULL: u64 = MAX_MERGED / 3;

/// Returns the row tables to merge: the two newest, and older ones while they are not much larger.
pub fn rows(lengths: &[u64]) -> Option<Range<usize>> {
    if lengths.len() < MAX_ROW_TABLES {
        return None;
    }
    let mut start = lengths.len() - 2;
    while start > 0 && lengths[start - 1] <= 2 * lengths[start..].iter().sum::<u64>() {
        start -= 1;
    }
    Some(start..lengths.len())
}

/// Returns the message tables to merge: the oldest of a size, once there are enough of it.
pub fn messages(lengths: &[u64]) -> Option<Range<usize>> {
    let mut start = 0;
    for run in lengths.split(|length| *length >= FULL) {
        if let Some(found) = messages_of_run(run) {
            return Some(start + found.start..start + found.end);
        }
        start += run.len() + 1;
    }
    None
}

/// Like [`messages`], for tables of which none is full.
fn messages_of_run(lengths: &[u64]) -> Option<Range<usize>> {
    let mut start = 0;
    while let Some(largest) = lengths[start..].iter().max() {
        // Smaller tables between those of one size count as that size. Otherwise a load that varies
        // would leave them unmerged for ever.
        let has_size = |length: &u64| MIN_SIZE.max(*length) * SIZE_RATIO >= *largest;
        let count = lengths[start..].iter().rposition(has_size)? + 1;
        if count >= FAN_IN + KEPT {
            let fits = |end: &usize| lengths[start..*end].iter().sum::<u64>() <= MAX_MERGED;
            return (start..=start + FAN_IN).rfind(fits).map(|end| start..end);
        }
        start += count;
    }
    None
}

#[cfg(test)]
mod tests;
