//! Log compaction: decides when a replica writes a snapshot, and how much of its log is kept
//! afterwards.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use fanfare_core::readiness::Store;
use openraft::type_config::async_runtime::watch::WatchReceiver as _;
use openraft::{Instant as _, RaftMetrics};
use tokio::sync::OwnedSemaphorePermit;

use super::Group;
use crate::StateMachine;
use crate::disk::{blocking, is_full};
use crate::raft_types::{LogId, Types};
use crate::snapshot::{CorruptState, WriteSpeed};

/// The tail of the log that is kept for slow followers is `snapshot_after` divided by this.
const TAIL_DIVISOR: u64 = 4;
/// For live followers that are further behind, up to this multiple of `snapshot_after` is kept.
const MAX_TAIL_FACTOR: u64 = 4;
/// Once the node's log exceeds this many halves of its budget, nothing is kept for followers.
const HARD_LIMIT_HALVES: u64 = 3;
/// A follower counts as alive if it responded to this leader within this time.
const FOLLOWER_TIMEOUT: Duration = Duration::from_secs(3);
/// The time allowed for openraft to register a snapshot that has been written.
const REGISTER_TIMEOUT: Duration = Duration::from_secs(10);

/// The reason why a snapshot is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Due {
    /// The log has grown by this many bytes since the last snapshot.
    Grown(u64),
    /// The state machine wants its files written or listed anew, even if no entry was applied.
    Flush,
    /// The node's log is over budget or its disk is full, and this replica holds the largest share
    /// of the oldest segment. Or the log index is over budget, and this replica uses a large share
    /// of it.
    Full,
    /// The last snapshot or a log entry is corrupt on disk.
    Damaged,
}

/// The reason why no snapshot was written. The log is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    #[error("the group is not running here")]
    Stopped,
    /// Retry when there is free space.
    #[error("the disk has no room for a checkpoint")]
    NoRoom,
    /// The state was corrupted in memory. The replica should be restarted from disk.
    #[error("the state in memory is damaged")]
    CorruptState,
    /// The disk failed, and the node has been told to exit.
    #[error("the disk failed")]
    Disk(#[source] io::Error),
}

impl<M: StateMachine> Group<M> {
    /// Returns the number of bytes that the log has grown by since the last snapshot.
    #[must_use]
    pub fn logged(&self) -> u64 {
        self.0.snapshots.growth().logged()
    }

    /// Returns the reason why this replica should write a snapshot now, if there is one.
    #[must_use]
    pub fn due(&self) -> Option<Due> {
        if self.is_stalled() {
            return None;
        }
        let limits = self.0.store.options();
        let replica = self.0.config.replica.0;
        let purging = self.0.purging.load(Ordering::Relaxed);
        // A snapshot only helps with a corrupt entry that has been applied. It is also unnecessary
        // if a pending purge covers the entry, since openraft completes that purge once no
        // replication stream needs the range.
        let helps = |bad: u64| self.0.damage.has_applied(bad) && (purging == 0 || bad > purging);
        let bad = self.0.log.last_bad(replica).is_some_and(helps);
        if self.0.snapshots.growth().is_damaged() || bad {
            return Some(Due::Damaged);
        }
        let (_, all) = self.0.log.bytes();
        // On a full disk the log can never grow to its budget, so treat it as over budget already.
        let bound = all > self.0.store.log_budget() || self.0.log.store() == Store::Full;
        let on_disk = bound && self.0.log.oldest_holder() == Some(replica);
        if on_disk
            || self.0.log.index_bytes() > limits.index_bytes && self.0.log.uses_index_share(replica)
        {
            return Some(Due::Full);
        }
        self.has_grown().then(|| Due::Grown(self.logged()))
    }

    /// Returns true if the log has grown enough for a snapshot. Waiting for as much log as the last
    /// snapshot took bounds the write amplification.
    #[must_use]
    pub fn has_grown(&self) -> bool {
        let snapshot_after = self.0.store.options().snapshot_after;
        self.logged() >= snapshot_after.max(self.snapshot_bytes())
    }

