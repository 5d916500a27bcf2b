//! Chooses the replica to snapshot next. A node writes one snapshot at a time, the most urgent
//! first.

use std::time::Duration;

use fanfare_consensus::{Due, SnapshotError};
use fanfare_core::id::ShardId;

use crate::directory::{Directory, LocalReplica};

/// The pause after a snapshot has failed for lack of disk space.
const NO_ROOM_BACKOFF: Duration = Duration::from_secs(10);
/// The pause for one shard after a snapshot that was triggered by a full log. If that snapshot
/// freed nothing, those of other shards might.
const FULL_LOG_BACKOFF: Duration = Duration::from_secs(10);
/// The snapshot schedule of a node.
#[derive(Debug, Default)]
pub(crate) struct Snapshots {
    writing: bool,
    quiet_until: Duration,
    full: Option<(ShardId, Duration)>,
}

impl Snapshots {
    /// Returns the next snapshot that is due, unless one is being written.
    pub(crate) fn next(
        &mut self,
        directory: &Directory,
        now: Duration,
    ) -> Option<(ShardId, LocalReplica, Due)> {
        if self.writing || now < self.quiet_until {
            return None;
        }
        let all = directory.all().into_iter();
        let all = all.filter_map(|(shard, local)| local.group.due().map(|why| (shard, local, why)));
        let waits = self.full.filter(|(_, until)| now < *until);
        all.filter(|(shard, _, why)| {
            *why != Due::Full || waits.is_none_or(|(waiting, _)| waiting != *shard)
        })
        .max_by_key(|(_, _, why)| *why)
    }

    /// Records that a snapshot has started.
    pub(crate) fn begun(&mut self, shard: ShardId, why: Due, now: Duration) {
        self.writing = true;
        if why == Due::Full {
            self.full = Some((shard, now + FULL_LOG_BACKOFF));
        }
    }

    /// Records that the snapshot has finished or failed.
    pub(crate) fn ended(&mut self, written: &Result<u64, SnapshotError>, now: Duration) {
        self.writing = false;
        if matches!(written, Err(SnapshotError::NoRoom)) {
            self.quiet_until = now + NO_ROOM_BACKOFF;
        }
    }
}
