//! Resets an HTTP/2 stream whose client gives its response no flow-control window. The socket stays
//! writable in that case, so the write timeout of the connection never starts.
//!
//! hyper polls a body in its stream's task, until the body has nothing more or the window is full.
//! A poll of that task which ends right after the body has given data therefore shows a full window.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use fanfare_host::Clock;
use futures_util::FutureExt as _;
use hyper::body::{Frame, SizeHint};

/// With any window at all, hyper accepts a whole frame, which is then out of the timeout's reach.
/// Longer frames are therefore split. HTTP/2's default frame has this size too.
const PIECE_BYTES: usize = 16 << 10;

/// What a body did when it was last polled.
#[derive(Clone, Copy)]
enum LastPoll {
    GaveData,
    HadNothing,
}

tokio::task_local! {
    /// `None` if the current poll of the stream's task has not reached a [`TimedBody`].
    static LAST_POLL: Cell<Option<LastPoll>>;
}

/// Runs a stream until it ends, or until data of its [`TimedBody`] has waited for `timeout`.
pub(crate) async fn apply(stream: impl Future, clock: &dyn Clock, timeout: Option<Duration>) {
    let (mut stream, mut timer) = (pin!(stream), None);
    let watched = poll_fn(|cx| {
        if stream.as_mut().poll(cx).is_ready() {
            return Poll::Ready(());
        }
        match LAST_POLL.with(Cell::take) {
            Some(LastPoll::GaveData) => timer = timeout.map(|timeout| clock.sleep(timeout)),
            Some(LastPoll::HadNothing) => timer = None,
            None => {}
        }
        (timer.as_mut()).map_or(Poll::Pending, |timer| timer.poll_unpin(cx))
    });
    LAST_POLL.scope(Cell::new(None), watched).await;
}

/// A response body that reports its progress to [`apply`].
pub(crate) struct TimedBody {
    body: Body,
    /// What is left of a long frame.
    rest: Bytes,
}

impl TimedBody {
    pub(crate) fn wrap(body: Body) -> Body {
        let rest = Bytes::new();
        Body::new(Self { body, rest })
    }

    fn poll_piece(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if self.rest.is_empty() {
            let next = ready!(hyper::body::Body::poll_frame(Pin::new(&mut self.body), cx));
            match next
                .as_ref()
                .and_then(|frame| frame.as_ref().ok()?.data_ref())
            {
                Some(data) if data.len() > PIECE_BYTES => self.rest = data.clone(),
                _ => return Poll::Ready(next),
            }
        }
        let piece = match self.rest.len() > PIECE_BYTES {
            true => self.rest.split_to(PIECE_BYTES),
            // The last piece can outlive the stream's task, and must not keep the whole frame in memory.
            false => Bytes::copy_from_slice(&std::mem::take(&mut self.rest)),
        };
        Poll::Ready(Some(Ok(Frame::data(piece))))
    }
}

impl hyper::body::Body for TimedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let polled = self.poll_piece(cx);
        let outcome = match polled {
            Poll::Ready(_) => LastPoll::GaveData,
            Poll::Pending => LastPoll::HadNothing,
        };
        // A stream that runs in its connection's task has no timeout.
        LAST_POLL.try_with(|last| last.set(Some(outcome))).ok();
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let (body, rest) = (self.body.size_hint(), self.rest.len() as u64);
        (body.exact()).map_or_else(SizeHint::new, |size| SizeHint::with_exact(size + rest))
    }
}

#[cfg(test)]
mod tests;
