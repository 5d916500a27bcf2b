//! The part of `fanfare.v1.ClusterAdmin` that manages the PostgreSQL outbox.

use fanfare_types::id::Term;

use crate::caller::{Caller, Reply};
use crate::convert::wire::{wire, wire_names};
use crate::pb::v1 as pb;

/// Manages the outbox. The implementation must check that the caller has the `admin` grant.
pub trait OutboxAdmin: Send + Sync + 'static {
    /// Returns the status of the relay, whichever node runs it.
    fn outbox_status(&self, caller: Caller) -> Reply<OutboxStatus>;

    /// Makes this cluster the owner of the tables, in place of one with the same name or of any.
    fn claim_outbox(&self, caller: Caller, from_any_owner: bool) -> Reply<()>;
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
    /// Where the tables are, without credentials.
    pub database: Option<String>,
    /// The name of the cluster that owned the tables when they were last read.
    pub owner: Option<String>,
}

/// What one node knows about the outbox.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OutboxReport {
    /// The term in which it leads shard 0, or 0. A node that does not lead is `Ok` or `Off`.
    pub term: Term,
    pub status: OutboxStatus,
}

wire! {
    OutboxStatus = pb::OutboxStatus { state, node, waiting, failed, last_error, database, owner }
    bool as from_any_owner = pb::ClaimOutboxRequest { from_any_owner }
    () as () = pb::ClaimOutboxResponse {}
}

wire_names! {
    OutboxState = pb::OutboxState { Off, Ok, Failing }
}
