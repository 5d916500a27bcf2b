//! The memory budget for the messages in flight on this node.
//!
//! A shard may use only as many bytes as it leaves free. Other shards therefore always have room,
//! however many shards have lost their majority. Such a loss is detected only later, and the
//! messages sent until then hold their bytes until they time out.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use fanfare_core::id::ShardId;
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

#[derive(Debug)]
pub(super) struct ByteBudget {
    free: Arc<Semaphore>,
    limit: u32,
    /// The bytes of all shards. A message that is waiting to enter a shard has a permit, but is not
    /// counted here.
    entered: Arc<AtomicU64>,
    shards: Mutex<BTreeMap<ShardId, Arc<Share>>>,
}

/// One shard's part of the budget.
#[derive(Debug, Default)]
struct Share {
    bytes: AtomicU64,
    /// The same counter as [`ByteBudget::entered`].
    entered: Arc<AtomicU64>,
    left: Notify,
    /// True if a wait has timed out, and no message of the shard has completed since.
    stalled: AtomicBool,
}

/// The bytes reserved for one message. Dropping it releases them.
#[derive(Debug)]
pub struct BytePermit {
    // The permit is dropped before the share wakes its waiters, because they depend on both.
    permit: OwnedSemaphorePermit,
    held: Option<Held>,
}

#[derive(Debug)]
struct Held {
    share: Arc<Share>,
    bytes: u64,
}

impl ByteBudget {
    pub(super) fn new(limit: u32) -> Self {
        Self {
            free: Arc::new(Semaphore::new(limit as usize)),
            limit,
            entered: Arc::default(),
            shards: Mutex::default(),
        }
    }

    pub(super) fn taken(&self) -> usize {
        (self.limit as usize).saturating_sub(self.free.available_permits())
    }

    /// Waits until `bytes` are available. A message larger than the budget takes all of it.
    pub(super) async fn take(&self, bytes: u64) -> Option<BytePermit> {
        let bytes = u32::try_from(bytes).map_or(self.limit, |bytes| bytes.min(self.limit));
        let held = None;
        if let Ok(permit) = Arc::clone(&self.free).try_acquire_many_owned(bytes) {
            return Some(BytePermit { permit, held });
        }
        let permit = Arc::clone(&self.free).acquire_many_owned(bytes).await;
        permit.ok().map(|permit| BytePermit { permit, held })
    }

    /// Completes once nothing is in flight.
    pub(super) async fn empty(&self) {
        // This cannot fail, because the semaphore is never closed.
        self.free.acquire_many(self.limit).await.ok();
    }

    fn share(&self, shard: ShardId) -> Arc<Share> {
        let share = || {
            Arc::new(Share {
                entered: Arc::clone(&self.entered),
                ..Share::default()
            })
        };
        Arc::clone(self.shards.lock().entry(shard).or_insert_with(share))
    }

    /// Waits until the permit fits into the shard's share. Returns false at once if the shard is
    /// stalled.
    pub(super) async fn enter(&self, shard: ShardId, room: &mut BytePermit) -> bool {
        let share = self.share(shard);
        let bytes = room.permit.num_permits() as u64;
        let order = Ordering::Relaxed;
        // A shard with nothing in flight always fits. So a waiter always has a message to wake it.
        let fits = |held: u64| {
            let others = self.entered.load(order) + bytes;
            let fits = held == 0 || held + others <= u64::from(self.limit);
            fits.then_some(held + bytes)
        };
        loop {
            let left = share.left.notified();
            if share.bytes.fetch_update(order, order, fits).is_ok() {
                self.entered.fetch_add(bytes, order);
                room.held = Some(Held {
                    share: Arc::clone(&share),
                    bytes,
                });
                // Several messages may have completed with only one wake-up, so it is passed on.
                share.left.notify_one();
                return true;
            }
            if share.stalled.load(order) {
                return false;
            }
            left.await;
        }
    }

    /// Marks a shard as stalled, so that further messages fail without waiting.
    pub(super) fn mark_stalled(&self, shard: ShardId) {
        self.share(shard).stalled.store(true, Ordering::Relaxed);
    }
}

impl BytePermit {
    /// Adds another permit for the same message.
    pub(super) fn merge(&mut self, more: Self) {
        self.permit.merge(more.permit);
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.share.entered.fetch_sub(self.bytes, Ordering::Relaxed);
        self.share.bytes.fetch_sub(self.bytes, Ordering::Relaxed);
        self.share.stalled.store(false, Ordering::Relaxed);
        self.share.left.notify_one();
    }
}

#[cfg(test)]
mod tests;
