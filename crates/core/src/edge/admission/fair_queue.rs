//! A queue that gives each tenant, and within a tenant each flow, a fair share.
//!
//! The queue is a tree of *shares*: the tenants, below each tenant its backends and its users, and below
//! those the flows. Each level uses self-clocked fair queueing. A share's *virtual time* is a counter in
//! units of cost, which advances as its children are served. A child is *due* once that time has
//! advanced by the cost of the child's next item, so cheap items overtake expensive items of other
//! flows. Within a flow, the oldest item goes first.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use foldhash::fast::FixedState;

use super::flow::{Flow, FlowId, Share};

/// Identifies a waiting item.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket {
    pub(super) flow: FlowId,
    /// When the item's request arrived. `None` puts the item before the others of its flow.
    pub(super) since: Option<Duration>,
    serial: u64,
}

impl Ticket {
    /// Returns the item's position in a queue that ignores flows.
    pub(super) fn arrival(self) -> (Option<Duration>, u64) {
        (self.since, self.serial)
    }
}

/// The sort key that decides which child of a share is served next, lowest first: the virtual time at
/// which the child is due, and a serial number that breaks ties.
type Due = (u64, u64);

/// A share that has waiting items.
#[derive(Debug)]
struct WaitingShare {
    parent: Share,
    count: usize,
    due: Due,
    virtual_time: u64,
    /// When the share was last served, or when the share began to wait if it has not been served yet.
    unserved_since: Duration,
    /// Set for the leaves of the tree.
    flow: Option<Flow>,
}

#[derive(Debug)]
pub(super) struct FairQueue<T> {
    /// The waiting items, each with its cost: the amount of its flow's fair share that serving the item
    /// uses.
    items: BTreeMap<Ticket, (u64, T)>,
    shares: HashMap<Share, WaitingShare, FixedState>,
    /// The children of each share, in the order in which they are due.
    order: BTreeMap<(Share, Due), Share>,
    /// The virtual time of [`Share::Node`].
    virtual_time: u64,
    serial: u64,
}

impl<T> Default for FairQueue<T> {
    fn default() -> Self {
        Self {
            items: BTreeMap::new(),
            shares: HashMap::default(),
            order: BTreeMap::new(),
            virtual_time: 0,
            serial: 0,
        }
    }
}

impl<T> FairQueue<T> {
    pub(super) fn push(
        &mut self,
        now: Duration,
        flow: &Flow,
        since: Option<Duration>,
        cost: u64,
        item: T,
    ) -> Ticket {
        self.serial += 1;
        let ticket = Ticket {
            flow: flow.id(),
            since,
            serial: self.serial,
        };
        self.items.insert(ticket, (cost, item));
        let (mut parent, mut virtual_time) = (Share::Node, self.virtual_time);
        for share in flow.shares() {
            let waiting = self.shares.entry(share).or_insert_with(|| {
                let due = (virtual_time + share.scaled(cost), self.serial);
                self.order.insert((parent, due), share);
                WaitingShare {
                    parent,
                    count: 0,
                    due,
                    virtual_time: 0,
                    unserved_since: now,
                    flow: matches!(share, Share::Flow(_)).then(|| flow.clone()),
                }
            });
            waiting.count += 1;
            (parent, virtual_time) = (share, waiting.virtual_time);
        }
        ticket
    }

    pub(super) fn pop(&mut self, now: Duration) -> Option<(Ticket, T)> {
        self.pop_among(now, |_| true)
    }

    /// Removes the next item of the flows that `is_eligible` accepts.
    pub(super) fn pop_among(
        &mut self,
        now: Duration,
        is_eligible: impl Fn(&Flow) -> bool,
    ) -> Option<(Ticket, T)> {
        let flow = self.next_flow(Share::Node, &is_eligible)?;
        self.serve(now, self.first_from(flow, None)?.0)
    }

    /// Removes the most recently queued item of the flow that is due next.
    pub(super) fn pop_newest(&mut self, now: Duration) -> Option<(Ticket, T)> {
        let (flow, serial) = (self.next_flow(Share::Node, &|_| true)?, u64::MAX);
        let last_until = |since| {
            self.items
                .range(
                    ..Ticket {
                        flow,
                        since,
                        serial,
                    },
                )
                .next_back()
        };
        let last = [None, Some(Duration::MAX)]
            .into_iter()
            .filter_map(last_until);
        let own = last
            .map(|(ticket, _)| *ticket)
            .filter(|ticket| ticket.flow == flow);
        self.serve(now, own.max_by_key(|ticket| ticket.serial)?)
    }

    fn children(&self, parent: Share) -> impl Iterator<Item = Share> {
        let from_first = self.order.range((parent, (0, 0))..);
        from_first.map_while(move |((of, _), child)| (*of == parent).then_some(*child))
    }

    fn next_flow(&self, share: Share, is_eligible: &impl Fn(&Flow) -> bool) -> Option<FlowId> {
        let Share::Flow(id) = share else {
            return (self.children(share)).find_map(|child| self.next_flow(child, is_eligible));
        };
        is_eligible(self.shares.get(&share)?.flow.as_ref()?).then_some(id)
    }

