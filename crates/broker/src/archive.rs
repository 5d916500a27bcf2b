//! A replica's history on disk: its tables of rows and messages, and the work that maintains them.
//! docs/adr/021-history-on-disk.md has the reasons for this design.
//!
//! # Terms
//!
//! - A *table* is a sorted file that never changes. It *covers* a range of log entries, and has
//!   either their messages, or the values and *rows* that they changed. A row is the record of one
//!   topic, and its *extent* says which messages the topic retains.
//! - A *checkpoint* is the replica's raft snapshot. It *lists* the tables that a restart uses.
//! - The *write buffer* has the changes since the checkpoint. A *flush* writes them to new tables.
//! - A *merge* replaces tables by one without the trimmed and deleted messages. A node runs one
//!   merge at a time: the *turn to merge* is the lock `Storage::merging`.
//! - A *scrub* verifies all tables in an *audit*, and rewrites those that have something to erase.
//!   It is *paced*, which means slowed down to `history.copy_rate`.
//! - A replica *pulls* records from another replica, the *source*: to catch up (`transfer`), to
//!   replace damaged blocks (`heal`), or to free a full disk (`prune`). Tables that wait for their
//!   checkpoint are *staged*. `salvage` gives up the records that no replica can read.
//!
//! # Invariants
//!
//! - The tables hold the state as of the last durable checkpoint, and memory holds the later
//!   changes.
//! - Tables are durable before a checkpoint lists them, and stay until no checkpoint in use lists
//!   them.
//! - Only a durable checkpoint decides what a merge drops, because a restart begins with that
//!   state.
//! - A retained message that no table has is damage. It is never reported as trimmed.
//! - Replicas have different tables, so they copy records and not files.
//!
//! # Example
//!
//! Tables A and B cover the entries up to 100 and from 101 to 200, and the checkpoint is at entry
//! 200. Entry 230 deletes a topic, which readers see at once. A merge of A and B would still keep
//! the topic's messages. A flush at entry 250 adds table C and a new checkpoint, and now a merge
//! writes table D without the topic. A and B are deleted once the checkpoint lists D. After a crash
//! before that, the replica starts with A, B and C, deletes D, and replays its log from entry 251.

mod audit;
mod count;
mod fault;
mod flush;
mod heal;
mod job;
mod loaded;
mod merge;
mod pinned;
mod prune;
mod read;
mod respond;
mod salvage;
mod storage;
mod tables;
mod transfer;
mod values;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use fanfare_core::healing::Rows;
use fanfare_store::{Directory, Kind, Table};
use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;

pub(crate) use count::Counted;
pub(crate) use fault::{Damage, Fault};
pub(crate) use loaded::{adopt_tables, upload_path};
pub(crate) use pinned::PinnedFiles;
pub(crate) use read::Reader;
pub(crate) use storage::Storage;
pub(crate) use tables::Tables;
pub use tables::verify_tables;
use transfer::Staged;
pub(crate) use values::Summaries;

/// Once this many damaged tables are known, further damaged tables of messages are not recorded. A
/// later read or audit finds them again.
const MAX_DAMAGED: usize = 64;

