//! Batches a stream of values: everything that is queued is sent as one message, up to a limit.

use std::collections::VecDeque;

use futures_util::Stream;
use tokio::sync::mpsc;
use tokio::task::coop::{consume_budget, unconstrained};

/// The maximum number of values per message.
const MAX_COUNT: usize = 512;
/// A batch is closed once its values cost this many bytes.
pub(crate) const MAX_BYTES: u64 = 1 << 20;

struct State<T> {
    queue: mpsc::Receiver<T>,
    /// Values taken from the queue but not sent yet, fewer than `MAX_COUNT`.
    taken: VecDeque<T>,
}

/// Returns the values of `queue` in order, as a stream of batches that ends when the queue closes.
pub(crate) fn batches<T: Send + 'static>(
    queue: mpsc::Receiver<T>,
    cost: fn(&T) -> u64,
) -> impl Stream<Item = Vec<T>> + Send + 'static {
    let state = State {
        queue,
        taken: VecDeque::new(),
    };
    futures_util::stream::unfold(state, move |mut state| async move {
        if state.taken.is_empty() {
            let mut taken = Vec::new();
            if state.queue.recv_many(&mut taken, MAX_COUNT).await == 0 {
                return None;
            }
            state.taken = taken.into();
        }
        let mut batch = Vec::with_capacity(state.taken.len());
        let mut bytes = 0;
        while bytes < MAX_BYTES
            && let Some(value) = state.taken.pop_front()
        {
            bytes += cost(&value);
            batch.push(value);
        }
        Some((batch, state))
    })
}

/// Runs `batch`, which must be bounded, for one unit of the task's cooperative budget.
///
/// Tokio makes a task yield after 128 operations on channels and semaphores. A link that carries the
/// messages of all clients would then move no more in a turn than each client does. Under load its
/// batches would stay small, and each small log entry costs every replica CPU time.
pub async fn as_one_operation<T>(batch: impl Future<Output = T>) -> T {
    consume_budget().await;
    unconstrained(batch).await
}

/// Puts the values of a received batch into `queue`. Returns false if that is closed.
pub(crate) async fn send_all<T>(
    queue: &mpsc::Sender<T>,
    batch: impl IntoIterator<Item = T>,
) -> bool {
    as_one_operation(async {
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
