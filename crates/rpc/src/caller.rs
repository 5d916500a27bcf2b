//! Who calls a public service.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use fanfare_core::receipt::Refusal;
use futures_util::future::BoxFuture;

/// What a service answers, or why it refuses.
pub type Reply<T> = BoxFuture<'static, Result<T, Refusal>>;

/// What a service is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    Publish,
    Read,
    Administer,
}

/// Refuses a caller that may not use a service at all. It is asked only about malformed requests, which never reach
/// the service and its own checks, so that a missing credential is reported before a wrong argument.
pub type Gate = Arc<dyn Fn(&Caller, Purpose) -> Result<(), Refusal> + Send + Sync>;

/// Who calls, as far as the transport knows.
#[derive(Clone, Default)]
pub struct Caller {
    /// Metadata `authorization`, untouched. Never logged: `Debug` hides it.
    pub authorization: Option<String>,
    /// Metadata `user-agent`: which program calls, as it says itself.
    pub agent: Option<String>,
    /// Where the connection comes from: the [`Remote`] that the accept loop put into the request.
    pub remote: Option<SocketAddr>,
    /// This request's id, for logs; errors carry it.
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

/// Request extension by which the accept loop tells where a connection comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Remote(pub SocketAddr);