/// The files of one replica.
pub(crate) struct Archive {
    pub(crate) storage: Arc<Storage>,
    /// The index of the last applied entry.
    pub(crate) applied: watch::Sender<u64>,
    directory: Mutex<Option<Arc<Directory>>>,
    /// The tables that reads use. A flush replaces them under the shard's write lock.
    tables: RwLock<Arc<Tables>>,
    /// The tables that the last checkpoint lists.
    listed: Mutex<Arc<Tables>>,
    /// The tables of the checkpoints that are being sent to other replicas.
    pinned: Mutex<Vec<Weak<Tables>>>,
    /// The tables of a checkpoint that is being opened from the disk or pulled from another
    /// replica. Reads do not use these tables until the checkpoint has been restored.
    staged: Mutex<Option<Staged>>,
    /// While a checkpoint is pulled from another replica, the bytes that are still to come.
    pub(crate) to_copy: Mutex<Option<u64>>,
    /// The damaged tables that are known. A key has `true` for a table of rows or `false` for a
    /// table of messages, and a log entry that the table covers.
    damage: Mutex<BTreeMap<(bool, u64), Damage>>,
    /// Held while a table of messages is healed.
    pub(crate) healing: tokio::sync::Mutex<()>,
    /// Set while a task heals the rows.
    pub(crate) is_healing_rows: AtomicBool,
    /// Set while the next entry cannot be applied, because it needs damaged rows.
    pub(crate) is_blocked: AtomicBool,
    /// If another replica's checkpoint seems too large for the disk, this replica asks the sender to count
    /// the bytes that are really needed. Until this time, it refuses such checkpoints without asking again.
    count_again_at: Mutex<Duration>,
    /// Held while a checkpoint is written or restored.
    checkpointing: Mutex<()>,
    /// All work that changes the directory holds this lock for reading. Closing the archive takes
    /// the lock for writing, to wait until the work has ended.
    writing: RwLock<()>,
    is_closed: AtomicBool,
    /// Set if the directory may have files that nothing needs.
    has_garbage: AtomicBool,
    /// Set if another replica is waiting for this replica's next checkpoint.
    is_flush_wanted: AtomicBool,
    /// The last applied entry that may have deleted messages or shortened their retention.
    freed_at: AtomicU64,
    /// The shard's header in memory, which may be ahead of the checkpoint. Only an injected bug
    /// sets the field.
    pub(crate) live_header: Mutex<Option<Arc<fanfare_core::shard::Header>>>,
}

impl Archive {
    pub(crate) fn new(storage: Arc<Storage>) -> Self {
        Self {
            storage,
            applied: watch::Sender::new(0),
            directory: Mutex::default(),
            tables: RwLock::default(),
            listed: Mutex::default(),
            pinned: Mutex::default(),
            staged: Mutex::default(),
            to_copy: Mutex::default(),
            damage: Mutex::default(),
            healing: tokio::sync::Mutex::default(),
            is_healing_rows: AtomicBool::new(false),
            is_blocked: AtomicBool::new(false),
            count_again_at: Mutex::default(),
            checkpointing: Mutex::default(),
            writing: RwLock::default(),
            is_closed: AtomicBool::new(false),
            has_garbage: AtomicBool::new(false),
            is_flush_wanted: AtomicBool::new(false),
            freed_at: AtomicU64::new(0),
            live_header: Mutex::default(),
        }
    }

    /// Returns the current tables. While the caller holds the shard's lock, the tables are
    /// consistent with the shard's state in memory.
    pub(crate) fn tables(&self) -> Arc<Tables> {
        Arc::clone(&self.tables.read())
    }

    /// Returns true if the tables differ from those that the last checkpoint lists.
    pub(crate) fn has_unlisted_tables(&self) -> bool {
        let tables = self.tables();
        tables.through.is_some() && !Arc::ptr_eq(&tables, &self.listed.lock())
    }

    pub(crate) fn is_flush_wanted(&self) -> bool {
        self.is_flush_wanted.load(Ordering::Relaxed)
    }

    fn directory(&self) -> io::Result<Arc<Directory>> {
        let open = self.directory.lock().clone();
        let open = open.filter(|_| !self.is_closed.load(Ordering::SeqCst));
        open.ok_or_else(|| io::Error::new(io::ErrorKind::Interrupted, "the replica has stopped"))
    }

    /// Applies `change` to a copy of the set of tables, and makes the copy current. The change must
    /// not alter the shard's state that the tables represent.
    fn update(&self, change: impl FnOnce(&mut Tables)) {
        let mut tables = self.tables.write();
        let mut changed = Tables::clone(&tables);
        change(&mut changed);
        *tables = Arc::new(changed);
    }

