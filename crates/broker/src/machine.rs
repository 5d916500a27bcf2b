//! The Raft state machine of a shard. It keeps `core`'s [`Shard`] behind a lock, encodes snapshots
//! block by block, and notifies the leader's actor after each entry.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use fanfare_consensus::barrier::Barriers;
use fanfare_consensus::{Codec, FrozenState, LogPosition, Malformed, StateMachine};
use fanfare_core::checksums::{self, Mark};
use fanfare_core::id::{ReplicaId, ShardId};
use fanfare_core::injected::bug;
use fanfare_core::shard::{At, Entry, Frozen, Outcome, Restore, Shard};
use fanfare_rpc::convert::stored;
use parking_lot::{Mutex, RwLock, RwLockReadGuard};
use tokio::sync::watch;

use crate::metrics::Metrics;
use crate::options::BrokerDeps;
use crate::watched::WatchedTopics;

/// A replica's state, shared between the task that applies entries and the readers. The writer
/// holds the lock for one entry, and a reader for one page.
pub(crate) struct Replica {
    /// The number of shards in the cluster.
    shards: u32,
    /// The maximum number of idempotency keys to remember.
    keys: usize,
    shard: RwLock<Shard>,
    watched: RwLock<Option<Arc<WatchedTopics>>>,
    applied: watch::Sender<u64>,
    /// The most recent checksums at the indexes where all replicas record one, newest first.
    marks: Mutex<VecDeque<Mark>>,
    /// Set while the state differs from that of the other replicas and must not be read.
    quarantined: AtomicBool,
}

/// The number of checksums that a replica keeps, for comparison with replicas that lag.
const MAX_MARKS: usize = 64;

impl Replica {
    /// Creates an empty replica for a cluster of `shards` shards that remembers up to `keys` keys.
    pub(crate) fn new(shards: u32, keys: usize) -> Self {
        Self {
            shards,
            keys,
            shard: RwLock::new(Shard::new(shards).with_keys(keys)),
            watched: RwLock::default(),
            applied: watch::Sender::new(0),
            marks: Mutex::default(),
            quarantined: AtomicBool::new(false),
        }
    }

    pub(crate) fn set_quarantined(&self, quarantined: bool) {
        self.quarantined.store(quarantined, Ordering::Relaxed);
    }

    /// Returns whether reads should go to another replica.
    pub(crate) fn is_quarantined(&self) -> bool {
        self.quarantined.load(Ordering::Relaxed)
    }

    /// Returns the checksums to compare with other replicas: the current one, and up to `limit` from
    /// the indexes where all replicas record one.
    pub(crate) fn chains(&self, shard: &Shard, limit: usize) -> Vec<Mark> {
        let now = Mark {
            index: shard.applied().index,
            chain: shard.chain(),
        };
        // Index 0 is reported both before and after the first entry. The chain tells the two apart,
        // because it is 0 only before.
        let now = Some(now).filter(|now| now.chain != 0);
        let marks = self.marks.lock();
        now.into_iter()
            .chain(marks.iter().take(limit).copied())
            .collect()
    }

    pub(crate) fn read(&self) -> RwLockReadGuard<'_, Shard> {
        self.shard.read()
    }

    /// Returns a receiver for the index of the last applied entry.
    pub(crate) fn applied(&self) -> watch::Receiver<u64> {
        self.applied.subscribe()
    }

    /// Sets the observer that is notified of each applied entry, or removes it with `None`.
    pub(crate) fn watch(&self, watched: Option<Arc<WatchedTopics>>) {
        *self.watched.write() = watched;
    }
}

/// The state machine that a shard's Raft group replicates.
pub(crate) struct ShardMachine {
    replica: Arc<Replica>,
    ids: (ShardId, ReplicaId),
    metrics: Arc<Metrics>,
    barriers: Barriers,
}

impl ShardMachine {
    pub(crate) fn new(deps: &BrokerDeps, ids: (ShardId, ReplicaId), replica: Arc<Replica>) -> Self {
        Self {
            replica,
            ids,
            metrics: Arc::clone(&deps.metrics),
            barriers: deps.barriers.clone(),
        }
    }
}

