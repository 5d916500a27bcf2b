//! Signals that a client is closed, either by the application or because it has no valid token.

use std::sync::{Arc, OnceLock};

use tokio_util::sync::CancellationToken;

use crate::error::Error;

/// The closed state of a client. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Closing {
    over: CancellationToken,
    why: Arc<OnceLock<Error>>,
}

impl Closing {
    /// Closes the client. Only the first reason is kept.
    pub(crate) fn close(&self, why: Error) {
        self.why.get_or_init(|| why);
        self.over.cancel();
    }

    /// Returns the reason, if the client is closed.
    pub(crate) fn why(&self) -> Option<Error> {
        self.why.get().cloned()
    }

    /// Waits until the client is closed. Cancel safe.
    pub(crate) async fn closed(&self) -> Error {
        self.over.cancelled().await;
        self.why().unwrap_or(Error::Ended)
    }
}
