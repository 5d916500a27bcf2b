//! Detects nodes whose wall clock differs from the others.
//!
//! Wall clocks only determine the timestamps of messages, so skew is reported and has no other
//! effect.

use std::collections::{BTreeMap, BTreeSet};

use crate::id::NodeId;

/// A clock is skewed once it is this many milliseconds away from the median.
pub const MAX_SKEW_MS: u64 = 1_000;
/// A skewed clock is correct again below this many milliseconds. The lower limit avoids flapping.
const RECOVERED_BELOW_MS: u64 = 500;

/// Converts clock offsets from any one node into offsets from the median, in milliseconds.
///
/// With an even number of clocks the lower median is used. Two nodes cannot tell which of them is
/// right, so the one that is ahead is reported.
#[must_use]
pub fn offsets_from_median(ahead: &BTreeMap<NodeId, i64>) -> BTreeMap<NodeId, i64> {
    let mut sorted: Vec<i64> = ahead.values().copied().collect();
    sorted.sort_unstable();
    let median = sorted.get(sorted.len().saturating_sub(1) / 2);
    let median = median.copied().unwrap_or_default();
    let from_median = |(node, ahead): (&NodeId, &i64)| (*node, ahead.saturating_sub(median));
    ahead.iter().map(from_median).collect()
}

/// Returns the nodes whose clocks are skewed. `known` is the previous result.
#[must_use]
pub fn off(known: &BTreeSet<NodeId>, ahead: &BTreeMap<NodeId, i64>) -> BTreeSet<NodeId> {
    let is_skewed = |(node, ahead): &(&NodeId, &i64)| {
        let threshold = if known.contains(node) {
            RECOVERED_BELOW_MS
        } else {
            MAX_SKEW_MS
        };
        ahead.unsigned_abs() >= threshold
    };
    let off = ahead.iter().filter(is_skewed);
    off.map(|(node, _)| *node).collect()
}

#[cfg(test)]
mod tests;
