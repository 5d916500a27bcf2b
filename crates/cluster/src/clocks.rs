//! Estimates the clock skew between nodes from heartbeat responses.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use fanfare_core::clocks;
use fanfare_core::id::NodeId;

use crate::shared::Shared;

/// A response that takes this long is too imprecise for estimating skew.
const MAX_ROUND_TRIP: Duration = Duration::from_millis(400);

impl Shared {
    /// Records the wall clock time that a node reported in a response with round-trip time `took`.
    /// A time of 0 means that it reported none.
    pub(crate) fn note_clock(&self, node: NodeId, reported: u64, took: Duration) {
        if reported == 0 || took >= MAX_ROUND_TRIP {
            return;
        }
        let ms = |time: u64| i64::try_from(time).unwrap_or(i64::MAX);
        // Assume that the response took half of the round trip.
        let back = u64::try_from(took.as_millis() / 2).unwrap_or_default();
        let ahead =
            ms(reported.saturating_add(back)).saturating_sub(ms(self.deps.clock().wall_ms()));
        self.ahead.lock().insert(node, ahead);
    }

    /// Returns how many milliseconds each live node's clock, including this one's, is ahead of the
    /// majority.
    pub(crate) fn clocks(&self) -> BTreeMap<NodeId, i64> {
        let Some(me) = self.member() else {
            return BTreeMap::new();
        };
        let now = self.deps.clock().now();
        let detector = self.detector.lock().clone();
        let mut ahead = self.ahead.lock().clone();
        ahead.retain(|node, _| detector.is_alive(*node, now));
        ahead.insert(me.node, 0);
        clocks::offsets_from_median(&ahead)
    }

    /// Logs the nodes whose clocks have become skewed or have recovered. Every node runs this
    /// check.
    pub(crate) fn check_clocks(&self, known: &mut BTreeSet<NodeId>) {
        let ahead = self.clocks();
        let off = clocks::off(known, &ahead);
        for node in off.difference(known) {
            let ahead_ms = ahead.get(node).copied().unwrap_or_default();
            tracing::warn!(
                %node, ahead_ms,
                "the clock of a node differs from the others, so its messages get wrong times. Is NTP running \
                 there?"
            );
        }
        let right = known.difference(&off);
        for node in right.filter(|node| ahead.contains_key(node)) {
            tracing::info!(%node, "the clock of a node agrees with the others again");
        }
        *known = off;
    }
}
