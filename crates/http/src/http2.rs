//! Runs each HTTP/2 stream as a task that can be cancelled on its own. hyper stops polling a body
//! whose client does not read, so the body cannot end such a stream itself.

use std::sync::Arc;

use fanfare_host::TaskOrigin;
use hyper::rt::Executor;
use hyper_util::rt::TokioExecutor;
use tokio_util::sync::CancellationToken;

use crate::connection::Connection;
use crate::stream_reset::StreamReset;

tokio::task_local! {
    static STREAM_RESET: CancellationToken;
}

/// Spawns the streams of a connection. Cancelling one drops it, which resets the stream and
/// releases its body.
#[derive(Clone)]
pub(crate) struct StreamExecutor(Arc<Connection>);

impl StreamExecutor {
    pub(crate) fn new(connection: &Arc<Connection>) -> Self {
        Self(Arc::clone(connection))
    }
}

impl<F> Executor<F> for StreamExecutor
where
    F: Future<Output: Send> + Send + 'static,
{
    fn execute(&self, stream: F) {
        let reset = CancellationToken::new();
        let (over, open) = (reset.clone(), self.0.open_stream());
        let run = async move {
            let _open = open;
            tokio::select! { biased;
                () = over.cancelled() => {}
                _ = stream => {}
            }
        };
        let run = Box::pin(STREAM_RESET.scope(reset, run));
        TokioExecutor::new().execute(self.0.context.clients.wrap(TaskOrigin::Stream, run));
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
