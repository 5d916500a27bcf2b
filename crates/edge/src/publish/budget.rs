//! Room for the drafts that are in flight: so many bytes of a node, of which a shard takes as much as it leaves to
//! the others, and no more. So there is always room for them, however many shards have lost their majority: that shows
//! only later, and what was sent until then stays until its time is over.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use fanfare_core::id::ShardId;
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

/// All of it.
#[derive(Debug)]
pub(super) struct ByteBudget {
    free: Arc<Semaphore>,
    most: u32,
    /// Bytes on their way to shards. Those that wait for it have room, and are none of them.
    entered: Arc<AtomicU64>,
    shards: Mutex<BTreeMap<ShardId, Arc<Share>>>,
}

/// What one shard has of it.
#[derive(Debug, Default)]
struct Share {
    bytes: AtomicU64,
    /// Of all shards.
    entered: Arc<AtomicU64>,
    left: Notify,
    /// Somebody has waited in vain, and nothing has left since.
    stands: AtomicBool,
}

/// Room for one draft. Dropped, it is free again.
#[derive(Debug)]
pub struct BytePermit {
    // Free before the share is told: whoever waits for that looks at both.
    permit: OwnedSemaphorePermit,
    held: Option<Held>,
}

#[derive(Debug)]
struct Held {
    share: Arc<Share>,
    bytes: u64,
}

impl ByteBudget {
    pub(super) fn new(most: u32) -> Self {
        Self {
            free: Arc::new(Semaphore::new(most as usize)),
            most,
            entered: Arc::default(),
            shards: Mutex::default(),
        }
    }

    pub(super) fn taken(&self) -> usize {
        (self.most as usize).saturating_sub(self.free.available_permits())
    }

    /// Completes once there is room for so many bytes. A draft above the limit takes all of it.
    pub(super) async fn take(&self, bytes: u64) -> Option<BytePermit> {
        let bytes = u32::try_from(bytes).map_or(self.most, |bytes| bytes.min(self.most));
        let held = None;
        if let Ok(permit) = Arc::clone(&self.free).try_acquire_many_owned(bytes) {
            return Some(BytePermit { permit, held });
        }
        let permit = Arc::clone(&self.free).acquire_many_owned(bytes).await;
        permit.ok().map(|permit| BytePermit { permit, held })
    }

    /// Completes once nothing is in flight.
    pub(super) async fn empty(&self) {
        // The semaphore is never closed, so an error cannot be.
        self.free.acquire_many(self.most).await.ok();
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

    /// Completes once the shard may have this room, too; false at once where waiting is in vain.
    pub(super) async fn enter(&self, shard: ShardId, room: &mut BytePermit) -> bool {
        let share = self.share(shard);
        let bytes = room.permit.num_permits() as u64;
        let order = Ordering::Relaxed;
        // As much as this leaves. Without any of its own a shard always gets in, so whoever waits is woken.
        let fits = |held: u64| {
            let others = self.entered.load(order) + bytes;
            let fits = held == 0 || held + others <= u64::from(self.most);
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
                // Several may have left before anybody looked.
                share.left.notify_one();
                return true;
            }
            if share.stands.load(order) {
                return false;
            }
            left.await;
        }
    }

    /// Nothing of the shard has left for as long as anybody waits.
    pub(super) fn stands(&self, shard: ShardId) {
        self.share(shard).stands.store(true, Ordering::Relaxed);
    }
}

impl BytePermit {
    /// Adds what was taken for the same draft.
    pub(super) fn merge(&mut self, more: Self) {
        self.permit.merge(more.permit);
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.share.entered.fetch_sub(self.bytes, Ordering::Relaxed);
        self.share.bytes.fetch_sub(self.bytes, Ordering::Relaxed);
        self.share.stands.store(false, Ordering::Relaxed);
        self.share.left.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn shards_that_answer_nothing_leave_room_for_the_others() {
        let budget = ByteBudget::new(60);
        let flood = |shard| {
            let one = || {
                let mut room = budget.take(1).now_or_never()??;
                let entered = budget.enter(ShardId(shard), &mut room).now_or_never();
                entered.filter(|entered| *entered).map(|_| room)
            };
            std::iter::from_fn(one).collect::<Vec<_>>()
        };
        let stuck = [1, 2, 3].map(flood);
        assert_eq!(
            stuck.each_ref().map(Vec::len),
            [30, 15, 8],
            "each as much as it leaves free"
        );
        assert_eq!(flood(4).len(), 4);
        drop(stuck);
        assert_eq!(budget.taken(), 0);
        assert_eq!(flood(1).len(), 30, "what waited is over");
    }

    #[tokio::test]
    async fn who_comes_for_a_busy_shard_waits_until_something_of_it_is_over() {
        let budget = ByteBudget::new(10);
        let mut first = budget.take(5).await.unwrap();
        budget.enter(ShardId(1), &mut first).await;
        let mut second = budget.take(1).await.unwrap();
        let mut waits = Box::pin(budget.enter(ShardId(1), &mut second));
        assert!(waits.as_mut().now_or_never().is_none());
        drop(first);
        assert!(waits.await);
    }

    #[tokio::test]
    async fn whoever_waits_takes_nothing_from_those_under_way() {
        let budget = ByteBudget::new(12);
        let take = async || budget.take(1).await.unwrap();
        let mut under_way = Vec::new();
        for _ in 0..6 {
            let mut room = take().await;
            budget.enter(ShardId(1), &mut room).await;
            under_way.push(room);
        }
        let mut waiting = Vec::new();
        for _ in 0..6 {
            waiting.push(take().await);
        }
        // As many come as go, though nothing is free.
        for room in &mut waiting {
            assert!(budget.enter(ShardId(1), room).now_or_never().is_none());
            under_way.pop();
            let entered = budget.enter(ShardId(1), room).now_or_never();
            assert_eq!(entered, Some(true));
        }
    }

    #[tokio::test]
    async fn where_nothing_leaves_nobody_waits_any_more() {
        let budget = ByteBudget::new(4);
        let mut under_way = budget.take(2).await.unwrap();
        budget.enter(ShardId(1), &mut under_way).await;
        let mut next = budget.take(1).await.unwrap();
        assert!(budget.enter(ShardId(1), &mut next).now_or_never().is_none());
        budget.stands(ShardId(1));
        assert!(!budget.enter(ShardId(1), &mut next).await);
        drop(under_way);
        assert!(budget.enter(ShardId(1), &mut next).await);
    }
}