impl StateMachine for ShardMachine {
    type Command = Entry;
    type Outcome = Outcome;

    fn apply(&mut self, at: LogPosition, command: Option<&Entry>) -> Option<Outcome> {
        let place = At {
            term: at.term,
            index: at.index,
        };
        let mut shard = self.replica.shard.write();
        let outcome = match command {
            None => {
                shard.pass(place);
                None
            }
            Some(entry) => {
                // Injected bug: each replica advances time by its own clock.
                let by_own_clock = bug("B14").then(|| Entry {
                    running_ms: fanfare_host::Clock::wall_ms(&fanfare_host::RealClock::new()),
                    command: entry.command.clone(),
                });
                let entry = by_own_clock.as_ref().unwrap_or(entry);
                Some(match &*self.replica.watched.read() {
                    None => shard.apply_unwatched(place, entry),
                    Some(watched) => {
                        let (outcome, effects) = shard.apply(place, entry);
                        watched.note(at.term, &effects);
                        // Only the leader gets here, so each deletion is counted once. Benchmark
                        // topics are excluded, because their cleanup would hide accidental ones.
                        let deleted = effects
                            .deleted
                            .iter()
                            .filter(|(name, _)| !name.is_of_bench());
                        self.metrics.deleted.add(deleted.count() as u64);
                        outcome
                    }
                })
            }
        };
        self.barriers.applied(self.ids.0, self.ids.1, &mut shard);
        if checksums::is_checksum_index(at.index) {
            let mut marks = self.replica.marks.lock();
            marks.push_front(Mark {
                index: at.index,
                chain: shard.chain(),
            });
            marks.truncate(MAX_MARKS);
        }
        drop(shard);
        self.replica.applied.send_replace(at.index);
        outcome
    }

    fn freeze(&self) -> Box<dyn FrozenState> {
        let blocks = self.replica.read().freeze();
        Box::new(FrozenShard {
            blocks,
            sound: true,
        })
    }

    fn restore(&mut self, blocks: &mut dyn Iterator<Item = Bytes>) -> Result<(), Malformed> {
        let Replica { shards, keys, .. } = *self.replica;
        let mut restore = Restore::new(Shard::new(shards).with_keys(keys));
        for block in blocks {
            let block = stored::decode_block(&block).map_err(malformed)?;
            restore.take(&block).map_err(malformed)?;
        }
        let shard = restore.finish().map_err(malformed)?;
        let index = shard.applied().index;
        let mut replaced = self.replica.shard.write();
        *replaced = shard;
        self.replica.marks.lock().clear();
        drop(replaced);
        self.replica.applied.send_replace(index);
        Ok(())
    }
}

/// The stored format of a shard's log entries.
pub(crate) struct EntryCodec;

impl Codec<Entry> for EntryCodec {
    fn encode(&self, entry: &Entry) -> Bytes {
        stored::encode_entry(entry)
    }

    fn decode(&self, bytes: &Bytes) -> Result<Entry, Malformed> {
        stored::decode_entry(bytes).map_err(malformed)
    }
}

fn malformed(error: impl std::fmt::Display) -> Malformed {
    let what = error.to_string();
    Malformed { what }
}

struct FrozenShard {
    blocks: Frozen,
    sound: bool,
}

impl FrozenState for FrozenShard {
    fn next_block(&mut self) -> Option<Bytes> {
        let block = self.blocks.next()?;
        self.sound &= block.is_sound();
        self.sound.then(|| stored::encode_block(&block))
    }

    fn is_sound(&self) -> bool {
        self.sound
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_replica_reports_no_checksum() {
        let replica = Replica::new(4, 10);
        assert_eq!(replica.chains(&replica.read(), 1), []);
        // Apply the first entry of a log.
        replica.shard.write().pass(At::default());
        let marks = replica.chains(&replica.read(), 1);
        assert_eq!(marks.len(), 1);
        assert_eq!(marks[0].index, 0);
    }
}
