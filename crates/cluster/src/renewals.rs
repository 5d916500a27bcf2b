//! Renewal counts, which record how often a node has renewed its data directory since it started.
//! Each is stored in that directory and sent to the other nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering::Acquire};

use fanfare_consensus::Identity;
use fanfare_core::id::{Generation, NodeId};
use fanfare_host::{Disk, replace_file};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::hint::WriteLock;
use crate::pair_file;

const MAGIC: &[u8; 8] = b"ffrenew1";

/// The contents of the renewal file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Renewed {
    /// The generation that the count belongs to.
    pub(crate) generation: Generation,
    pub(crate) count: u64,
}

/// The renewal counts of this node and the others, and the signals that drive renewal.
#[derive(Debug, Default)]
pub(crate) struct Renewals {
    /// This node's count, which is already durable.
    pub(crate) count: AtomicU64,
    /// The latest generation in which each other node renewed its directory, and its count.
    others: Mutex<BTreeMap<NodeId, (Generation, u64)>>,
    pub(crate) wanted: Notify,
    /// Signals that a new count should be sent to the other nodes.
    pub(crate) news: Notify,
    pub(crate) file: WriteLock,
}

impl Renewals {
    /// Returns the durable count, which is safe to report.
    pub(crate) fn count(&self) -> u64 {
        self.count.load(Acquire)
    }

    /// Requests an immediate renewal, which makes any existing copy of the directory stale.
    pub(crate) fn request_renewal(&self) {
        self.wanted.notify_one();
    }

    /// Waits until there is a new count to report.
    pub(crate) async fn news(&self) {
        self.news.notified().await;
    }

    /// Records another node's count. A count of 0 is ignored: that process is not registered yet
    /// and may run on a copy, so it must not replace the original's count.
    pub(crate) fn note(&self, node: NodeId, generation: Generation, count: u64) {
        if count > 0 {
            let mut others = self.others.lock();
            let known = others.entry(node).or_default();
            *known = (generation, count).max(*known);
        }
    }

    /// Returns the last known count of another node in `generation`.
    pub(crate) fn of(&self, node: NodeId, generation: Generation) -> u64 {
        let known = self.others.lock().get(&node).copied();
        let known = known.filter(|(start, _)| *start == generation);
        known.map_or(0, |(_, count)| count)
    }

    /// Forgets all nodes that are not in `nodes`.
    pub(crate) fn retain(&self, nodes: &BTreeSet<NodeId>) {
        self.others.lock().retain(|node, _| nodes.contains(node));
    }
}

impl Renewed {
    /// Reads the file in `dir`. Returns `None` if it is missing or unreadable, in which case the
    /// count is not checked.
    pub(crate) fn read(disk: &dyn Disk, dir: &Path) -> Option<Self> {
        Self::decode(&pair_file::read(disk, &path(dir)).ok()?)
    }

    /// Returns the initial count for a new start.
    pub(crate) fn begin(start: Identity) -> Self {
        Self {
            generation: start.generation,
            count: 0,
        }
    }

    /// Durably writes the file in `dir`.
    pub(crate) fn write(self, disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        replace_file(disk, dir, &path(dir), &self.encode())
    }

    /// Returns the count if it belongs to `generation`. Otherwise either this file or the marker
    /// was restored from a backup, and the count proves nothing about the log.
    pub(crate) fn in_start(self, generation: Generation) -> Option<u64> {
        (self.generation == generation).then_some(self.count)
    }

    fn encode(self) -> Vec<u8> {
        pair_file::encode(MAGIC, [self.generation.0, self.count])
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let [generation, count] = pair_file::decode(MAGIC, bytes)?;
        let generation = Generation(generation);
        Some(Self { generation, count })
    }
}

fn path(dir: &Path) -> PathBuf {
    dir.join("renewed")
}

#[cfg(test)]
mod tests;
