//! What a connection has left to do for the commands that it has read.

use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::future::{BoxFuture, FutureExt as _};
use futures_util::stream::{FuturesUnordered, StreamExt as _};

/// The number of running futures at which no more commands are read.
const MAX_RUNNING: usize = 256;

/// The unfinished work of a connection. An idle connection pays only for the pointer.
pub(super) struct Work<T>(Option<Box<Unfinished<T>>>);

struct Unfinished<T> {
    /// Each future also returns whether it was exclusive.
    running: FuturesUnordered<BoxFuture<'static, (T, bool)>>,
    exclusive: usize,
    /// The remaining commands of the current message.
    unread: Bytes,
}

impl<T> Default for Work<T> {
    fn default() -> Self {
        Self(None)
    }
}

impl<T> Work<T> {
    pub(super) fn spawn(
        &mut self,
        future: impl Future<Output = T> + Send + 'static,
        exclusive: bool,
    ) {
        let work = self.unfinished();
        work.exclusive += usize::from(exclusive);
        work.running
            .push(future.map(move |done| (done, exclusive)).boxed());
    }

    pub(super) fn set_unread(&mut self, rest: Bytes) {
        if !rest.is_empty() {
            self.unfinished().unread = rest;
        }
    }

    pub(super) fn has_unread(&self) -> bool {
        self.0.as_ref().is_some_and(|work| !work.unread.is_empty())
    }

    pub(super) fn take_unread(&mut self) -> Bytes {
        std::mem::take(&mut self.unfinished().unread)
    }

    /// Returns true if the next command must wait for a future.
    pub(super) fn is_busy(&self) -> bool {
        let work = self.0.as_ref();
        work.is_some_and(|work| work.exclusive > 0 || work.running.len() >= MAX_RUNNING)
    }

    /// Returns the output of the next future that completes. Without futures, this registers no
    /// waker, because only the connection's own task adds them.
    pub(super) fn poll_done(&mut self, cx: &mut Context<'_>) -> Poll<T> {
        let Some(work) = &mut self.0 else {
            return Poll::Pending;
        };
        if let Some((done, exclusive)) = ready!(work.running.poll_next_unpin(cx)) {
            work.exclusive -= usize::from(exclusive);
            return Poll::Ready(done);
        }
        if work.unread.is_empty() {
            self.0 = None;
        }
        Poll::Pending
    }

    fn unfinished(&mut self) -> &mut Unfinished<T> {
        self.0.get_or_insert_with(|| {
            Box::new(Unfinished {
                running: FuturesUnordered::new(),
                exclusive: 0,
                unread: Bytes::new(),
            })
        })
    }
}
