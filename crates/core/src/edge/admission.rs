//! Decides which client work a node does next, and which it refuses (V1 to V4 in docs/contract.md).
//! docs/adr/028-one-admission-queue.md has the alternatives that were tried.
//!
//! # Terms
//!
//! - A [`Class`] is a kind of work, and a [`Flow`] is the client that the work is for.
//! - A *turn* is one poll of a client's task, and a *pass* is one round through the runtime's run
//!   queue. [`Turns`] chooses the tasks of each pass.
//! - A *window* limits the work in flight at one [`Stage`], such as the publishes to one leader.
//!   Work holds a [`Place`] there until its result arrives. [`Windows`] grants and refuses places.
//! - A window's *limit* is a *weight*. A message or a read weighs 1, plus 1 for each 4 KiB.
//! - A *light* flow has little in flight, and may take an *express* place in a full window.
//! - The *target* is the response time that a window aims at: 100 ms by default. The *baseline* is
//!   the time of a commit without a queue, and raises the target on slow disks and networks.
//! - A window adapts its limit after each *round*, which is about one round trip. A *period* is ten
//!   targets, and a call that gets no response stops counting after one or two periods.
//! - A publish request is *late* once it has waited for 2.5 targets, and *prompt* before that.
//!
//! # Invariants
//!
//! - Waiting work is not in the runtime's run queue, so its amount does not delay raft.
//! - Every queue alternates between flows, however many requests each flow has.
//! - A waiting request gets exactly one decision, by its deadline, unless it is cancelled.
//! - A refused request has had no effect.
//!
//! # Example
//!
//! A backend sends 90 batches at once. A few begin, and the others wait unparsed. Their messages
//! fill the windows of the leaders, which shrink until acks take about as long as the target.
//! Another user's message takes an express place and waits for no batch. After 2 s the batches that
//! still wait are refused, and the backend's next ones wait for only 0.25 s.
//!
//! A window starts with a limit of 128. If it is full and responses take 200 ms, a limit of 64
//! would meet the target, and the window goes halfway, to 96. If they take 50 ms, 256 would meet
//! the target, but a window grows by at most a quarter in a round, to 160.

mod baseline;
mod fair_queue;
mod flow;
mod refusals;
mod report;
mod saturation;
mod session_gate;
mod turns;
mod window;
mod windows;

use std::time::Duration;

pub use fair_queue::Ticket;
pub use flow::Flow;
pub use refusals::{Overloaded, Wait};
pub use report::{ClassReport, Report};
pub use saturation::Saturation;
pub use turns::Turns;
pub use window::{Load, Place, QUANTUM, Response};
pub use windows::{Entry, Request, Windows};

use crate::id::NodeId;

/// Returns the target response time for a cluster with this election timeout.
///
/// The target is a fraction of the timeout, so that several round trips fit into the timeout. An
/// operator who raises the timeout for distant nodes thereby raises the target too.
pub fn target(election: Duration) -> Duration {
    election / 5
}

/// A kind of client work. Classes that have work get equal CPU time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Class {
    /// New connections, with their TLS handshakes and tokens.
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
    /// Returns true if work at this stage is a request to one particular leader or replica.
    fn is_call(self) -> bool {
        matches!(self, Self::Publish(_) | Self::Read(_) | Self::Page(_))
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
