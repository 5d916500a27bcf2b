//! Socket takeover: a long-lived response writes to the socket itself, so that an idle connection
//! needs none of hyper's buffers and tasks.

use std::sync::Arc;

use fanfare_host::Stream;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;

/// Runs a connection after a takeover. It writes the response head, followed by HTTP/1.1 chunks
/// (including the last one) or by the upgraded protocol. The connection closes when it completes.
pub type TakeoverHandler = Box<dyn FnOnce(Handover) -> BoxFuture<'static, ()> + Send>;

/// The buffered bytes of a connection at the moment of a takeover.
pub struct Handover {
    /// The response head, which has not been written yet.
    pub head: Vec<u8>,
    /// The bytes that the client has already sent after its request.
    pub early: Vec<u8>,
}

/// An offer to take over the socket of a request.
///
/// The HTTP/1.1 fast path puts it into the request's extensions. Once the service has responded,
/// the fast path checks whether the offer was accepted.
#[derive(Clone)]
pub struct SocketTakeover {
    stream: Stream,
    handler: Arc<Mutex<Option<TakeoverHandler>>>,
}

impl SocketTakeover {
    /// Creates an offer for a connection that has no pending writes.
    pub fn new(stream: Stream) -> Self {
        let handler = Arc::default();
        Self { stream, handler }
    }

    /// Returns the connection's stream.
    pub fn stream(&self) -> &Stream {
        &self.stream
    }

    /// Accepts the offer. The service must then return a response with an empty body.
    pub fn take_over(&self, handler: TakeoverHandler) {
        *self.handler.lock() = Some(handler);
    }

    /// Removes and returns the handler, if the offer was accepted.
    pub(crate) fn take_handler(&self) -> Option<TakeoverHandler> {
        self.handler.lock().take()
    }
}
