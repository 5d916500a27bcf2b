//! The end of a client, and why: it is closed, or it has no valid token any more.

use std::sync::{Arc, OnceLock};

use tokio_util::sync::CancellationToken;

use crate::error::Error;

/// Whether a client has ended. A clone is the same.
#[derive(Clone, Default)]
pub(crate) struct Closing {
    over: CancellationToken,
    why: Arc<OnceLock<Error>>,
}

impl Closing {
    /// It ends; the first reason stays.
    pub(crate) fn close(&self, why: Error) {
        self.why.get_or_init(|| why);
        self.over.cancel();
    }

    /// Why it has ended, if it has.
    pub(crate) fn why(&self) -> Option<Error> {
        self.why.get().cloned()
    }

    /// Waits for the end. Safe to cancel.
    pub(crate) async fn closed(&self) -> Error {
        self.over.cancelled().await;
        self.why().unwrap_or(Error::Ended)
    }
}
