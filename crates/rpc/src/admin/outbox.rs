//! The part of `fanfare.v1.ClusterAdmin` that reports on the PostgreSQL outbox.

use fanfare_types::id::Term;

use crate::caller::{Caller, Reply};
use crate::convert::wire::{wire, wire_names};
use crate::pb::v1 as pb;

/// Reports on the outbox. The implementation must check that the caller has the `admin` grant.
pub trait OutboxAdmin: Send + Sync + 'static {
    /// Returns the status of the relay, whichever node runs it.
    fn outbox_status(&self, caller: Caller) -> Reply<OutboxStatus>;
}

/// The result of the relay's last round.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OutboxState {
    /// `outbox.url` is not set.
    #[default]
    Off,
    Ok,
    Failing,
}

/// The status of the outbox.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct OutboxStatus {
    pub state: OutboxState,
    /// The name of the node that runs the relay.
    pub node: Option<String>,
    /// The rows without an error, when they were last counted.
    pub waiting: u64,
    /// The rows that cannot be published.
    pub failed: u64,
    /// Why the last round failed.
    pub last_error: Option<String>,
}

/// What one node knows about the outbox.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OutboxReport {
    /// The term in which it leads shard 0, or 0. A node that does not lead is `Ok` or `Off`.
    pub term: Term,
    pub status: OutboxStatus,
}

wire! {
    OutboxStatus = pb::OutboxStatus { state, node, waiting, failed, last_error }
}

wire_names! {
    OutboxState = pb::OutboxState { Off, Ok, Failing }
}
