//! The webhook events of one app that are not stored, until this node sends them.

use std::collections::VecDeque;
use std::time::Duration;

use fanfare_core::outbound::SendResult;
use fanfare_core::outbound::batch::BatchLimit;
use fanfare_host::Clock;
use parking_lot::Mutex;
use tokio::sync::Notify;

const MAX_EVENTS: usize = 10_000;
const MAX_BYTES: usize = 4 << 20;
const BATCH_EVENTS: u32 = 100;
/// Only a single event can make a request larger. Web frameworks often limit a body to 100 kB.
const BATCH_BYTES: usize = 64 << 10;
/// The waits between the attempts to send the same events. After the last, the events are dropped.
const RETRY_SECS: [u64; 5] = [1, 2, 4, 8, 16];
/// Older events are dropped. Erasure does not reach this queue, so it must not keep them for long.
const MAX_AGE_MS: u64 = 600_000;

/// The wall-clock time and the JSON of an event.
type Queued = (u64, String);

#[derive(Default)]
pub(super) struct WebhookQueue {
    state: Mutex<State>,
    has_events: Notify,
}

#[derive(Default)]
struct State {
    events: VecDeque<Queued>,
    bytes: usize,
}

impl WebhookQueue {
    /// Adds an event, and returns how many were dropped for it. The oldest are dropped, so that the
    /// last subscription count that an endpoint receives is not an outdated one.
    pub(super) fn push(&self, wall_ms: u64, json: String) -> u64 {
        let (mut state, mut dropped) = (self.state.lock(), 0);
        state.bytes += json.len();
        state.events.push_back((wall_ms, json));
        while state.events.len() > MAX_EVENTS || state.bytes > MAX_BYTES {
            state.pop();
            dropped += 1;
        }
        self.has_events.notify_one();
        dropped
    }

    /// Waits for events, and takes as many as one request can have.
    pub(super) async fn next_batch(&self) -> Vec<Queued> {
        loop {
            if let Some(batch) = self.take_batch() {
                return batch;
            }
            self.has_events.notified().await;
        }
    }

    fn take_batch(&self) -> Option<Vec<Queued>> {
        let mut state = self.state.lock();
        let first = state.pop()?;
        let (mut bytes, mut batch) = (first.1.len(), vec![first]);
        while batch.len() < BATCH_EVENTS as usize
            && let Some((_, next)) = state.events.front()
            && bytes + next.len() <= BATCH_BYTES
        {
            bytes += next.len();
            batch.extend(state.pop());
        }
        Some(batch)
    }
}

impl State {
    fn pop(&mut self) -> Option<Queued> {
        self.events
            .pop_front()
            .inspect(|(_, json)| self.bytes -= json.len())
    }
}

/// Sends a batch in as many requests as `limit` needs, and returns how many events were dropped.
/// `post` takes the time of a request's first event, and its events.
pub(super) async fn send_batch<F: Future<Output = SendResult>>(
    clock: &dyn Clock,
    mut batch: &[Queued],
    limit: &mut BatchLimit,
    post: impl Fn(u64, Vec<String>) -> F,
) -> u64 {
    let (mut dropped, mut failures) = (0, 0);
    while let Some(&(time_ms, _)) = batch.first() {
        if clock.wall_ms().saturating_sub(time_ms) > MAX_AGE_MS {
            (batch, dropped) = (&batch[1..], dropped + 1);
            continue;
        }
        let count = limit.items(BATCH_EVENTS).min(batch.len() as u32);
        let (events, rest) = batch.split_at(count as usize);
        let result = post(
            time_ms,
            events.iter().map(|(_, json)| json.clone()).collect(),
        )
        .await;
        if result == SendResult::Accepted {
            limit.on_accepted(count, BATCH_EVENTS);
        } else if let Some(&seconds) = RETRY_SECS.get(failures) {
            let is_smaller = matches!(result, SendResult::Rejected(_)) && limit.on_rejected(count);
            failures += usize::from(!is_smaller);
            clock.sleep(Duration::from_secs(seconds)).await;
            continue;
        } else {
            dropped += u64::from(count);
        }
        (batch, failures) = (rest, 0);
    }
    dropped
}

#[cfg(test)]
mod tests;
