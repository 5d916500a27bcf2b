//! A replica's work on its files: loading and evicting rows, checkpoints, merges, and recovering
//! from damage.

use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::name::TopicName;
use fanfare_core::rule::Class;
use fanfare_core::shard::{Block, Flush, Reading, Unreadable};
use fanfare_core::topic::Topic;

use crate::files::{Damage, Fault, Reader, Tables};
use crate::group::Replica;
use crate::world::World;

/// What a replica restarts from. Without history on disk, it has no tables.
#[derive(Clone)]
pub(crate) struct Checkpoint {
    pub(crate) applied: usize,
    pub(crate) blocks: Vec<Block>,
    pub(crate) tables: Tables,
}

/// A checkpoint that is being written, while later entries are applied.
pub(crate) struct Unwritten {
    applied: usize,
    blocks: Vec<Block>,
    flush: Option<Flush>,
}

/// The sizes of a node's storage. They are small, so that they are reached.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StorageLimits {
    /// The size of the write buffer that causes a flush.
    pub(crate) buffer: u64,
    /// The number of unchanged rows that stay in memory.
    pub(crate) rows: u64,
    /// A shard's share of `history.disk`.
    pub(crate) share: u64,
    /// The number of replaced rule tables at which a leader starts a sweep.
    pub(crate) sweep_at: usize,
}

impl Replica {
    pub(crate) fn reader(&self) -> Reader<'_> {
        Reader {
            tables: &self.tables,
            damage: self.damage.as_ref(),
        }
    }

    pub(crate) fn has_damaged_rows(&self) -> bool {
        matches!(self.damage, Some(Damage::Row(_)))
    }

    pub(crate) fn can_load(&self, name: &TopicName) -> bool {
        !matches!(&self.damage, Some(Damage::Row(damaged)) if damaged == name)
            || self.rows.is_loaded(name)
    }

    /// Returns the class of a topic that has a row or was forgotten, without loading it.
    pub(crate) fn stored_class(&self, name: &TopicName) -> Option<Class> {
        let filed = self.tables.row(name).filter(|_| !self.rows.is_loaded(name));
        let resident = || self.rows.get(name).map(|info| info.rules.class);
        filed.map(|row| row.class).or_else(resident)
    }

    /// Visits up to `limit` topics after `after`. Returns the name after which to continue.
    pub(crate) fn scan(
        &self,
        after: Option<&TopicName>,
        limit: usize,
        visit: impl FnMut(&TopicName, &Topic),
    ) -> Option<TopicName> {
        let mut filed = self.tables.rows_after(after);
        filed.truncate(limit);
        let last = filed.last().filter(|_| filed.len() == limit);
        let through = last.map(|(name, _)| name.clone());
        self.rows
            .scan((after, through.as_ref()), filed, limit, visit)
    }
}

impl World {
    /// Loads a topic's row. Returns false if it is damaged.
    pub(crate) fn load(&mut self, shard: ShardId, node: NodeId, name: &TopicName) -> bool {
        let replica = self.replica_mut(shard, node);
        if replica.rows.is_loaded(name) {
            return true;
        }
        if !replica.can_load(name) {
            self.oracle.reach("damage: a row is unreadable");
            return false;
        }
        let row = replica.tables.row(name).cloned();
        let place = match row {
            Some(_) => "rows: loaded",
            None => "rows: found absent",
        };
        replica.rows.load(name.clone(), row);
        self.oracle.reach(place);
        true
    }

    /// Drops unchanged rows beyond `max_rows`, except those of topics with a feed.
    pub(crate) fn evict(&mut self, shard: ShardId, node: NodeId, max_rows: u64) {
        let Replica { rows, lead, .. } = self.replica_mut(shard, node);
        let has_feed = |name: &TopicName| {
            lead.as_ref()
                .is_some_and(|it| it.topics.get(name).is_some())
        };
        rows.evict_rows(max_rows, has_feed);
    }

