//! Streams of batches, which carry the values of a link without a task to pass them on.
//!
//! The task that polls a link's stream does the link's work. Between nodes that is the task of the gRPC
//! call, and within a node it is the receiver itself.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use fanfare_core::coalescing::Coalescing;
use futures_util::stream::{self, BoxStream, Stream, StreamExt as _};
use parking_lot::Mutex;
use tokio::sync::mpsc;

/// The maximum number of values per batch. Larger batches delay the heartbeats of an overloaded node.
pub const MAX_COUNT: usize = 512;
/// A batch is closed once its values cost this many bytes.
pub const MAX_BYTES: u64 = 1 << 20;
/// A sender stops gathering after this many batches, or this many turns of the other tasks.
const MAX_GATHERED: usize = 8;
const MAX_YIELDS: usize = 4;

/// The values of one direction of a link, in order.
pub type Batches<T> = BoxStream<'static, Vec<T>>;

/// Removes the values of one batch from the front of `queue`.
fn take_batch<T>(queue: &mut VecDeque<T>, cost: fn(&T) -> u64) -> Vec<T> {
    let mut bytes = 0;
    let fitting = queue.iter().take(MAX_COUNT).take_while(|value| {
        let has_room = bytes < MAX_BYTES;
        bytes += cost(value);
        has_room
    });
    let count = fitting.count();
    queue.drain(..count).collect()
}

/// Returns the values of `queue` as batches, which end when the queue closes.
pub fn batches<T: Send + 'static>(mut queue: mpsc::Receiver<T>, cost: fn(&T) -> u64) -> Batches<T> {
    let mut taken = VecDeque::new();
    let next = move |cx: &mut Context<'_>| {
        if taken.is_empty() {
            let mut received = Vec::new();
            ready!(queue.poll_recv_many(cx, &mut received, MAX_COUNT));
            taken = received.into();
        }
        Poll::Ready(Some(take_batch(&mut taken, cost)).filter(|batch| !batch.is_empty()))
    };
    stream::poll_fn(next).boxed()
}

/// The sending end of [`Batches`]. Unlike the sender of a channel, it can take back the values that
/// the link has not taken, and that were therefore never sent. Dropping it ends the batches.
pub struct Outbox<T>(Arc<Mutex<Queued<T>>>);

struct Queued<T> {
    values: VecDeque<T>,
    is_closed: bool,
    link: Option<Waker>,
    /// The owner, if it waits for room.
    owner: Option<Waker>,
}

impl<T: Send + 'static> Outbox<T> {
    /// Creates an outbox, and the batches of its values.
    pub fn new(cost: fn(&T) -> u64) -> (Self, Batches<T>) {
        let shared = Arc::new(Mutex::new(Queued {
            values: VecDeque::new(),
            is_closed: false,
            link: None,
            owner: None,
        }));
        let outbox = Self(Arc::clone(&shared));
        let next = move |cx: &mut Context<'_>| {
            let mut queued = shared.lock();
            if queued.is_closed {
                return Poll::Ready(None);
            }
            if queued.values.is_empty() {
                queued.link = Some(cx.waker().clone());
                return Poll::Pending;
            }
            let (batch, owner) = (take_batch(&mut queued.values, cost), queued.owner.take());
            drop(queued);
            owner.into_iter().for_each(Waker::wake);
            Poll::Ready(Some(batch))
        };
        (outbox, stream::poll_fn(next).boxed())
    }
}

