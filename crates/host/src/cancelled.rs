//! Waits for a token that many tasks share, without locking it on every poll.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::future::FutureExt as _;
use futures_util::task::AtomicWaker;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

/// Completes once a token is cancelled, and again whenever it is polled after that.
///
/// The token's own future takes two locks of the token on each poll. This one polls the token only
/// at first and after the token has woken it, so create it once, outside a task's loop.
pub struct Cancelled {
    token: Pin<Box<WaitForCancellationFutureOwned>>,
    signal: Arc<Signal>,
}

/// The waker that the token holds in place of the task's.
struct Signal {
    /// Whether the token must be polled.
    is_due: AtomicBool,
    task: AtomicWaker,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.is_due.store(true, Ordering::Release);
        self.task.wake();
    }
}

impl Cancelled {
    /// Creates a future that waits for `token`.
    pub fn new(token: &CancellationToken) -> Self {
        Self {
            token: Box::pin(token.clone().cancelled_owned()),
            signal: Arc::new(Signal {
                is_due: AtomicBool::new(true),
                task: AtomicWaker::new(),
            }),
        }
    }

    /// Returns true if this future would complete now.
    pub fn has_happened(&mut self) -> bool {
        let is_due = &self.signal.is_due;
        if !(is_due.load(Ordering::Acquire) && is_due.swap(false, Ordering::AcqRel)) {
            return false;
        }
        let waker = Waker::from(Arc::clone(&self.signal));
        let polled = self.token.as_mut().poll(&mut Context::from_waker(&waker));
        if polled.is_ready() {
            is_due.store(true, Ordering::Release);
        }
        polled.is_ready()
    }

    /// Runs `work` until it completes. Returns `None` if the token is cancelled first.
    pub fn interrupt<F: Future + Unpin>(
        mut self,
        mut work: F,
    ) -> impl Future<Output = Option<F::Output>> + Unpin {
        std::future::poll_fn(move |cx| match self.poll_unpin(cx) {
            Poll::Ready(()) => Poll::Ready(None),
            Poll::Pending => work.poll_unpin(cx).map(Some),
        })
    }
}

impl Future for Cancelled {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        // The waker is registered first, so that a cancellation after the check is not missed.
        self.signal.task.register(cx.waker());
        match self.has_happened() {
            true => Poll::Ready(()),
            false => Poll::Pending,
        }
    }
}

impl fmt::Debug for Cancelled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cancelled").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
