//! Reads pages of history for a session's pump, one at a time.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use fanfare_core::gap::Page;
use fanfare_core::receipt::Refusal;
use fanfare_host::Clock;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;

use crate::relay::reading::{PageRead, Reading};

/// The delay before a page that had nothing new is requested again.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// The page that a subscription needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PageWanted {
    pub(crate) sub: u64,
    pub(crate) read: PageRead,
    /// True if the last page had nothing new, or failed.
    pub(crate) pause: bool,
}

/// A request and its result.
pub(crate) type Fetched = (PageWanted, Result<Page, Refusal>);

/// Holds the request in flight.
pub(crate) struct Pager {
    reading: Arc<Reading>,
    clock: Arc<dyn Clock>,
    running: Option<BoxFuture<'static, Fetched>>,
}

impl Pager {
    pub(crate) fn new(reading: Arc<Reading>, clock: Arc<dyn Clock>) -> Self {
        Self {
            reading,
            clock,
            running: None,
        }
    }

    /// Requests a page. Returns false if another request is in flight.
    pub(crate) fn start(&mut self, want: PageWanted) -> bool {
        if self.running.is_some() {
            return false;
        }
        let (reading, clock) = (self.reading.clone(), self.clock.clone());
        let page = async move {
            if want.pause {
                clock.sleep(RETRY_DELAY).await;
            }
            let result = reading.page(&want.read).await;
            (want, result)
        };
        self.running = Some(page.boxed());
        true
    }

    /// Polls for the page. Also returns `Pending` if none was requested.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Fetched> {
        let Some(running) = &mut self.running else {
            return Poll::Pending;
        };
        let fetched = std::task::ready!(running.poll_unpin(cx));
        self.running = None;
        Poll::Ready(fetched)
    }
}