    /// Writes a snapshot while entries continue to be applied, then purges the log that it covers,
    /// except for a short tail. Returns the index of the last entry in the snapshot.
    ///
    /// Nothing is purged before the snapshot is durable. A node writes one snapshot at a time, so
    /// this may wait for another group.
    pub async fn snapshot(&self, why: Due) -> Result<u64, SnapshotError> {
        if self.is_log_above(HARD_LIMIT_HALVES) {
            // The purge will not wait for a spare follower, which would then need the snapshot.
            self.0.spares.suspend(self.0.clock.now());
        }
        let speed = WriteSpeed::Throttled;
        let index = self.write_snapshot(speed, why == Due::Flush).await?;
        let tail_bytes = match why {
            // Keep no tail, because the goal is to free the oldest segment.
            Due::Full => 0,
            Due::Damaged if self.0.log.last_bad(self.0.config.replica.0).is_some() => 0,
            Due::Grown(_) | Due::Flush | Due::Damaged => {
                self.0.store.options().snapshot_after / TAIL_DIVISOR
            }
        };
        self.purge(tail_bytes).await?;
        Ok(index)
    }

    /// Writes a snapshot at full speed before a shutdown, so that the next start replays little of
    /// the log.
    pub async fn snapshot_for_shutdown(&self) -> Result<u64, SnapshotError> {
        self.write_snapshot(WriteSpeed::Unthrottled, false).await
    }

