//! The part of `fanfare.v1.ClusterAdmin` that a replay of the audit log needs.

use fanfare_types::name::TopicPattern;

use crate::caller::{Caller, Reply};
use crate::convert::wire::wire;
use crate::pb::v1 as pb;

/// Supports replays. The implementation must check that the caller has the `admin` grant.
pub trait AuditAdmin: Send + Sync + 'static {
    /// Names the clusters whose audit logs apply to this one.
    fn ancestry(&self, caller: Caller) -> Reply<Ancestry>;

    /// Records a revocation with its original time, unless the subject has a later one.
    fn repeat_revocation(&self, caller: Caller, request: PastRevocation) -> Reply<()>;

    /// Writes to the audit log that the caller has deleted all messages of an author.
    fn log_author_deletion(&self, caller: Caller, request: AuthorDeletion) -> Reply<()>;
}

/// Where a cluster has its data from. The IDs are written as in the audit log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ancestry {
    pub cluster: String,
    /// The first cluster with this history.
    pub lineage: String,
    /// The cluster whose snapshot this one was restored from, or else `lineage`.
    pub predecessor: String,
    pub is_held: bool,
    /// The Unix time of that snapshot, while the cluster is held.
    pub snapshot_ms: Option<u64>,
}

/// A revocation of the audit log. Times are in Unix milliseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PastRevocation {
    /// That of a user or of a tenant.
    pub subject: String,
    pub revoked_ms: u64,
    /// The end of its duration, if it has one.
    pub ends_ms: Option<u64>,
    /// What `revoked_ms` was according to another clock, if one disagreed.
    pub other_ms: Option<u64>,
}

/// A finished search that has deleted the messages of an author.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthorDeletion {
    pub author: String,
    pub pattern: TopicPattern,
    /// How long ago the search began. The caller's wall clock may be wrong.
    pub elapsed_ms: u64,
}

wire! {
    Ancestry = pb::Ancestry { cluster, lineage, predecessor, is_held, snapshot_ms }
    PastRevocation = pb::RepeatRevocationRequest { subject, revoked_ms, ends_ms, other_ms }
    AuthorDeletion = pb::LogAuthorDeletionRequest { author, pattern, elapsed_ms }
    () as () = pb::RepeatRevocationResponse {}
    () as () = pb::LogAuthorDeletionResponse {}
}