    /// Dequeues the item with this ticket, and moves its flow and the shares above the flow back in
    /// their orders. The more the flow's next item costs, the further back they go.
    fn serve(&mut self, now: Duration, ticket: Ticket) -> Option<(Ticket, T)> {
        let (cost, item) = self.items.remove(&ticket)?;
        let next_cost = self.first_from(ticket.flow, None).map(|(_, cost)| cost);
        let mut share = Share::Flow(ticket.flow);
        while let Some(waiting) = self.shares.get_mut(&share) {
            waiting.unserved_since = now;
            let (parent, due) = (waiting.parent, waiting.due.0);
            let virtual_time = match self.shares.get_mut(&parent) {
                Some(parent) => &mut parent.virtual_time,
                None => &mut self.virtual_time,
            };
            *virtual_time = due.max(*virtual_time);
            // The next item of a larger share is not known yet, so that share pays for the served one.
            let cost = next_cost
                .filter(|_| share == Share::Flow(ticket.flow))
                .unwrap_or(cost);
            let due = *virtual_time + share.scaled(cost);
            if self.count_down(share) {
                self.set_due(share, due);
            }
            share = parent;
        }
        Some((ticket, item))
    }

    /// Moves a waiting flow back, because an item of the flow has cost this much more than expected.
    pub(super) fn charge(&mut self, flow: FlowId, cost: u64) {
        let mut share = Share::Flow(flow);
        while let Some(waiting) = self.shares.get(&share) {
            let parent = waiting.parent;
            self.set_due(share, waiting.due.0 + share.scaled(cost));
            share = parent;
        }
    }

    fn set_due(&mut self, share: Share, time: u64) {
        if let Some(waiting) = self.shares.get_mut(&share) {
            self.serial += 1;
            self.order.remove(&(waiting.parent, waiting.due));
            waiting.due = (time, self.serial);
            self.order.insert((waiting.parent, waiting.due), share);
        }
    }

    /// Records that a share has one item less. Returns false if that was its last one.
    fn count_down(&mut self, share: Share) -> bool {
        let Some(waiting) = self.shares.get_mut(&share) else {
            return false;
        };
        waiting.count -= 1;
        if waiting.count > 0 {
            return true;
        }
        self.order.remove(&(waiting.parent, waiting.due));
        self.shares.remove(&share);
        false
    }

    /// Removes an item without charging its flow.
    pub(super) fn remove(&mut self, ticket: Ticket) -> Option<T> {
        let (_, item) = self.items.remove(&ticket)?;
        let mut share = Share::Flow(ticket.flow);
        while let Some(parent) = self.shares.get(&share).map(|waiting| waiting.parent) {
            self.count_down(share);
            share = parent;
        }
        Some(item)
    }

    /// Returns the ticket and the cost of a flow's first waiting item that arrived at or after
    /// `since`. If `since` is `None`, all the flow's items are considered.
    fn first_from(&self, flow: FlowId, since: Option<Duration>) -> Option<(Ticket, u64)> {
        let start = Ticket {
            flow,
            since,
            serial: 0,
        };
        let (ticket, (cost, _)) = self.items.range(start..).next()?;
        (ticket.flow == flow).then_some((*ticket, *cost))
    }

    /// Estimates how long a new item of this flow would wait. The estimate is the time to serve every
    /// rival of the flow once, or the age of the flow's oldest waiting item if that is longer.
    pub(super) fn delay_for(&self, now: Duration, flow: &Flow) -> Duration {
        let oldest = self.first_from(flow.id(), Some(Duration::ZERO));
        let own = oldest.and_then(|(ticket, _)| ticket.since).unwrap_or(now);
        let [tenant, kind, _] = flow.shares();
        let rounds = [Share::Node, tenant, kind].map(|share| self.round_time(now, share));
        rounds
            .into_iter()
            .fold(now.saturating_sub(own), Duration::max)
    }

    /// Returns how long the child of `parent` that is due next has waited for the other children.
    fn round_time(&self, now: Duration, parent: Share) -> Duration {
        let next = self.children(parent).next();
        let next = next.and_then(|share| self.shares.get(&share));
        next.map_or(Duration::ZERO, |one| now.saturating_sub(one.unserved_since))
    }

    /// Returns the longest time for which a waiting flow has not been served.
    pub(super) fn longest_unserved(&self, now: Duration) -> Duration {
        let since = self.shares.values().map(|one| one.unserved_since).min();
        now.saturating_sub(since.unwrap_or(now))
    }

    pub(super) fn get(&self, ticket: Ticket) -> Option<&T> {
        self.items.get(&ticket).map(|(_, item)| item)
    }

    /// Returns the waiting flows with their numbers of items, in any order.
    pub(super) fn flows(&self) -> impl Iterator<Item = (&Flow, usize)> {
        (self.shares.values()).filter_map(|one| Some((one.flow.as_ref()?, one.count)))
    }

    pub(super) fn has_flow(&self, flow: FlowId) -> bool {
        self.shares.contains_key(&Share::Flow(flow))
    }

    pub(super) fn len(&self) -> usize {
        self.items.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.items.is_empty()
    }
}