    /// Writes the latest checkpoint again with another list of files, which needs no room for the
    /// entries that were applied since. `list` gets the index of the checkpoint's last entry, and
    /// a function that writes the checkpoint with a new first block. It may block.
    pub async fn relist<L>(&self, list: L) -> Result<(), SnapshotError>
    where
        L: FnOnce(u64, &mut dyn FnMut(Bytes) -> io::Result<()>) -> io::Result<()> + Send + 'static,
    {
        let turn = self.turn_to_write().await?;
        let snapshots = self.0.snapshots.clone();
        let Some(old) = snapshots.current() else {
            return Ok(());
        };
        let written = blocking(&*self.0.snapshots.share().disk, move || {
            let _turn = turn;
            let index = old.meta.last_log_id.map_or(0, |id| id.index);
            Ok(list(index, &mut |first| snapshots.relist(&old, first)))
        });
        match written.await.map_err(SnapshotError::Disk)? {
            Ok(()) => Ok(()),
            // The old file is corrupt, so the next snapshot has to be written from memory.
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                self.0.snapshots.growth().damage();
                Err(SnapshotError::NoRoom)
            }
            Err(error) => Err(self.report(error)),
        }
    }

    /// Returns the size of the latest snapshot in bytes.
    #[must_use]
    pub fn snapshot_bytes(&self) -> u64 {
        self.0.snapshots.current().map_or(0, |file| file.length)
    }

    /// Purges the log through `index` once a snapshot covers it, even if followers need it.
    /// Returns false if that has not happened in time.
    pub async fn purge_through(&self, index: u64) -> bool {
        let mut metrics = self.0.raft.metrics();
        let purged = async {
            // Another task may have written the snapshot and not registered it yet. Until then,
            // openraft silently limits a purge to the previous snapshot.
            while metrics.borrow_watched().snapshot.map(|at| at.index) < Some(index) {
                metrics.changed().await.ok()?;
            }
            self.0.purging.fetch_max(index, Ordering::Relaxed);
            self.0.raft.trigger().purge_log(index).await.ok()?;
            self.0.kept.behind(index);
            while metrics.borrow_watched().purged.map(|at| at.index) < Some(index) {
                metrics.changed().await.ok()?;
            }
            self.0.log.settled(self.0.config.replica.0).await.ok()
        };
        let in_time = fanfare_host::within(self.0.clock.as_ref(), REGISTER_TIMEOUT, purged);
        in_time.await.flatten().is_some()
    }

    #[cfg(test)]
    pub(crate) fn snapshots(&self) -> &crate::snapshot::Snapshots {
        &self.0.snapshots
    }

    #[cfg(test)]
    pub(crate) fn is_running(&self) -> bool {
        self.0.raft.metrics().borrow_watched().running_state.is_ok()
    }

    /// Waits until no other snapshot of the node is being written.
    async fn turn_to_write(&self) -> Result<OwnedSemaphorePermit, SnapshotError> {
        let building = Arc::clone(&self.0.snapshots.share().building);
        let turn = building.acquire_owned().await;
        let turn = turn.map_err(|_| SnapshotError::Stopped)?;
        if self.0.snapshots.stall().is_sealed() {
            return Err(SnapshotError::Stopped);
        }
        Ok(turn)
    }

    /// Counts a snapshot that could not be written, and tells the node if its disk has failed.
    fn report(&self, error: io::Error) -> SnapshotError {
        if error.kind() == io::ErrorKind::Interrupted {
            return SnapshotError::Stopped;
        }
        let share = self.0.snapshots.share();
        share.metrics.snapshots_failed.inc();
        if is_full(&error) {
            return SnapshotError::NoRoom;
        }
        if error.get_ref().is_some_and(|why| why.is::<CorruptState>()) {
            return SnapshotError::CorruptState;
        }
        (share.on_poison)(&error);
        SnapshotError::Disk(error)
    }

    async fn write_snapshot(&self, speed: WriteSpeed, force: bool) -> Result<u64, SnapshotError> {
        let share = self.0.snapshots.share();
        let turn = self.turn_to_write().await?;
        let frozen = self
            .0
            .raft
            .with_state_machine(move |machine| {
                let frozen = machine.freeze(force);
                Box::pin(async move { frozen })
            })
            .await
            .map_err(|_| SnapshotError::Stopped)?;
        let frozen = match frozen {
            Ok(frozen) => frozen,
            Err(error) => {
                // Failing to read the state is as fatal as failing to apply an entry.
                tracing::error!(%error, replica = %self.0.config.replica, "a replica stopped");
                drop(self.0.raft.shutdown().await);
                return Err(SnapshotError::Stopped);
            }
        };
        let Some(mut frozen) = frozen else {
            return Ok(self.snapshot_index());
        };
        let settled = self.0.log.settled(self.0.config.replica.0).await;
        settled.map_err(|_| SnapshotError::Stopped)?;
        let snapshots = self.0.snapshots.clone();
        let written = blocking(&*share.disk, move || {
            let written = snapshots.write(&frozen.meta, frozen.state.as_mut(), speed);
            // The blocking work owns the permit, because the future that awaits it may be
            // cancelled.
            Ok((written, turn))
        });
        let (written, _turn) = written.await.map_err(|error| {
            share.metrics.snapshots_failed.inc();
            SnapshotError::Disk(error)
        })?;
        let file = written.map_err(|error| self.report(error))?;
        self.0.snapshots.growth().taken(frozen.logged);
        let index = file.meta.last_log_id.map_or(0, |id| id.index);
        let (group, bytes) = (self.0.config.group, file.length);
        let replica = self.0.config.replica;
        // A busy node flushes several times a second.
        match force {
            true => tracing::debug!(?group, %replica, index, bytes, "wrote a checkpoint"),
            false => tracing::info!(?group, %replica, index, bytes, "wrote a checkpoint"),
        }
        // Openraft reads the file anew for each transfer, so a rewritten one needs no registration.
        let known = self.0.raft.metrics().borrow_watched().snapshot;
        if known.is_none_or(|known| known.index < index) {
            self.0.snapshots.prepare(file);
            self.register_snapshot(index).await?;
        }
        Ok(index)
    }

    /// Registers a written snapshot with openraft, and waits until its metrics show it.
    async fn register_snapshot(&self, index: u64) -> Result<(), SnapshotError> {
        let mut metrics = self.0.raft.metrics();
        let trigger = self.0.raft.trigger().snapshot().await;
        trigger.map_err(|_| SnapshotError::Stopped)?;
        let registered = async {
            loop {
                let known = metrics.borrow_watched().snapshot;
                if known.is_some_and(|known| known.index >= index) {
                    return Ok(());
                }
                let changed = metrics.changed().await;
                changed.map_err(|_| SnapshotError::Stopped)?;
            }
        };
        let in_time =
            fanfare_host::within(self.0.clock.as_ref(), REGISTER_TIMEOUT, registered).await;
        in_time.unwrap_or(Err(SnapshotError::Stopped))
    }

    fn snapshot_index(&self) -> u64 {
        let metrics = self.0.raft.metrics();
        metrics.borrow_watched().snapshot.map_or(0, |id| id.index)
    }

    /// Purges the log that the snapshot covers, except for the newest `tail_bytes` and, up to a
    /// limit, the entries that live followers still need.
    ///
    /// If the node's log is far over budget or has a corrupt entry, purges everything that the
    /// snapshot covers. A follower that needs those entries then receives the snapshot.
    async fn purge(&self, tail_bytes: u64) -> Result<(), SnapshotError> {
        let replica = self.0.config.replica.0;
        let purged = self.0.log.extent(replica).purged.map_or(0, |at| at.index);
        let force = self.is_log_above(HARD_LIMIT_HALVES) || self.0.log.last_bad(replica).is_some();
        let leads = self.0.raft.metrics().borrow_watched().state == openraft::ServerState::Leader;
        if leads && !force && purged < self.0.purging.load(Ordering::Relaxed) {
            // The previous purge is still waiting for a follower to catch up. Raising the target
            // would only delay it further.
            return Ok(());
        }
        let upto = {
            let metrics = self.0.raft.metrics();
            let metrics = metrics.borrow_watched();
            let Some(snapshot) = metrics.snapshot else {
                return Ok(());
            };
            let before = |keep| self.0.log.last_before(replica, snapshot.index, keep);
            let due = self.0.store.options().snapshot_after;
            let longest = due.saturating_mul(MAX_TAIL_FACTOR);
            let Some(upto) = before(tail_bytes) else {
                return Ok(());
            };
            let needed = self.needed(&metrics, tail_bytes > 0);
            let needed = needed.max(before(longest).map_or(0, |last| last + 1));
            match needed.checked_sub(1) {
                _ if force => snapshot.index,
                Some(last) => upto.min(last),
                None => return Ok(()),
            }
        };
        if upto <= purged {
            return Ok(());
        }
        self.0.purging.store(upto, Ordering::Relaxed);
        let sent = self.0.raft.trigger().purge_log(upto).await;
        sent.map_err(|_| SnapshotError::Stopped)?;
        if force {
            self.0.kept.behind(upto);
        }
        Ok(())
    }

    /// Returns true if the node's log exceeds `halves` halves of its disk budget or of its index
    /// memory budget.
    fn is_log_above(&self, halves: u64) -> bool {
        let limits = self.0.store.options();
        let index = self.0.log.index_bytes() as u64;
        let above = |bytes: u64, max_bytes: u64| bytes > max_bytes.saturating_mul(halves) / 2;
        above(self.0.log.bytes().1, self.0.store.log_budget())
            || above(index, limits.index_bytes as u64)
    }

    /// Returns the first entry that a live follower still needs.
    ///
    /// Followers that need already purged entries are ignored, since they need a snapshot anyway. A
    /// follower that is receiving a snapshot needs the entries after it.
    fn needed(&self, metrics: &RaftMetrics<Types<M>>, wait_for_followers: bool) -> u64 {
        let next = |id: Option<LogId>| id.map_or(0, |id| id.index + 1);
        let there = next(metrics.purged);
        let mut needed = u64::MAX;
        for (follower, matched) in metrics.replication.iter().flatten() {
            let contact = metrics.heartbeat.as_ref().and_then(|all| all.get(follower));
            let alive =
                contact.is_some_and(|at| at.is_some_and(|at| at.elapsed() < FOLLOWER_TIMEOUT));
            let first = next(*matched);
            if let Some(sent) = self.0.transfers.to(*follower) {
                needed = needed.min(sent + 1);
            } else if wait_for_followers && alive && *follower != metrics.id && first >= there {
                needed = needed.min(first);
            }
        }
        needed
    }
}