impl<T> Outbox<T> {
    /// Queues values from `next` until it has no more, or until the outbox is closed or has `limit`.
    /// Returns how many it has queued.
    ///
    /// `owner` is the calling task, which is woken once a full outbox has room. It is not woken for
    /// the new values, so it must poll the link next if it drives that itself.
    pub fn fill(
        &self,
        limit: usize,
        owner: Option<&Waker>,
        next: impl FnMut() -> Option<T>,
    ) -> usize {
        let mut queued = self.0.lock();
        let before = queued.values.len();
        let room = if queued.is_closed {
            0
        } else {
            limit.saturating_sub(before)
        };
        queued.values.extend(std::iter::from_fn(next).take(room));
        let count = queued.values.len() - before;
        if count == room {
            queued.owner = owner.cloned();
        }
        let link = queued.link.take_if(|_| count > 0);
        drop(queued);
        let link = link.filter(|link| owner.is_none_or(|owner| !owner.will_wake(link)));
        link.into_iter().for_each(Waker::wake);
        count
    }

    /// Ends the batches, and returns the values that the link has not taken.
    pub fn close(&self) -> VecDeque<T> {
        let mut queued = self.0.lock();
        queued.is_closed = true;
        let (left, link) = (std::mem::take(&mut queued.values), queued.link.take());
        drop(queued);
        link.into_iter().for_each(Waker::wake);
        left
    }

    /// Returns true once [`Self::close`] has been called.
    pub fn is_closed(&self) -> bool {
        self.0.lock().is_closed
    }
}

impl<T> Drop for Outbox<T> {
    fn drop(&mut self) {
        self.close();
    }
}

/// Holds batches back until the other ready tasks have run, while that enlarges them.
///
/// Tokio runs a woken task next. Without this, each value would get a packet of its own, although
/// further ones are about to follow. tonic writes the batches that are ready together as one frame.
pub fn gathered<T: Send + 'static>(
    source: impl Stream<Item = Vec<T>> + Send + Unpin + 'static,
) -> Batches<T> {
    let mut source = source.fuse();
    let (mut held, mut coalescing) = (VecDeque::<Vec<T>>::new(), Coalescing::default());
    // The number of turns that the other tasks have had. It is 0 while the held batches are passed on.
    let mut yields = 0;
    let next = move |cx: &mut Context<'_>| {
        if yields > 0 {
            let known = held.len();
            // With the task's waker, the next value would cut the next turn short.
            let mut unwoken = Context::from_waker(Waker::noop());
            while held.len() < MAX_GATHERED
                && let Poll::Ready(Some(batch)) = source.poll_next_unpin(&mut unwoken)
            {
                held.push_back(batch);
            }
            if held.len() > known && held.len() < MAX_GATHERED && yields < MAX_YIELDS {
                yields += 1;
                return yield_turn(cx);
            }
            yields = 0;
            coalescing.record(held.iter().map(Vec::len).sum());
        }
        if let Some(batch) = held.pop_front() {
            return Poll::Ready(Some(batch));
        }
        let Some(batch) = ready!(source.poll_next_unpin(cx)) else {
            return Poll::Ready(None);
        };
        if !coalescing.should_wait() || batch.len() >= MAX_COUNT {
            coalescing.record(batch.len());
            return Poll::Ready(Some(batch));
        }
        held.push_back(batch);
        yields = 1;
        yield_turn(cx)
    };
    stream::poll_fn(next).boxed()
}

/// Has the task polled again after the other ready tasks, and after those that wait for a socket.
fn yield_turn<T>(cx: &mut Context<'_>) -> Poll<T> {
    if pin!(tokio::task::yield_now()).poll(cx).is_ready() {
        cx.waker().wake_by_ref();
    }
    Poll::Pending
}

/// Puts the values of a received batch into `queue`. Returns false if that is closed.
///
/// The batch counts as one operation. Tokio would make the task yield after 128 values, so a link
/// would move no more in a turn than each of its clients does.
pub(crate) async fn send_all<T>(
    queue: &mpsc::Sender<T>,
    batch: impl IntoIterator<Item = T>,
) -> bool {
    tokio::task::coop::consume_budget().await;
    tokio::task::coop::unconstrained(async {
        for value in batch {
            if queue.send(value).await.is_err() {
                return false;
            }
        }
        true
    })
    .await
}

#[cfg(test)]
mod tests;
