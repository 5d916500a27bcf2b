//! Test hooks: named points in a membership change at which a test can stop or inspect a node, and
//! a way to corrupt a replica's state. No product logic depends on them.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use fanfare_core::id::{ReplicaId, ShardId};
use fanfare_core::shard::Shard;

/// A point between two steps of a membership change, listed in the order of a replica move.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Barrier {
    /// The metadata leader has planned a placement but has not proposed it yet.
    Planned,
    /// The placement is in the view.
    Placed,
    /// The new replica is running on its node, and is still empty.
    ReplicaStarted,
    /// The shard's leader is about to add the new replica to the group.
    LearnerChosen,
    /// The new replica has been added as a learner.
    LearnerAdded,
    /// The new replica has caught up enough to become a voter.
    CaughtUp,
    /// The joint change is committed, and the old replica has left the group.
    VotersChanged,
    /// The shard's leader is about to transfer leadership, because its own replica is leaving.
    HandingOver,
    /// The leader has seen the old replica's removal commit, but has not reported it to the
    /// metadata group yet.
    OldRemoved,
    /// The old replica has been removed from the view.
    ViewRecorded,
    /// The old replica has stopped, but its files still exist.
    Stopped,
    /// The old replica's files have been deleted.
    FilesDeleted,
    /// The metadata group is about to change its voters.
    MetaVoters,
    /// A departing node has no replicas left and is about to be removed.
    Emptied,
}

type Hook =
    dyn Fn(Barrier, Option<ShardId>) -> Pin<Box<dyn Future<Output = ()> + Send>> + Send + Sync;

type CorruptionHook = dyn Fn(ShardId, ReplicaId, &mut Shard) + Send + Sync;

/// The hooks that a test has installed. There are none by default, and clones share them.
#[derive(Clone, Default)]
pub struct Barriers {
    hook: Option<Arc<Hook>>,
    corruption_hook: Option<Arc<CorruptionHook>>,
}

impl Barriers {
    /// Calls and awaits `hook` at each barrier. Its second argument is the shard, or `None` for the
    /// metadata group.
    pub fn new<F>(hook: impl Fn(Barrier, Option<ShardId>) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        Self {
            hook: Some(Arc::new(move |barrier, shard| {
                Box::pin(hook(barrier, shard))
            })),
            corruption_hook: None,
        }
    }

    /// Calls `corruption_hook` after each entry that a replica applies. It may change the replica's state,
    /// to simulate faulty memory or a bug.
    #[must_use]
    pub fn with_corruption_hook(
        self,
        corruption_hook: impl Fn(ShardId, ReplicaId, &mut Shard) + Send + Sync + 'static,
    ) -> Self {
        Self {
            corruption_hook: Some(Arc::new(corruption_hook)),
            ..self
        }
    }

    /// Runs the corruption hook, if any, after a replica has applied an entry.
    pub fn applied(&self, shard: ShardId, replica: ReplicaId, state: &mut Shard) {
        if let Some(corruption_hook) = &self.corruption_hook {
            corruption_hook(shard, replica, state);
        }
    }

    /// Runs the hook for `barrier`, if any, and waits for it to finish.
    pub async fn pass(&self, barrier: Barrier, shard: Option<ShardId>) {
        if let Some(hook) = &self.hook {
            hook(barrier, shard).await;
        }
    }
}

impl fmt::Debug for Barriers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let set = [self.hook.is_some(), self.corruption_hook.is_some()];
        f.debug_tuple("Barriers").field(&set).finish()
    }
}
