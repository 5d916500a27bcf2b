//! A node's own announcements, and the updates that copy them to the keepers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{Records, Update};
use crate::id::NodeId;

/// The memory for this node's records, and the overhead of each.
const MAX_BYTES: usize = 64 << 20;
const RECORD_OVERHEAD: usize = 256;
/// An update takes no further record once it has this many bytes.
const UPDATE_BYTES: usize = 256 << 10;

/// The announcements of this node whose end has not been published yet.
#[derive(Debug, Default)]
pub struct Owner {
    records: Records,
    /// Those whose connection has ended.
    ending: BTreeSet<u64>,
    bytes: usize,
    next_id: u64,
    keepers: BTreeMap<NodeId, Progress>,
}

/// What a keeper has been sent.
#[derive(Debug, Default)]
struct Progress {
    sequence: u64,
    /// The first record that it lacks, and the earlier ones that it must remove.
    next_id: u64,
    removed: Vec<u64>,
}

impl Owner {
    /// Adds a record and returns its number, or `None` if there is no memory for it.
    pub fn add(&mut self, record: Arc<str>) -> Option<u64> {
        let (id, bytes) = (self.next_id, self.bytes + record.len() + RECORD_OVERHEAD);
        if bytes > MAX_BYTES {
            return None;
        }
        (self.next_id, self.bytes) = (id + 1, bytes);
        self.records.insert(id, record);
        Some(id)
    }

    /// Notes that a record's connection has ended. The keepers retain it until it is removed.
    pub fn end(&mut self, id: u64) {
        self.ending.insert(id);
    }

    /// Removes a record whose end has been published.
    pub fn remove(&mut self, id: u64) {
        let record = self.records.remove(&id);
        self.bytes -= record.map_or(0, |record| record.len() + RECORD_OVERHEAD);
        self.ending.remove(&id);
        for keeper in self.keepers.values_mut() {
            keeper.removed.extend((id < keeper.next_id).then_some(id));
        }
    }

    /// Returns a record that has not been removed.
    pub fn record(&self, id: u64) -> Option<Arc<str>> {
        self.records.get(&id).cloned()
    }

    /// Returns the records whose connection has not ended.
    pub fn active(&self) -> impl Iterator<Item = &Arc<str>> {
        let all = self.records.iter();
        all.filter_map(|(id, record)| (!self.ending.contains(id)).then_some(record))
    }

    /// Adds a keeper if it is new and there are records. Returns true if the caller must now begin
    /// to send it updates.
    pub fn add_keeper(&mut self, node: NodeId) -> bool {
        let is_needed = !self.records.is_empty() && !self.keepers.contains_key(&node);
        if is_needed {
            self.restart_keeper(node);
        }
        is_needed
    }

    /// Makes the next update replace a keeper's copy, after it refused or missed one.
    pub fn restart_keeper(&mut self, node: NodeId) {
        self.keepers.insert(node, Progress::default());
    }

    /// Forgets a keeper that has left the cluster.
    pub fn remove_keeper(&mut self, node: NodeId) {
        self.keepers.remove(&node);
    }

    /// Returns a keeper's next update, and whether more records follow. Returns `None`, and forgets
    /// the keeper, if there is nothing left to keep.
    pub fn next_update(&mut self, owner: u64, node: NodeId) -> Option<(Update, bool)> {
        let keeper = self.keepers.get_mut(&node)?;
        if self.records.is_empty() && keeper.removed.is_empty() {
            self.keepers.remove(&node);
            return None;
        }
        let mut update = Update {
            owner,
            sequence: keeper.sequence,
            added: Vec::new(),
            removed: std::mem::take(&mut keeper.removed),
        };
        keeper.sequence += 1;
        let mut bytes = 0;
        for (id, record) in self.records.range(keeper.next_id..) {
            if bytes >= UPDATE_BYTES {
                return Some((update, true));
            }
            bytes += record.len();
            keeper.next_id = id + 1;
            update.added.push((*id, Arc::clone(record)));
        }
        Some((update, false))
    }
}
