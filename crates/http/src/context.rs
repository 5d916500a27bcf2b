//! Clock, task tracker and shutdown signals for listeners.

use std::sync::Arc;
use std::time::Duration;

use fanfare_host::{ClientTasks, Clock};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// What an accept loop and its connections need from the node.
#[derive(Clone)]
pub struct ListenerContext {
    pub clock: Arc<dyn Clock>,
    pub tracker: TaskTracker,
    /// Wraps the tasks of connections and streams.
    pub clients: ClientTasks,
    /// Cancelled to stop accepting connections. Requests in flight may finish.
    pub stop: CancellationToken,
    /// Cancelled to drop the connections that are still open.
    pub abort: CancellationToken,
}

pub(crate) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
