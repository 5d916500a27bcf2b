//! Holds the cluster when this node starts on a cold copy.

use std::sync::Arc;

use fanfare_core::shard::repair_seconds;
use fanfare_core::view::{Command, Outcome, View};
use fanfare_host::within;

use crate::cold_copy::{self, ColdCopy};
use crate::shared::Shared;
use crate::{ClusterHandle, StartError};

impl Shared {
    /// Looks for the marker of a cold copy. Call this before asking other nodes about the directory.
    pub(crate) async fn read_cold_copy(&self) -> Result<(), StartError> {
        let read = self.disk(ColdCopy::read).await;
        let path = cold_copy::path(&self.deps.dir);
        if let Some(copy) = read.map_err(|source| StartError::ColdCopy { path, source })? {
            tracing::warn!("the data directory was adopted as a cold copy");
            self.cold_copy.get_or_init(|| copy);
        }
        Ok(())
    }

    /// Returns true while this node runs on a cold copy, and has not applied a hold for it.
    pub(crate) fn awaits_hold(&self) -> bool {
        let copy = self.cold_copy.get();
        copy.is_some_and(|copy| !copy.is_covered_by(&self.views.borrow()))
    }

    /// If this node runs on a cold copy, proposes a hold until it has applied one. The cluster must
    /// have accepted this start, so that a copy that it refuses cannot hold it.
    pub(crate) async fn record_hold(&self) {
        let Some(&copy) = self.cold_copy.get() else {
            return;
        };
        let (clock, times) = (&**self.deps.clock(), &self.config.times);
        let mut views = self.views.subscribe();
        while self.awaits_hold() {
            let command = Command::AdoptCopy {
                after: copy.held_at,
                // A shard would ignore the repair of a second in which it has already had one.
                seconds: repair_seconds(clock.wall_ms()) + 1,
            };
            match self.propose(&command, times.propose).await {
                Ok(Outcome::Refused(refusal)) => tracing::warn!(%refusal, "the hold was refused"),
                Ok(Outcome::Done { .. } | Outcome::Added { .. }) => {}
                Err(error) => tracing::debug!(%error, "the hold was not recorded yet"),
            }
            let is_covered = |view: &Arc<View>| copy.is_covered_by(view);
            let applied = async { views.wait_for(is_covered).await.is_ok() };
            within(clock, times.round, applied).await;
        }
    }
}

impl ClusterHandle {
    /// Returns true while this node runs on a cold copy, and has not applied a hold for it.
    #[must_use]
    pub fn awaits_hold(&self) -> bool {
        self.shared().awaits_hold()
    }

    /// Returns the [`View::held_at`] that the view must reach before this node's shards may start.
    /// A view that is still being replayed could otherwise lack a hold that the node has known.
    #[must_use]
    pub fn min_held_at(&self) -> u64 {
        let shared = self.shared();
        let for_copy = shared.cold_copy.get().map_or(0, |copy| copy.held_at + 1);
        for_copy.max(shared.newest_view().held_at)
    }
}
