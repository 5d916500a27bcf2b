//! Decides which client work a node does next, and which it refuses (V1 to V4 in docs/contract.md).
//!
//! # Terms
//!
//! - A [`Class`] is a kind of work, and a [`Flow`] is the client that the work is for.
//! - A *turn* is one poll of a client's task. [`Turns`] orders the tasks that wait for one.
//! - A *window* limits the work in flight at one [`Stage`], such as the publishes to one leader. Work
//!   holds a [`Place`] there until its result arrives. [`Windows`] grants and refuses places.
//! - The *target* is the response time that a window aims at.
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
//! A backend sends 90 batches at once. A few begin, and the others wait unparsed. Their messages fill
//! the windows of the leaders, which shrink until acks take about as long as the target. Another
//! user's message takes an express place and waits for none of them. After 2 s the batches that still
//! wait are refused, and the backend's next ones wait for only 0.25 s.

mod baseline;
mod fair_queue;
mod flow;
mod refusals;
mod report;
mod session_gate;
mod turns;
mod window;
mod windows;

use std::time::Duration;

pub use fair_queue::Ticket;
pub use flow::Flow;
pub use refusals::{Overloaded, Wait};
pub use report::{ClassReport, Report};
pub use turns::Turns;
pub use window::{Load, Place, QUANTUM, Response};
pub use windows::{Entry, Request, Windows};

use crate::id::NodeId;

/// Returns the target for a cluster with this election timeout. Several round trips then fit into
/// the timeout, and an operator who raises it for distant nodes raises the target too.
pub fn target(election: Duration) -> Duration {
    election / 5
}

/// A kind of client work. Classes that have work get equal CPU time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Class {
    /// New connections, with their TLS handshakes and tokens.
    Handshake,
    Publish,
    /// Subscribes, joins, states and member lists.
    Read,
    /// Reading history.
    CatchUp,
    /// Serving the subscribers that are at the head.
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
    /// Opening a session. Sessions hold no place, but wait while the reads of earlier ones do.
    Session,
    /// Parsing a large publish request and submitting its messages.
    Bulk,
    /// Messages whose shards have no leader, all of which the next leaders will get at once.
    Leaderless,
    /// Messages on their way to this leader.
    Publish(NodeId),
    /// Requests to this leader for positions, states and members.
    Read(NodeId),
    /// Requests to this replica for pages of history.
    Page(NodeId),
}

impl Stage {
    /// Returns true if the stage's work is a call to one node.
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
