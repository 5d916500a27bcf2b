//! What the unit tests and the fuzz target need to run a listener without a node.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use fanfare_host::Clock;
use http::Response;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::context::ListenerContext;
use crate::limits::{ClientLimits, Limits};
use crate::shortcut::{NextPoll, PollShortcut};

/// Returns the limits of a listener for clients.
pub(crate) fn test_limits(connections: usize) -> Limits {
    let client = ClientLimits {
        header_timeout: Duration::from_secs(5),
        idle_timeout: Duration::from_secs(620),
        write_timeout: Duration::from_secs(70),
        head_bytes: 32 << 10,
    };
    Limits::public(connections, client)
}

pub(crate) fn test_context(clock: Arc<dyn Clock>) -> ListenerContext {
    ListenerContext {
        clients: Default::default(),
        clock,
        tracker: TaskTracker::new(),
        stop: CancellationToken::new(),
        abort: CancellationToken::new(),
    }
}

/// The shortcut type of a service that attaches none.
#[derive(Clone)]
pub(crate) enum NoShortcut {}

impl PollShortcut for NoShortcut {
    const CURSOR_PARAMETER: &str = "";
    const REQUEST_ID_HEADER: &str = "";

    fn next_poll(&self) -> NextPoll<'_> {
        match *self {}
    }

    async fn replay(&self) -> Option<u64> {
        match *self {}
    }

    async fn follow_up(&mut self, _: bool) -> Option<Response<Body>> {
        match *self {}
    }
}
