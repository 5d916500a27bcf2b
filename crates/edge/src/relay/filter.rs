//! An index of the subscriptions that want only some messages of a topic, so that a run costs
//! nothing for those that it does not concern.
//!
//! Such a subscription's position lags behind the runs that it was not offered. While it is live,
//! it has been offered all that concern it up to [`Index::offered`], and may skip to there.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use fanfare_core::position::Position;

use super::run::{Block, EdgeRun};

/// The key of subscriptions without a filter, which every run has.
const UNFILTERED: u64 = u64::MAX;

/// Computes the keys of runs. All filters of a topic must use the same one.
pub trait RunKeys: Send + Sync + 'static {
    /// Adds the keys of the run's messages. This runs in a relay's task, and must not block.
    fn keys(&self, run: &EdgeRun, keys: &mut Vec<u64>);
}

/// Allows a relay to omit the runs that have none of `keys`. The wire is still offered some of
/// those, for example from history, and must decide for each message.
pub struct Filter {
    pub keys: Box<[u64]>,
    pub index: Arc<dyn RunKeys>,
}

/// The filters of one list of subscriptions.
pub(super) struct Index {
    source: Arc<dyn RunKeys>,
    /// Pairs of a key and a subscription.
    by_key: BTreeSet<(u64, u64)>,
    by_member: BTreeMap<u64, Box<[u64]>>,
    /// The end of the last block whose pass is complete.
    pub(super) offered: Option<Position>,
}

impl Index {
    pub(super) fn new(source: Arc<dyn RunKeys>, unfiltered: impl Iterator<Item = u64>) -> Self {
        Self {
            source,
            by_key: unfiltered.map(|member| (UNFILTERED, member)).collect(),
            by_member: BTreeMap::new(),
            offered: None,
        }
    }

    pub(super) fn add_unfiltered(&mut self, member: u64) {
        self.by_key.insert((UNFILTERED, member));
    }

    pub(super) fn set_keys(&mut self, member: u64, keys: Box<[u64]>) {
        self.remove(member);
        self.by_key.extend(keys.iter().map(|key| (*key, member)));
        self.by_member.insert(member, keys);
    }

    pub(super) fn remove(&mut self, member: u64) {
        let keys = self.by_member.remove(&member);
        for key in keys.as_deref().unwrap_or(&[UNFILTERED]) {
            self.by_key.remove(&(*key, member));
        }
    }

    /// Returns the source of keys if the blocks are runs that directly follow the last pass, in the
    /// same epoch. Anything else must be offered to every subscription.
    pub(super) fn source_for(&self, blocks: &[Block]) -> Option<Arc<dyn RunKeys>> {
        let follow = |at: Position, block: &Block| match block {
            Block::Run(span, _) if span.first == at.next() => Some(span.end()),
            Block::Run(..) | Block::Gap(_) => None,
        };
        blocks.iter().try_fold(self.offered?, follow)?;
        Some(Arc::clone(&self.source))
    }

    /// Returns the subscriptions that have one of the keys, in ascending order.
    pub(super) fn select(&self, keys: &[u64]) -> Vec<u64> {
        let pairs = |key: &u64| self.by_key.range((*key, 0)..=(*key, u64::MAX));
        distinct(keys.iter().flat_map(pairs).map(|pair| pair.1).collect())
    }
}

/// Returns the keys of the runs among `blocks`.
pub(super) fn keys_of(source: &dyn RunKeys, blocks: &[Block]) -> Vec<u64> {
    let mut keys = Vec::new();
    for block in blocks {
        if let Block::Run(_, run) = block {
            source.keys(run, &mut keys);
        }
    }
    keys.push(UNFILTERED);
    distinct(keys)
}

fn distinct(mut values: Vec<u64>) -> Vec<u64> {
    values.sort_unstable();
    values.dedup();
    values
}
