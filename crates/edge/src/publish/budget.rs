//! The memory budget for the messages in flight on this node.
//!
//! A shard may use only as many bytes as it leaves free. Other shards therefore always have room,
//! however many shards have lost their majority. Such a loss is detected only later, and the
//! messages sent until then hold their bytes until they time out.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use fanfare_core::fair::{Reserve, Tenants, Traffic};
use fanfare_core::id::ShardId;
use fanfare_core::name::TopicName;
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
    /// The bytes beyond the limit and the shares, for the neighbours of a prefix that fills them.
    reserve: Arc<Semaphore>,
    reserve_bytes: u32,
    traffic: Mutex<Traffic>,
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
    reserved: Option<OwnedSemaphorePermit>,
}

#[derive(Debug)]
struct Held {
    share: Arc<Share>,
    bytes: u64,
}

impl ByteBudget {
    pub(super) fn new(limit: u32) -> Self {
        let reserve_bytes = (Reserve::ceiling(limit.into()) - u64::from(limit)) as u32;
        Self {
            reserve: Arc::new(Semaphore::new(reserve_bytes as usize)),
            reserve_bytes,
            traffic: Mutex::default(),
            free: Arc::new(Semaphore::new(limit as usize)),
            limit,
            entered: Arc::default(),
            shards: Mutex::default(),
        }
    }

    pub(super) fn taken(&self) -> usize {
        (self.limit as usize).saturating_sub(self.free.available_permits()) + self.reserved()
    }

    fn reserved(&self) -> usize {
        (self.reserve_bytes as usize).saturating_sub(self.reserve.available_permits())
    }

    /// Records a message that its publisher may send, in order to know who fills the budget.
    pub(super) fn note(&self, topic: &TopicName, bytes: u64) {
        self.traffic.lock().note(topic, bytes);
    }

    fn try_reserve(&self, topic: &TopicName, bytes: u64) -> Option<OwnedSemaphorePermit> {
        let mut traffic = self.traffic.lock();
        if bytes.saturating_add(self.reserved() as u64) > traffic.headroom(topic, self.limit.into())
        {
            return None;
        }
        let bytes = u32::try_from(bytes).ok()?;
        Arc::clone(&self.reserve).try_acquire_many_owned(bytes).ok()
    }

    /// Takes `bytes` without waiting, from the reserve if necessary and allowed.
    pub(super) fn try_take(&self, topic: &TopicName, bytes: u64) -> Option<BytePermit> {
        let take = |bytes: u32| Arc::clone(&self.free).try_acquire_many_owned(bytes).ok();
        if let Some(permit) = take(self.at_most_all(bytes)) {
            return Some(BytePermit::new(permit));
        }
        let mut room = BytePermit::new(take(0)?);
        room.add_reserved(self.try_reserve(topic, bytes)?);
        Some(room)
    }

    /// Moves a message's bytes to the reserve, so that it need not wait for its shard. Returns false if
    /// its topic has no room there.
    pub(super) fn move_to_reserve(&self, topic: &TopicName, room: &mut BytePermit) -> bool {
        let bytes = room.permit.num_permits();
        if bytes == 0 {
            return room.reserved.is_some();
        }
        let Some(reserved) = self.try_reserve(topic, bytes as u64) else {
            return false;
        };
        drop(room.permit.split(bytes));
        room.held = None;
        room.add_reserved(reserved);
        true
    }

    fn at_most_all(&self, bytes: u64) -> u32 {
        u32::try_from(bytes).map_or(self.limit, |bytes| bytes.min(self.limit))
    }

    /// Waits until `bytes` are available. A message larger than the budget takes all of it.
    pub(super) async fn take(&self, bytes: u64) -> Option<BytePermit> {
        let bytes = self.at_most_all(bytes);
        if let Ok(permit) = Arc::clone(&self.free).try_acquire_many_owned(bytes) {
            return Some(BytePermit::new(permit));
        }
        let permit = Arc::clone(&self.free).acquire_many_owned(bytes).await;
        permit.ok().map(BytePermit::new)
    }

    /// Completes once nothing is in flight.
    pub(super) async fn empty(&self) {
        // These cannot fail, because the semaphores are never closed.
        self.free.acquire_many(self.limit).await.ok();
        self.reserve.acquire_many(self.reserve_bytes).await.ok();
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

impl super::Publisher {
    pub(crate) fn set_tenants(&self, tenants: &Tenants) {
        let traffic = &self.shared.budget.traffic;
        traffic.lock().set_tenants(tenants.clone());
    }
}

impl BytePermit {
    fn new(permit: OwnedSemaphorePermit) -> Self {
        Self {
            permit,
            held: None,
            reserved: None,
        }
    }

    fn add_reserved(&mut self, more: OwnedSemaphorePermit) {
        match &mut self.reserved {
            Some(reserved) => reserved.merge(more),
            None => self.reserved = Some(more),
        }
    }

    /// Adds another permit for the same message.
    pub(super) fn merge(&mut self, more: Self) {
        self.permit.merge(more.permit);
        if let Some(reserved) = more.reserved {
            self.add_reserved(reserved);
        }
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
