//! Tells an operator which classes of work are waiting, and for which clients.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Class;
use super::fair_queue::FairQueue;
use super::flow::{Flow, FlowId};
use super::saturation::Bottleneck;

/// The state of the admission queue, and its events since the previous report.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// One report for each class, in the order of [`Class::ALL`].
    pub classes: [ClassReport; Class::ALL.len()],
    pub target: Duration,
    /// The resources for which work has waited.
    pub bottlenecks: BTreeSet<Bottleneck>,
}

#[derive(Clone, Debug, Default)]
pub struct ClassReport {
    /// The longest wait for a turn or a place.
    pub delay: Duration,
    pub waiting: usize,
    pub refused: u64,
    /// The flow with the most waiting items, and the number of those items.
    pub largest: Option<(String, usize)>,
    /// The number of flows that wait.
    pub flows: usize,
}

/// Adds up the queues of one class.
#[derive(Default)]
pub(super) struct Tally {
    pub(super) delay: Duration,
    flows: BTreeMap<FlowId, (Flow, usize)>,
    pub(super) refused: u64,
}

impl Tally {
    /// Adds a queue to the totals. `longest_wait` is the longest wait among the items that have left
    /// the queue since the previous report.
    pub(super) fn add<T>(&mut self, now: Duration, queue: &FairQueue<T>, longest_wait: Duration) {
        self.delay = self
            .delay
            .max(longest_wait)
            .max(queue.longest_unserved(now));
        for (flow, count) in queue.flows() {
            let row = self.flows.entry(flow.id());
            row.or_insert_with(|| (flow.clone(), 0)).1 += count;
        }
    }

    pub(super) fn finish(self) -> ClassReport {
        let largest = self.flows.values().max_by_key(|(_, count)| *count);
        ClassReport {
            delay: self.delay,
            waiting: self.flows.values().map(|(_, count)| count).sum(),
            refused: self.refused,
            largest: largest.map(|(flow, count)| (flow.to_string(), *count)),
            flows: self.flows.len(),
        }
    }
}
