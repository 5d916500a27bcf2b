//! Ends a connection whose first request does not arrive in time. hyper has no timer for a TLS
//! handshake, for protocol detection, or for a client that sends nothing.
//!
//! Only the time in which the node waits for the client counts. When thousands of clients connect at
//! once, most of them are waiting for the node's part of a handshake, and would only reconnect.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Wake, Waker, ready};
use std::time::Duration;

use fanfare_host::Clock;
use futures_util::future::{BoxFuture, FutureExt as _};

use crate::connection::Connection;

/// An event that is noticed this long after the deadline shows that the node was busy or paused.
const LATE: Duration = Duration::from_millis(50);
/// How long a node that was late watches the socket once more. Tokio can fire a timer before it has
/// seen the bytes that arrived earlier.
const RECHECK: Duration = Duration::from_millis(100);
/// Maximum time by which the node's delays extend the timeout.
const MAX_EXTENSION: Duration = Duration::from_secs(60);

/// Runs `serving`. Returns `None` if the connection has not started within `timeout`.
pub(crate) async fn apply<F: Future>(
    connection: &Connection,
    timeout: Duration,
    mut serving: Pin<&mut F>,
) -> Option<F::Output> {
    let clock = &connection.context.clock;
    // The box frees the memory of the timeout at the first request.
    let mut pending = Some(Box::new(HeaderTimeout::new(&**clock, timeout)));
    poll_fn(|cx| {
        let Some(timeout) = &mut pending else {
            return serving.as_mut().poll(cx).map(Some);
        };
        let wake_up = Arc::new(WakeUp {
            task: cx.waker().clone(),
            clock: Arc::clone(clock),
            at: OnceLock::new(),
        });
        let woken_at =
            (timeout.wake_up.replace(Arc::clone(&wake_up))).and_then(|last| last.at.get().copied());
        // The socket goes first, because a request may be waiting there unread.
        let served = serving
            .as_mut()
            .poll(&mut Context::from_waker(&wake_up.into()));
        if served.is_ready() || connection.has_started() {
            pending = None;
            return served.map(Some);
        }
        timeout.on_served(&**clock, woken_at);
        timeout.poll_expired(&**clock, cx).map(|()| None)
    })
    .await
}

/// A waker that records when the socket had work for the task. The task may then wait for its turn.
struct WakeUp {
    task: Waker,
    clock: Arc<dyn Clock>,
    at: OnceLock<Duration>,
}

impl Wake for WakeUp {
    fn wake(self: Arc<Self>) {
        self.at.get_or_init(|| self.clock.now());
        self.task.wake_by_ref();
    }
}

struct HeaderTimeout {
    deadline: Duration,
    /// The deadline is never moved beyond this time.
    latest: Duration,
    /// When the node last began to wait for the client.
    waits_since: Duration,
    /// The waker of the last poll.
    wake_up: Option<Arc<WakeUp>>,
    timer: BoxFuture<'static, ()>,
    is_recheck: bool,
}

impl HeaderTimeout {
    fn new(clock: &dyn Clock, timeout: Duration) -> Self {
        let now = clock.now();
        let deadline = now.saturating_add(timeout);
        Self {
            deadline,
            latest: deadline.saturating_add(MAX_EXTENSION),
            waits_since: now,
            wake_up: None,
            timer: clock.sleep_until(deadline),
            is_recheck: false,
        }
    }

    /// Moves the deadline by the time that the client has waited for the poll that has just ended.
    fn on_served(&mut self, clock: &dyn Clock, woken_at: Option<Duration>) {
        let Some(woken_at) = woken_at else { return };
        // If the node noticed the bytes only after the deadline, they may have arrived at any time.
        let arrived = match woken_at >= self.deadline.saturating_add(LATE) {
            true => self.waits_since,
            false => woken_at.max(self.waits_since),
        };
        let now = clock.now();
        let extended = self.deadline.saturating_add(now.saturating_sub(arrived));
        (self.deadline, self.waits_since) = (extended.min(self.latest), now);
    }

    fn poll_expired(&mut self, clock: &dyn Clock, cx: &mut Context<'_>) -> Poll<()> {
        loop {
            ready!(self.timer.poll_unpin(cx));
            let now = clock.now();
            let is_late = now >= self.deadline.saturating_add(LATE);
            (self.timer, self.is_recheck) = if now < self.deadline {
                (clock.sleep_until(self.deadline), false)
            } else if is_late && !self.is_recheck {
                (clock.sleep(RECHECK), true)
            } else {
                return Poll::Ready(());
            };
        }
    }
}

#[cfg(test)]
mod tests;
