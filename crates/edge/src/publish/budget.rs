//! The memory budget for the messages in flight on this node, and for the bodies that are arriving.
//!
//! The admission queue keeps a busy node far below the budget, which only messages without a
//! responsive leader can fill. A shard may use only as many bytes as it leaves free, so other shards
//! always have room.

use std::collections::BTreeMap;
use std::sync::Arc;

use fanfare_core::code::Code;
use fanfare_core::id::ShardId;
use fanfare_core::receipt::Refusal;
use parking_lot::Mutex;
use tokio::sync::Notify;

pub(super) struct ByteBudget {
    limit: u64,
    taken: Mutex<Taken>,
    emptied: Notify,
}

#[derive(Default)]
struct Taken {
    messages: u64,
    by_shard: BTreeMap<ShardId, u64>,
    /// Uploads have the limit to themselves, so that slow ones cannot block complete messages.
    uploads: u64,
}

/// The bytes of one message. Dropping it releases them.
pub(super) struct BytePermit {
    budget: Arc<ByteBudget>,
    shard: ShardId,
    bytes: u64,
}

/// The bytes of a request body. Dropping it releases them.
pub struct Upload {
    budget: Arc<ByteBudget>,
    bytes: u64,
}

impl ByteBudget {
    pub(super) fn new(limit: u32) -> Arc<Self> {
        Arc::new(Self {
            limit: limit.into(),
            taken: Mutex::default(),
            emptied: Notify::new(),
        })
    }

    pub(super) fn taken(&self) -> usize {
        let taken = self.taken.lock();
        usize::try_from(taken.messages + taken.uploads).unwrap_or(usize::MAX)
    }

    /// Takes a message's bytes. The last message may exceed the limit, so that any size can pass.
    pub(super) fn take(self: &Arc<Self>, shard: ShardId, bytes: u64) -> Option<BytePermit> {
        let taken = &mut *self.taken.lock();
        let held = taken.by_shard.entry(shard).or_default();
        if *held + taken.messages >= self.limit {
            return None;
        }
        *held += bytes;
        taken.messages += bytes;
        Some(BytePermit {
            budget: Arc::clone(self),
            shard,
            bytes,
        })
    }

    pub(super) fn upload(self: &Arc<Self>) -> Upload {
        Upload {
            budget: Arc::clone(self),
            bytes: 0,
        }
    }

    /// Completes once no message is in flight.
    pub(super) async fn empty(&self) {
        loop {
            let emptied = self.emptied.notified();
            if self.taken.lock().messages == 0 {
                return;
            }
            emptied.await;
        }
    }
}

impl Drop for BytePermit {
    fn drop(&mut self) {
        let mut taken = self.budget.taken.lock();
        *taken.by_shard.entry(self.shard).or_default() -= self.bytes;
        taken.messages -= self.bytes;
        if taken.messages == 0 {
            self.budget.emptied.notify_waiters();
        }
    }
}

impl Upload {
    /// Counts bytes that have arrived.
    pub fn add(&mut self, bytes: usize) -> Result<(), Refusal> {
        let (mut taken, bytes) = (self.budget.taken.lock(), bytes as u64);
        if taken.uploads + bytes > self.budget.limit {
            let why = "this node is receiving too many large bodies (`edge.publish_bytes`)";
            return Err(Refusal::new(Code::Overloaded, why).retry_after(1_000));
        }
        taken.uploads += bytes;
        self.bytes += bytes;
        Ok(())
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        if self.bytes > 0 {
            self.budget.taken.lock().uploads -= self.bytes;
        }
    }
}

#[cfg(test)]
mod tests;
