//! Runs each HTTP/2 stream as a task that can be cancelled on its own. hyper stops polling a body
//! whose client does not read, so the body cannot end such a stream itself. Only the streams of
//! `Limits::shared_paths` run in their connection's task.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use fanfare_host::{SharedTask, TaskOrigin};
use futures_util::FutureExt as _;
use hyper::rt::Executor;
use hyper_util::rt::TokioExecutor;
use tokio_util::sync::CancellationToken;

use crate::connection::Connection;
use crate::stream_reset::StreamReset;
use crate::stream_timeout;

tokio::task_local! {
    static STREAM_RESET: CancellationToken;
}

/// Spawns the streams of a connection. Cancelling one drops it, which resets the stream and
/// releases its body.
#[derive(Clone)]
pub(crate) struct StreamExecutor {
    connection: Arc<Connection>,
    /// Present if streams may run in the connection's task.
    shared: Option<Arc<SharedStreams>>,
    write_timeout: Option<Duration>,
}

/// The streams that run in their connection's task.
#[derive(Default)]
pub(crate) struct SharedStreams {
    pub(crate) task: SharedTask,
    /// Whether the latest request is one of them. hyper starts a stream right after it has called the
    /// service, and tells the executor nothing about the request.
    pub(crate) takes_next: AtomicBool,
}

impl StreamExecutor {
    pub(crate) fn new(
        connection: &Arc<Connection>,
        shared: Option<Arc<SharedStreams>>,
        write_timeout: Option<Duration>,
    ) -> Self {
        let connection = Arc::clone(connection);
        Self {
            connection,
            shared,
            write_timeout,
        }
    }
}

impl<F> Executor<F> for StreamExecutor
where
    F: Future<Output: Send> + Send + 'static,
{
    fn execute(&self, stream: F) {
        let open = self.connection.open_stream();
        if let Some(shared) = &self.shared
            && shared.takes_next.swap(false, Ordering::Relaxed)
        {
            // A panic ends only this stream, as it would in a task.
            let run = AssertUnwindSafe(stream).catch_unwind().map(|_| drop(open));
            shared.task.add(run.boxed());
            return;
        }
        let reset = CancellationToken::new();
        let over = reset.clone();
        let (clock, timeout) = (
            Arc::clone(&self.connection.context.clock),
            self.write_timeout,
        );
        let run = async move {
            let _open = open;
            tokio::select! { biased;
                () = over.cancelled() => {}
                () = stream_timeout::apply(stream, &*clock, timeout) => {}
            }
        };
        let run = Box::pin(STREAM_RESET.scope(reset, run));
        TokioExecutor::new().execute(
            self.connection
                .context
                .clients
                .wrap(TaskOrigin::Stream, run),
        );
    }
}

/// Returns a handle that resets the stream of the current request. Returns `None` over HTTP/1.1,
/// where the write timeout closes the whole connection instead.
pub(crate) fn current_stream_reset() -> Option<StreamReset> {
    STREAM_RESET
        .try_with(|reset| StreamReset::new(reset.clone()))
        .ok()
}

#[cfg(test)]
mod tests;
