//! Limits how many of something, such as sessions or connections, each key may hold at once.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

/// Counts the slots that each key holds. A key without slots has no entry.
#[derive(Debug)]
pub(crate) struct Slots<K> {
    /// 0 means no limit.
    max: u32,
    rows: Mutex<BTreeMap<K, u32>>,
}

/// One slot. Dropping it releases the slot.
#[derive(Debug)]
pub(crate) struct Slot<K: Ord> {
    of: Arc<Slots<K>>,
    key: K,
}

/// The key has reached its limit, which is this number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Full(pub(crate) u32);

impl<K: Ord + Clone> Slots<K> {
    pub(crate) fn new(max: u32) -> Arc<Self> {
        let rows = Mutex::default();
        Arc::new(Self { max, rows })
    }

    /// Takes a slot for a key. Returns `None` if there is no limit.
    pub(crate) fn take(self: &Arc<Self>, key: &K) -> Result<Option<Slot<K>>, Full> {
        if self.max == 0 {
            return Ok(None);
        }
        let mut rows = self.rows.lock();
        match rows.get_mut(key) {
            Some(count) if *count >= self.max => return Err(Full(*count)),
            Some(count) => *count += 1,
            None => drop(rows.insert(key.clone(), 1)),
        }
        let (of, key) = (Arc::clone(self), key.clone());
        Ok(Some(Slot { of, key }))
    }
}

impl<K: Ord> Drop for Slot<K> {
    fn drop(&mut self) {
        let mut rows = self.of.rows.lock();
        if let Some(count) = rows.get_mut(&self.key) {
            *count -= 1;
            if *count == 0 {
                rows.remove(&self.key);
            }
        }
    }
}

#[cfg(test)]
mod tests;
