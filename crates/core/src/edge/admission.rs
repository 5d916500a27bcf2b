//! Decides which client work a node does next, and which it refuses (V1 to V5 in docs/contract.md).
//! docs/adr/028-one-admission-queue.md has the alternatives that were tried.
//!
//! # Terms
//!
//! - A [`Class`] is a kind of work, and a [`Flow`] is the client that the work is for.
//! - A *turn* is one poll of a client's task, and a *pass* is one round through the runtime's run
//!   queue. [`Turns`] chooses the tasks of each pass, and [`Budget`] sizes it for the node's CPUs.
//! - A *window* limits the work in flight at one [`Stage`], such as the publishes to one leader.
//!   Work holds a [`Place`] there until its result arrives. [`Windows`] grants and refuses places.
//! - A window's *limit* is a *weight*. A message or a read weighs 1, plus 1 for each 4 KiB.
//! - A *light* flow has little in flight, and may take an *express* place in a full window.
//! - A resource is *saturated* if work waits for it because of other work. A node reports these waits
//!   as a [`Saturation`], and the longest one names the [`Bottleneck`].
//! - The *target* is the wait for a saturated resource that a window aims at: 100 ms by default.
//! - A window adapts its limit after each *round*, which is about one round trip. A *period* is ten
//!   targets, and a call that gets no response stops counting after one or two periods.
//!
//! # Invariants
//!
//! - Waiting work is not in the runtime's run queue, so its amount does not delay raft.
//! - The window of a node shrinks only while that node or this one reports a saturated resource.
//! - Every queue alternates between tenants, and then between their flows, however many requests each
//!   has. The only exception saves a bounded number of publishes from missing their deadlines.
//! - A waiting request gets exactly one decision, by its deadline, unless it is cancelled.
//! - A refused request has had no effect, and nothing about it outlasts its flow's queue.
//!
//! # Example
//!
//! A backend sends 90 batches at once. A few begin, and the others wait unparsed. Their messages
//! fill the windows of the leaders, whose CPUs become saturated, so the windows shrink until acks take
//! about as long as the target. Another user's message takes an express place and waits for no batch.
//! Only the batches that still wait after 4.5 s are refused.
//!
//! A window starts with a limit of 128. If it is full and its work waits 200 ms for the CPU, a limit
//! of 64 would meet the target, and the window goes halfway, to 96. If responses take 200 ms because the
//! replicas are far apart, the leader reports no wait, and the limit doubles with each such report.

mod budget;
mod fair_queue;
mod flow;
mod read_sizes;
mod refusals;
mod report;
mod request;
mod saturation;
mod session_gate;
mod turns;
mod waiters;
mod window;
mod windows;

use std::time::Duration;

pub use budget::Budget;
pub use fair_queue::Ticket;
pub use flow::{Flow, TenantId};
pub use read_sizes::ReadKind;
pub use refusals::{Overloaded, Wait};
pub use report::{ClassReport, Report};
pub use request::Request;
pub use saturation::{Bottleneck, Saturation};
pub use turns::Turns;
pub use window::{Load, Place, QUANTUM, Response};
pub use windows::{Entry, Windows};

use crate::id::NodeId;

/// Returns the target for a cluster with this election timeout.
///
/// The target is a fraction of the timeout, so that a saturated node still makes several round trips
/// within the timeout.
pub fn target(election: Duration) -> Duration {
    election / 5
}

/// Up to this many publishers may be served out of their fair order, so that all are served in time. That
/// is more than the workers of a bulk job, and fewer than the clients of a flood.
const BOUNDED_CALLERS: usize = 256;

/// A kind of client work. Classes that have work get equal CPU time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Class {
    /// New connections with their TLS handshakes, and requests whose heads have not been read.
    Handshake,
    Publish,
    /// Requests to subscribe, to join a room, or to read a topic's state or member list.
    Read,
    /// Reading history.
    CatchUp,
    /// Delivering new messages to subscribers that have caught up.
    Live,
}

impl Class {
    pub const ALL: [Self; 5] = [
        Self::Handshake,
        Self::Publish,
        Self::Read,
        Self::CatchUp,
        Self::Live,
    ];

    /// Returns the name in metrics and messages.
    pub fn name(self) -> &'static str {
        match self {
            Self::Handshake => "handshake",
            Self::Publish => "publish",
            Self::Read => "read",
            Self::CatchUp => "catch_up",
            Self::Live => "live",
        }
    }
}

/// A point at which work waits for a place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// Opening a session. A session holds no place, but waits while the reads of earlier sessions
    /// are queued.
    Session,
    /// Parsing a large publish request and submitting its messages.
    Bulk,
    /// Messages whose shards have no leader. The number of such messages is limited, because newly
    /// elected leaders receive all of them at once.
    Leaderless,
    /// Messages on their way to this leader.
    Publish(NodeId),
    /// Requests to this leader for positions, states and members.
    Read(NodeId),
    /// Requests to this replica for pages of history.
    Page(NodeId),
}

impl Stage {
    /// Returns the leader or replica that work at this stage calls.
    fn node(self) -> Option<NodeId> {
        match self {
            Self::Publish(node) | Self::Read(node) | Self::Page(node) => Some(node),
            Self::Session | Self::Bulk | Self::Leaderless => None,
        }
    }

    pub fn class(self) -> Class {
        match self {
            Self::Session => Class::Handshake,
            Self::Bulk | Self::Leaderless | Self::Publish(_) => Class::Publish,
            Self::Read(_) => Class::Read,
            Self::Page(_) => Class::CatchUp,
        }
    }
}

#[cfg(test)]
mod tests;