    /// Puts `new` in place of the tables `old`, which cover `entries`. The current tables stay if
    /// another task has already replaced `old`.
    fn replace(
        &self,
        kind: Kind,
        (old, entries): (&[Arc<Table>], &RangeInclusive<u64>),
        new: Option<Arc<Table>>,
    ) {
        self.update(|tables| tables.replace(kind, (old, entries), new));
        self.has_garbage.store(true, Ordering::SeqCst);
    }

    /// Records when the last complete scrub began.
    pub(crate) fn set_scrubbed(&self, wall_ms: u64) {
        self.update(|tables| tables.scrubbed_wall_ms = wall_ms);
    }

    /// If the fault reports a damaged table, records the damage and wakes the task that heals
    /// tables.
    pub(crate) fn note(&self, fault: &Fault) {
        let Fault::Damaged(damage) = fault else {
            return;
        };
        let tables = self.tables();
        // A missing record may not be damage: tables copied from a replica that was further ahead
        // lack the messages trimmed or deleted up to the entry `complete_from`. Ignore missing
        // records until this replica's checkpoint has reached that entry.
        if damage.keys.is_none() && tables.through.unwrap_or(0) < tables.complete_from {
            return;
        }
        let mut known = self.damage.lock();
        let key = (damage.kind == Kind::Rows, damage.entry);
        let has_room = known.len() < MAX_DAMAGED || damage.kind == Kind::Rows;
        if has_room && known.insert(key, damage.clone()).is_none() {
            self.storage.metrics.bad_blocks.inc();
            self.storage.damaged.notify_one();
            tracing::error!(why = damage.why, "a file of the history is damaged");
        }
    }

    /// Returns one damaged table that is not healed yet. Tables of rows come first.
    pub(crate) fn damage(&self) -> Option<Damage> {
        self.damage.lock().values().next_back().cloned()
    }

    /// Returns all damage to tables of messages that is not healed yet.
    pub(crate) fn damaged_messages(&self) -> Vec<Damage> {
        let known = self.damage.lock();
        let messages = known.values().filter(|one| one.kind == Kind::Messages);
        messages.cloned().collect()
    }

    /// Returns true if this damage is not healed yet.
    pub(crate) fn is_damaged_at(&self, damage: &Damage) -> bool {
        let key = (damage.kind == Kind::Rows, damage.entry);
        self.damage.lock().contains_key(&key)
    }

    /// Returns true if a file of rows is damaged, which only another replica's checkpoint heals.
    pub(crate) fn has_damaged_rows(&self) -> bool {
        self.damage()
            .is_some_and(|damage| damage.kind == Kind::Rows)
    }

    pub(crate) fn rows(&self) -> Rows {
        if !self.has_damaged_rows() {
            Rows::Sound
        } else if self.is_blocked.load(Ordering::Relaxed) {
            Rows::Blocking
        } else {
            Rows::Damaged
        }
    }

    /// Deletes the files that nothing needs. Returns true if only the listed tables remain.
    pub(crate) async fn collect_garbage(self: &Arc<Self>) -> Result<bool, Fault> {
        self.drop_abandoned_transfer();
        if !self.has_garbage.load(Ordering::SeqCst) {
            return Ok(true);
        }
        self.remove_garbage().await
    }

    /// Like [`Self::collect_garbage`], but looks for unneeded files even if `has_garbage` is false.
    /// A task clears the flag before it deletes files, so a cleared flag does not prove that the
    /// files are gone.
    pub(crate) async fn remove_garbage(self: &Arc<Self>) -> Result<bool, Fault> {
        if self.has_unlisted_tables() {
            return Ok(false);
        }
        self.write(|archive, directory| Ok(archive.remove_unused(directory)?))
            .await
    }

    fn remove_unused(&self, directory: &Directory) -> io::Result<bool> {
        self.has_garbage.store(false, Ordering::SeqCst);
        let is_clean = directory.remove_unused().map(|kept| kept == 0);
        if !matches!(is_clean, Ok(true)) {
            self.has_garbage.store(true, Ordering::SeqCst);
        }
        is_clean
    }
}
