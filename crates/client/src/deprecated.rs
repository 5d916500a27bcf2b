//! The former names of types and methods, which keep existing programs compiling.

use std::time::Duration;

use crate::admin::Admin;
use crate::client::Client;
use crate::draft_queue::PublishTimeouts;
use crate::everywhere::NodeResult;
use crate::ops::OpsResponse;
use crate::reconnect::ReconnectPolicy;
use crate::server_error::ServerError;

/// The former name of [`ServerError`].
#[deprecated(note = "renamed to `ServerError`")]
pub type Told = ServerError;

/// The former name of [`ReconnectPolicy`].
#[deprecated(note = "renamed to `ReconnectPolicy`")]
pub type Course = ReconnectPolicy;

/// The former name of [`PublishTimeouts`].
#[deprecated(note = "renamed to `PublishTimeouts`")]
pub type Patience = PublishTimeouts;

/// The former name of [`OpsResponse`].
#[deprecated(note = "renamed to `OpsResponse`")]
pub type OpsAnswer = OpsResponse;

/// The former name of [`NodeResult`].
#[deprecated(note = "renamed to `NodeResult`")]
pub type Said<T> = NodeResult<T>;

impl Client {
    /// The former name of [`timeout`](Self::timeout).
    #[deprecated(note = "renamed to `timeout`")]
    #[must_use]
    pub fn patience(self, patience: Duration) -> Self {
        self.timeout(patience)
    }
}

impl Admin {
    /// The former name of [`wait_for_startup`](Self::wait_for_startup).
    #[deprecated(note = "renamed to `wait_for_startup`")]
    #[must_use]
    pub fn patient(
        self,
        patience: Duration,
        waits: impl Fn(&ServerError) + Send + Sync + 'static,
    ) -> Self {
        self.wait_for_startup(patience, waits)
    }
}
