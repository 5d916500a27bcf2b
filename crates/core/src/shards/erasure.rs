//! The erasure of a tenant in one shard. The asking node walks over its topics until no revoked
//! token can add any and its rooms are empty, and then over their presence events.
//!
//! A room's members and events are in the same shard, so no shard waits for another. Times count
//! from the tenant's revocation.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::name::{TopicName, TopicPattern};
use crate::quota::TenantName;

/// The time within which a revocation has ended the sessions on every node.
const REVOCATION_DELAY: Duration = Duration::from_secs(5);
/// How long rooms may take to empty. It covers that delay and the grace period of members.
const ROOMS_TIMEOUT: Duration = Duration::from_secs(20);

/// Asks a shard's leader to delete the next topics of a tenant. It is safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EraseRequest {
    pub tenant: TenantName,
    /// If true, the walk is over the presence events of the tenant's rooms.
    pub events: bool,
    /// The `next` of the walk's previous step.
    pub after: Option<TopicName>,
}

impl EraseRequest {
    /// Returns the pattern of the topics to delete, if there can be any.
    pub fn pattern(&self) -> Option<TopicPattern> {
        if self.events {
            self.tenant.events()
        } else {
            Some(self.tenant.topics().clone())
        }
    }
}

/// The response to an [`EraseRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EraseStep {
    /// The durable topics that were deleted, without those of presence events.
    pub deleted: u64,
    /// The name after which the walk continues, unless it is over.
    pub next: Option<TopicName>,
    pub rooms: Occupancy,
}

/// The state of a tenant's rooms in one shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Occupancy {
    /// A room has members or guests, or a new leader cannot tell yet.
    pub is_occupied: bool,
    /// An event is due for somebody who is no longer connected, and would store their ID again.
    pub has_departures: bool,
    /// A hook has not received all presence events.
    pub has_backlog: bool,
}

/// Names in ascending order, which come from one bounded read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Names {
    pub names: Vec<TopicName>,
    /// The name after which the read stopped, unless it reached the end.
    pub next: Option<TopicName>,
}

impl Names {
    /// Returns the matching names of two reads from the same start, as far as both of them reach.
    pub fn merge(reads: [Self; 2], pattern: &TopicPattern) -> Self {
        // A read may go on beyond the pattern's names.
        let ends = reads.iter().filter_map(|read| read.next.clone());
        let next = ends.filter(|name| pattern.matches(name)).min();
        let is_covered = |name: &TopicName| next.as_ref().is_none_or(|last| name <= last);
        let all = reads.into_iter().flat_map(|read| read.names);
        let names =
            BTreeSet::from_iter(all.filter(|name| pattern.matches(name) && is_covered(name)));
        let names = Vec::from_iter(names);
        Self { names, next }
    }
}

/// What the asking node does after a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    Continue,
    /// It continues after a pause.
    Pause,
    /// The walks are over. The rooms were in this state before their events were deleted.
    Finished(Occupancy),
}

/// The progress of an erasure in one shard.
#[derive(Debug)]
pub struct ShardErasure {
    request: EraseRequest,
    /// The time at which the current walk began.
    began: Duration,
    rooms: Occupancy,
}

impl ShardErasure {
    pub fn new(tenant: TenantName) -> Self {
        Self {
            request: EraseRequest {
                tenant,
                events: false,
                after: None,
            },
            began: Duration::ZERO,
            rooms: Occupancy::default(),
        }
    }

    /// Returns the request to send at `now`. After an error, it is the same again.
    pub fn request(&mut self, now: Duration) -> EraseRequest {
        if self.request.after.is_none() {
            self.began = now;
        }
        self.request.clone()
    }

    pub fn on_step(&mut self, step: EraseStep, now: Duration) -> Next {
        self.request.after = step.next;
        if self.request.after.is_some() {
            return Next::Continue;
        }
        if self.request.events {
            return Next::Finished(self.rooms);
        }
        let awaits_rooms = step.rooms != Occupancy::default() && now < ROOMS_TIMEOUT;
        if self.began < REVOCATION_DELAY || awaits_rooms {
            return Next::Pause;
        }
        (self.request.events, self.rooms) = (true, step.rooms);
        Next::Continue
    }
}

#[cfg(test)]
mod tests;
