//! Resets the HTTP/2 stream of a response from outside its body.

use tokio_util::sync::CancellationToken;

/// A handle that resets the HTTP/2 stream of one request, found in the request's extensions.
///
/// hyper stops polling a body while the client gives its stream no flow-control window. A reset is
/// then the only way to release what the body holds.
#[derive(Clone, Debug)]
pub struct StreamReset(CancellationToken);

impl StreamReset {
    /// Creates a handle that resets the stream by cancelling `token`.
    pub fn new(token: CancellationToken) -> Self {
        Self(token)
    }

    /// Resets the stream.
    pub fn reset(&self) {
        self.0.cancel();
    }
}
