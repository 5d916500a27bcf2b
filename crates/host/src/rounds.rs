//! Coalesces concurrent identical requests into one.
//!
//! A caller that arrives while a request is in flight waits for the next request, so a result is
//! never older than the call that receives it.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::Tasks;

/// Coalesces requests by key. At most one request for each key is in flight.
#[derive(Debug)]
pub struct RequestCoalescer<K: Ord, T> {
    /// The callers that wait for each key's next request. A key is present while its request task
    /// runs.
    waiting: Mutex<BTreeMap<K, Vec<oneshot::Sender<T>>>>,
    /// The maximum number of callers that can wait for one request.
    max_waiters: usize,
}

impl<K, T> RequestCoalescer<K, T>
where
    K: Ord + Clone + Send + 'static,
    T: Clone + Send + 'static,
{
    /// Creates a coalescer that lets up to `max_waiters` callers wait for one request.
    pub fn new(max_waiters: usize) -> Arc<Self> {
        Arc::new(Self {
            waiting: Mutex::default(),
            max_waiters,
        })
    }

    /// Returns a receiver for the result of a request that starts after this call, or `None` if too
    /// many callers are already waiting. `request` makes the request, and is passed the number of
    /// callers that share it.
    pub fn join<F: Future<Output = T> + Send + 'static>(
        self: &Arc<Self>,
        key: K,
        tasks: &Tasks,
        request: impl Fn(usize) -> F + Send + Sync + 'static,
    ) -> Option<oneshot::Receiver<T>> {
        let (result, receiver) = oneshot::channel();
        let mut waiting = self.waiting.lock();
        match waiting.get_mut(&key) {
            Some(others) if others.len() >= self.max_waiters => return None,
            Some(others) => others.push(result),
            None => {
                waiting.insert(key.clone(), vec![result]);
                tasks.spawn(RequestTask::run(Arc::clone(self), key, request));
            }
        }
        Some(receiver)
    }

    /// Takes the callers that wait for the next request. If there are none, removes the key.
    fn next(&self, key: &K) -> Option<Vec<oneshot::Sender<T>>> {
        let mut waiting = self.waiting.lock();
        let next = waiting.get_mut(key).map(std::mem::take);
        let next = next.filter(|next| !next.is_empty());
        if next.is_none() {
            waiting.remove(key);
        }
        next
    }
}

/// The task that makes one key's requests. If it panics, dropping it releases the waiting callers.
struct RequestTask<K: Ord, T> {
    rounds: Arc<RequestCoalescer<K, T>>,
    key: K,
    is_done: bool,
}

impl<K, T> RequestTask<K, T>
where
    K: Ord + Clone + Send + 'static,
    T: Clone + Send + 'static,
{
    async fn run<F: Future<Output = T>>(
        rounds: Arc<RequestCoalescer<K, T>>,
        key: K,
        request: impl Fn(usize) -> F,
    ) {
        let is_done = false;
        let mut task = Self {
            rounds,
            key,
            is_done,
        };
        while let Some(waiting) = task.rounds.next(&task.key) {
            let result = request(waiting.len()).await;
            for one in waiting {
                // Sending only fails if the caller has stopped waiting.
                one.send(result.clone()).ok();
            }
        }
        task.is_done = true;
    }
}

impl<K: Ord, T> Drop for RequestTask<K, T> {
    fn drop(&mut self) {
        if !self.is_done {
            self.rounds.waiting.lock().remove(&self.key);
        }
    }
}

#[cfg(test)]
mod tests;
