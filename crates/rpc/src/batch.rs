//! Batches a stream of values: everything that is queued is sent as one message, up to a limit.

use std::collections::VecDeque;

use futures_util::Stream;
use tokio::sync::mpsc;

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

#[cfg(test)]
mod tests;
