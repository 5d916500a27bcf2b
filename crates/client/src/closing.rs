//! Signals that a client, a subscription or a writer cannot continue, and why.

use std::sync::{Arc, OnceLock};

use tokio_util::sync::CancellationToken;

use crate::error::Error;

/// Whether something is closed. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Closing {
    over: CancellationToken,
    why: Arc<OnceLock<Error>>,
}

impl Closing {
    /// Closes it. Only the first reason is kept.
    pub(crate) fn close(&self, why: Error) {
        self.why.get_or_init(|| why);
        self.over.cancel();
    }

    /// Returns the reason, if it is closed.
    pub(crate) fn why(&self) -> Option<Error> {
        self.why.get().cloned()
    }

    /// Returns a token that is cancelled when it closes. Cancelling the token closes nothing.
    pub(crate) fn token(&self) -> CancellationToken {
        self.over.child_token()
    }

    /// Waits until it is closed. Cancel safe.
    pub(crate) async fn closed(&self) -> Error {
        self.over.cancelled().await;
        self.why().unwrap_or(Error::Ended)
    }
}