    /// Runs a query on a topic: `in_memory` if that suffices, and otherwise `on_disk`. Returns
    /// `None` if the files cannot be read.
    pub(crate) fn query<T>(
        &mut self,
        (shard, node): (ShardId, NodeId),
        name: &TopicName,
        in_memory: impl FnOnce(&fanfare_core::shard::Shard) -> Result<T, Unreadable>,
        on_disk: impl FnOnce(&Reading, &Reader<'_>) -> Result<T, Fault>,
    ) -> Option<Result<T, Unreadable>> {
        if !self.load(shard, node, name) {
            return None;
        }
        let replica = &self.groups[&shard].replicas[&node];
        let result = in_memory(&replica.rows);
        if !matches!(result, Err(Unreadable::OnDisk)) {
            return Some(result);
        }
        let reading = replica.rows.reading(name).expect("a paged topic");
        let read = on_disk(&reading, &replica.reader());
        self.oracle.reach("read: from files");
        read.inspect_err(|fault| self.on_fault(node, fault))
            .ok()
            .map(Ok)
    }

    pub(crate) fn on_fault(&mut self, node: NodeId, fault: &Fault) {
        match fault {
            Fault::Damaged => self.oracle.reach("damage: a message is unreadable"),
            Fault::Lost(topic, entry) => {
                let proof = format!("{topic}: no file of {node} has a message of entry {entry}");
                self.oracle.fail("LOST", proof);
            }
        }
    }

    /// Returns true if a replica's write buffer is full, or its checkpoint is being written.
    pub(crate) fn flush_due(&self, replica: &Replica) -> bool {
        replica.unwritten.is_some() || replica.rows.buffer_bytes() > self.storage.buffer
    }

    /// Finishes the checkpoint that is being written, or else begins one.
    pub(crate) fn flush(&mut self, shard: ShardId, node: NodeId) {
        let replica = self.replica_mut(shard, node);
        let Some(unwritten) = replica.unwritten.take() else {
            replica.unwritten = Some(Unwritten {
                applied: replica.applied,
                blocks: replica.rows.freeze().collect(),
                flush: replica.rows.flush(),
            });
            return;
        };
        let is_overtaken = unwritten.applied < replica.applied;
        if let Some(flush) = &unwritten.flush {
            replica.tables.write(flush);
            if let Some(lead) = &replica.lead {
                let with_feeds = lead.topics.iter().map(|(name, _)| name);
                replica.rows.keep_loaded(with_feeds);
            }
            replica.rows.flushed(flush);
        }
        replica.disk = Some(Checkpoint {
            applied: unwritten.applied,
            blocks: unwritten.blocks,
            tables: replica.tables.clone(),
        });
        if unwritten.flush.is_some() {
            self.trace(|| format!("{node} has flushed {shard} up to {}", unwritten.applied));
            self.evict(shard, node, self.storage.rows);
            if is_overtaken {
                self.oracle.reach("flush: entries are applied meanwhile");
            }
        }
    }

    /// Writes a checkpoint that has all applied entries.
    pub(crate) fn snapshot(&mut self, shard: ShardId, node: NodeId) {
        if self.replica_mut(shard, node).unwritten.is_some() {
            self.flush(shard, node);
        }
        self.flush(shard, node);
        self.flush(shard, node);
    }

    /// Merges the rows, or a random range of the tables of messages.
    pub(crate) fn merge(&mut self, shard: ShardId, node: NodeId) {
        let count = self.replica_mut(shard, node).tables.messages.len();
        let start = self.rng.below(count);
        let range = start..count.min(start + 1 + self.rng.below(4));
        let with_rows = self.rng.one_in(3);
        let replica = self.replica_mut(shard, node);
        let inputs = &replica.tables.messages[range.clone()];
        let is_damaged = inputs.iter().any(|it| it.has(replica.damage.as_ref()));
        if count == 0 || is_damaged || replica.has_damaged_rows() {
            return;
        }
        let before = replica.tables.bytes();
        if with_rows {
            replica.tables.merge_rows();
        }
        replica.tables.merge_messages(range.clone());
        if replica.tables.bytes() < before {
            self.oracle.reach("merge: frees space");
        }
        self.trace(|| format!("{node} merges the tables {range:?} of {shard}"));
    }

    /// Damages a row or a message of a replica, if all others of its shard are sound.
    pub(crate) fn damage(&mut self, shard: ShardId, node: NodeId) {
        let group = &self.groups[&shard];
        if group.voters.len() < 3 || group.replicas.values().any(|it| it.damage.is_some()) {
            return;
        }
        let tables = &group.replicas[&node].tables;
        let mut rows = tables.rows_after(None);
        let keys = tables.messages.iter().flat_map(|it| it.records.keys());
        let mut keys: Vec<_> = keys.collect();
        // Damage to the topics that clients use is found sooner.
        if !self.rng.one_in(4) {
            rows.retain(|(name, _)| self.topics.contains(name));
            keys.retain(|(name, ..)| self.topics.contains(name));
        }
        let damage = match self.rng.below(3) {
            0 => self.rng.pick(&rows).map(|(name, _)| Damage::Row(name)),
            1 => self.rng.pick(&keys).cloned().map(Damage::Record),
            _ => self.rng.pick(&keys).cloned().map(Damage::Hole),
        };
        self.trace(|| format!("{node} has {damage:?} in {shard}"));
        let topic = damage.as_ref().map(|damage| damage.topic().clone());
        self.replica_mut(shard, node).damage = damage;
        if let Some(topic) = topic {
            self.evict(shard, node, 0);
            self.browse(shard, node, &topic);
        }
    }

    /// Heals a damaged message, or replaces a replica with damaged rows by a copy of another.
    pub(crate) fn mend(&mut self, shard: ShardId) {
        let group = &self.groups[&shard];
        let mut running = group.voters.clone();
        running.retain(|node| self.is_up(*node));
        let with_damage = |wanted: bool| {
            let mut nodes = running.iter().copied();
            nodes.find(|node| group.replicas[node].damage.is_some() == wanted)
        };
        let Some((node, sound)) = with_damage(true).zip(with_damage(false)) else {
            return;
        };
        self.trace(|| format!("{sound} mends {node} in {shard}"));
        if self.replica_mut(shard, node).has_damaged_rows() {
            if self.groups[&shard].leader == Some(node) {
                self.elect(shard, sound, usize::MAX, true);
            }
            self.notice(shard, node);
            self.replica_mut(shard, node).tables = Tables::default();
            self.send_checkpoint(shard, sound, node);
            self.oracle.reach("damage: a replica is rebuilt");
        }
        self.replica_mut(shard, node).damage = None;
    }
}
