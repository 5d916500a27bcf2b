//! Chooses the replica to snapshot next. A node writes one snapshot at a time, the most urgent
//! first. For a shard that keeps its history in files, a snapshot is a flush and a checkpoint.

use std::collections::BTreeMap;
use std::time::Duration;

use fanfare_consensus::{Due, SnapshotError};
use fanfare_core::id::{ReplicaId, ShardId};

use crate::directory::LocalReplica;
use crate::shared::Shared;

/// The pause after a snapshot has failed for lack of disk space.
const NO_ROOM_BACKOFF: Duration = Duration::from_secs(10);
/// The pause for one shard after a snapshot that was triggered by a full log, unless its own log
/// grows. If that snapshot freed nothing, those of other shards might.
const FULL_LOG_BACKOFF: Duration = Duration::from_secs(10);
/// The longest time for which a change stays in a write buffer, or a merge stays unlisted.
const FLUSH_AFTER: Duration = Duration::from_secs(300);
/// The same for a merge while the write buffer is empty, so that a checkpoint costs next to nothing.
const LIST_AFTER: Duration = Duration::from_secs(2);

/// The snapshot schedule of a node.
#[derive(Debug, Default)]
pub(crate) struct Snapshots {
    writing: bool,
    quiet_until: Duration,
    full: Option<(ShardId, Duration)>,
    /// For each replica whose checkpoint lacks something, that checkpoint and the time since then.
    behind: BTreeMap<ReplicaId, (Option<u64>, Duration)>,
}

impl Snapshots {
    /// Returns the next snapshot that is due, unless one is being written.
    pub(crate) fn next(
        &mut self,
        shared: &Shared,
        now: Duration,
    ) -> Option<(ShardId, LocalReplica, Due)> {
        if self.writing || now < self.quiet_until {
            return None;
        }
        let all = shared.directory.all();
        let flush = self.next_flush(shared, &all, now);
        let due = all.into_iter().filter_map(|(shard, local)| {
            let why = local.group.due().filter(|why| {
                let waits = self.full.filter(|(_, until)| now < *until);
                let waits = waits.is_some_and(|(waiting, _)| waiting == shard);
                *why != Due::Full || !waits || local.group.has_grown()
            });
            let why = why.max((flush == Some(shard)).then_some(Due::Flush))?;
            Some((shard, local, why))
        });
        due.max_by_key(|(_, _, why)| *why)
    }

    /// Returns the shard with the largest write buffer of those that should be flushed.
    fn next_flush(
        &mut self,
        shared: &Shared,
        all: &[(ShardId, LocalReplica)],
        now: Duration,
    ) -> Option<ShardId> {
        let (buffered, limit) = (shared.storage.buffered(), shared.storage.buffer_limit());
        let earlier = std::mem::take(&mut self.behind);
        let due = all.iter().filter_map(|(shard, local)| {
            let (bytes, is_converted, written) = {
                let shard = local.replica.read();
                (
                    shard.buffer_bytes(),
                    shard.converted_bytes() > 0,
                    shard.written(),
                )
            };
            let archive = &local.replica.archive;
            // A stalled replica writes its own checkpoints, when none is being received.
            if local.group.is_stalled() {
                return None;
            }
            if bytes == 0 && !archive.has_unlisted_tables() && !archive.is_flush_wanted() {
                return None;
            }
            let same = earlier.get(&local.id).filter(|(old, _)| *old == written);
            let since = same.map_or(now, |(_, since)| *since);
            self.behind.insert(local.id, (written, since));
            let max_age = if bytes == 0 { LIST_AFTER } else { FLUSH_AFTER };
            // With many idempotency keys a checkpoint is large, so it waits for as much log, if the
            // buffers allow that.
            let pays = local.group.logged() >= local.group.snapshot_bytes();
            let is_full = bytes > 0 && buffered >= if pays { limit } else { limit / 2 * 3 };
            let is_old = now.saturating_sub(since) >= max_age;
            (is_full || is_old || is_converted || archive.is_flush_wanted())
                .then_some((bytes, *shard))
        });
        due.max().map(|(_, shard)| shard)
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
