//! Reads pages of history for a session's pump, one at a time.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use fanfare_core::receipt::Refusal;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;

use crate::relay::reading::PageRead;
use crate::relay::{Loaded, SharedPages, Sharing};

/// The delay before a page that had nothing new is requested again.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// The page that a subscription needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PageWanted {
    pub(crate) sub: u64,
    pub(crate) read: PageRead,
    pub(crate) sharing: Sharing,
    /// True if the last page had nothing new, or failed.
    pub(crate) pause: bool,
}

/// A request and its result.
pub(crate) type Fetched = (PageWanted, Result<Loaded, Refusal>);

/// Holds the request in flight.
pub(crate) struct Pager {
    pages: Arc<SharedPages>,
    running: Option<BoxFuture<'static, Fetched>>,
}

impl Pager {
    pub(crate) fn new(pages: Arc<SharedPages>) -> Self {
        Self {
            pages,
            running: None,
        }
    }

    /// Requests a page. Returns false if another request is in flight.
    pub(crate) fn start(&mut self, want: PageWanted) -> bool {
        if self.running.is_some() {
            return false;
        }
        let pages = Arc::clone(&self.pages);
        let page = async move {
            if want.pause {
                pages.clock().sleep(RETRY_DELAY).await;
            }
            let result = pages.load(&want.read, want.sharing).await;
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
