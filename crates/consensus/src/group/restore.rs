//! Replaces a replica's damaged state by a snapshot of another replica, while it keeps its log, its
//! ID and its vote.

use fanfare_core::id::ReplicaId;

use super::Group;
use crate::{StateMachine, TransportError};

impl<M: StateMachine> Group<M> {
    /// Returns true if the replica votes and appends, but applies no entries. It may be elected, so
    /// that others get its log, but it does not serve.
    #[must_use]
    pub fn is_stalled(&self) -> bool {
        self.0.snapshots.stall().is_stalled()
    }

    /// Stalls the replica until [`Self::resume`], so that a snapshot can catch up with its state.
    pub async fn stall(&self) {
        let stalled = self.0.raft.with_state_machine(|machine| {
            machine.stall();
            Box::pin(async {})
        });
        // An error means that the replica has stopped, so it applies nothing either.
        stalled.await.ok();
    }

    /// Asks `source` for its latest snapshot, and returns when the transfer has ended. That replaces
    /// the state of this stalled replica, unless it is older or the transfer fails.
    pub async fn request_snapshot(&self, source: ReplicaId) -> Result<(), TransportError> {
        self.0.handler.receiver.request(source).await
    }

    /// Applies the entries that a stalled replica has skipped. It stays stalled if one of them needs
    /// a damaged part of the state.
    pub async fn resume(&self) {
        let raft = &self.0.raft;
        let resumed = raft.with_state_machine(|machine| Box::pin(machine.resume()));
        if let Ok(Err(error)) = resumed.await {
            tracing::error!(%error, replica = %self.0.config.replica, "a replica stopped");
            drop(raft.shutdown().await);
        }
    }

    /// Sets whether the replica refuses appends and heartbeats for as long as it is stalled. Its log
    /// cannot be purged then, so it must not grow for ever.
    pub fn refuse_appends(&self, refuses: bool) {
        self.0.snapshots.stall().refuse_appends(refuses);
    }
}
