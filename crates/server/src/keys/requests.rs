//! Triggers fetches for tokens whose key is unknown. An issuer may sign with a new key at any time,
//! so such a token is rejected only after a later fetch has succeeded without its key. Anyone can
//! invent key names, so these fetches are rate limited, and clients are asked to retry in the
//! meantime.

use std::collections::VecDeque;
use std::fmt;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;
use std::time::Duration;

use fanfare_edge::token::Issuer;
use fanfare_host::Clock;
use futures_util::future::{BoxFuture, FutureExt as _};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::issuer::FETCH_TIMEOUT;

/// The shortest time between two fetches that tokens have caused.
pub(super) const MIN_FETCH_INTERVAL: Duration = Duration::from_secs(5);
/// How many missing keys are remembered. A forgotten one only has to wait for another fetch.
const MAX_MISSING: usize = 256;

/// The state shared by the requests that need a fetch and the task that makes it. Fetches are
/// numbered from 1.
pub(super) struct FetchRequests {
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
    /// Wakes the task when a fetch has been scheduled.
    scheduled: Notify,
    /// The number of the last fetch that has ended, successfully or not.
    ended: watch::Sender<u64>,
}

#[derive(Default)]
struct State {
    /// The numbers of the last fetch that has begun, and of the last one that has succeeded.
    begun: u64,
    succeeded: u64,
    /// When the fetch that a token is waiting for may begin.
    scheduled: Option<Duration>,
    /// The earliest time for which another one may be scheduled.
    next_allowed: Duration,
    /// For the hash of each missing key's name, the first fetch whose result decides about it.
    /// Oldest first.
    missing: VecDeque<(u64, u64)>,
}

impl State {
    /// Returns the first fetch whose result decides whether a key exists. For a new key, that is
    /// `fetch`.
    fn deciding_fetch(&mut self, key: &str, fetch: u64) -> u64 {
        let mut hasher = DefaultHasher::new();
        key.hash(&mut hasher);
        let hash = hasher.finish();
        if let Some((_, known)) = self.missing.iter().find(|(other, _)| *other == hash) {
            return *known;
        }
        if self.missing.len() == MAX_MISSING {
            self.missing.pop_front();
        }
        self.missing.push_back((hash, fetch));
        fetch
    }
}

impl FetchRequests {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            clock,
            state: Mutex::default(),
            scheduled: Notify::new(),
            ended: watch::Sender::new(0),
        }
    }

    /// Completes when a token needs a fetch and the rate limit allows it.
    pub(super) async fn due(&self) {
        loop {
            let scheduled = self.state.lock().scheduled;
            match scheduled {
                Some(at) => return self.clock.sleep_until(at).await,
                None => self.scheduled.notified().await,
            }
        }
    }

    /// Records that a fetch has started, for whatever reason. It serves all tokens seen so far.
    pub(super) fn begin(&self) {
        let mut state = self.state.lock();
        state.begun += 1;
        state.scheduled = None;
    }

    /// Records that the fetch has succeeded and its keys are in use. `previous` are the names of
    /// the keys before it: any of them that is now gone was withdrawn, and needs no further fetch.
    pub(super) fn succeeded<'a>(&self, previous: impl Iterator<Item = &'a str>) {
        let mut state = self.state.lock();
        let fetch = state.begun;
        state.succeeded = fetch;
        for key in previous {
            state.deciding_fetch(key, fetch);
        }
        self.ended.send_replace(fetch);
    }

    pub(super) fn failed(&self) {
        self.ended.send_replace(self.state.lock().begun);
    }
}

impl Issuer for FetchRequests {
    fn request_key(&self, key: &str) -> BoxFuture<'static, ()> {
        let now = self.clock.now();
        let mut state = self.state.lock();
        let next = state.begun + 1;
        let deciding = state.deciding_fetch(key, next);
        let is_running = *self.ended.borrow() < state.begun;
        let awaited = if is_running && deciding <= state.begun {
            state.begun
        } else {
            let at = now.max(state.next_allowed);
            // A key that is known to be missing may still appear, but that does not justify
            // queueing a fetch.
            let is_wanted = at == now || deciding > state.succeeded;
            if state.scheduled.is_none() && is_wanted {
                state.scheduled = Some(at);
                state.next_allowed = at.saturating_add(MIN_FETCH_INTERVAL);
                self.scheduled.notify_one();
            }
            if state.scheduled.is_none_or(|at| at > now) {
                return std::future::ready(()).boxed();
            }
            next
        };
        let (mut ended, timeout) = (self.ended.subscribe(), self.clock.sleep(FETCH_TIMEOUT));
        async move {
            tokio::select! { biased;
                _ = ended.wait_for(|ended| *ended >= awaited) => {}
                () = timeout => {}
            }
        }
        .boxed()
    }

    fn retry_after(&self, key: &str) -> Option<Duration> {
        let now = self.clock.now();
        let mut state = self.state.lock();
        let next = state.begun + 1;
        if state.deciding_fetch(key, next) <= state.succeeded {
            return None;
        }
        let wait = state.scheduled.unwrap_or(now).saturating_sub(now);
        Some(wait.max(Duration::from_secs(1)))
    }
}

impl fmt::Debug for FetchRequests {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FetchRequests")
    }
}
