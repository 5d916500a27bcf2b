//! The caller of a public service.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use fanfare_types::receipt::Refusal;
use futures_util::future::BoxFuture;

/// The future result of a service method: a response or a refusal.
pub type Reply<T> = BoxFuture<'static, Result<T, Refusal>>;

/// The kind of access that a service provides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    Publish,
    Read,
    Administer,
}

/// Rejects a caller that may not use a service at all.
///
/// It is consulted only for malformed requests, which never reach the service and its own checks.
/// This way a missing credential is reported before an invalid argument.
pub type Gate = Arc<dyn Fn(&Caller, Purpose) -> Result<(), Refusal> + Send + Sync>;

/// What the transport knows about the caller.
#[derive(Clone, Default)]
pub struct Caller {
    /// The `authorization` metadata, unmodified. `Debug` hides it, so that it is never logged.
    pub authorization: Option<String>,
    /// The `user-agent` metadata, as the client reports it.
    pub agent: Option<String>,
    /// The peer address, from the [`Remote`] that the accept loop added to the request.
    pub remote: Option<SocketAddr>,
    /// The request ID, which appears in logs and errors.
    pub request_id: String,
}

impl fmt::Debug for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Caller")
            .field("authorized", &self.authorization.is_some())
            .field("agent", &self.agent)
            .field("remote", &self.remote)
            .field("request_id", &self.request_id)
            .finish()
    }
}

/// A request extension in which the accept loop passes the peer address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Remote(pub SocketAddr);
