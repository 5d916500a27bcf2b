//! A connection to another node that is replaced when the wrong process responds on it.
//!
//! Nodes that restart together can get each other's addresses while DNS is stale, and a name is
//! only resolved when a connection is made.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use fanfare_host::{Clock as _, RealClock};
use futures_util::future::{BoxFuture, FutureExt as _};
use parking_lot::Mutex;
use tonic::body::Body;
use tonic::transport::Channel;
use tower::Service;

use crate::identity::{Misdirected, Reason};

/// The minimum lifetime of a connection. It doubles for as long as each new one is also wrong.
const MIN_BACKOFF: Duration = Duration::from_millis(250);
const MAX_BACKOFF: Duration = Duration::from_secs(2);
/// The back-off starts over after a connection that lasted this long.
const STABLE: Duration = Duration::from_secs(30);
/// Older releases lack this call, and edges repeat it so often that each refusal must not cost a
/// connection. Other calls still find a wrong process.
const SATURATION_PATH: &str = "/fanfare.peer.v1.Peer/Saturation";

/// The current connection to an address. Clones share it.
#[derive(Clone)]
pub(crate) struct Lane(Arc<Inner>);

struct Inner {
    dial: Box<dyn Fn() -> Channel + Send + Sync>,
    clock: RealClock,
    current: Mutex<Current>,
}

struct Current {
    connection: Connection,
    since: Duration,
    backoff: Duration,
}

impl Lane {
    /// Creates a lane. `dial` returns a new channel, which connects on its first request.
    pub(super) fn new(dial: impl Fn() -> Channel + Send + Sync + 'static) -> Self {
        let clock = RealClock::new();
        let current = Current {
            connection: Connection::new(dial()),
            since: clock.now(),
            backoff: MIN_BACKOFF,
        };
        Self(Arc::new(Inner {
            dial: Box::new(dial),
            clock,
            current: Mutex::new(current),
        }))
    }

    /// Returns the connection for the next request. A replaced one closes when its last request
    /// ends.
    pub(super) fn connection(&self) -> Connection {
        let mut current = self.0.current.lock();
        if current.connection.wrong.load(Ordering::Relaxed) {
            let now = self.0.clock.now();
            let age = now.saturating_sub(current.since);
            if age >= current.backoff {
                let backoff = match age >= STABLE {
                    true => MIN_BACKOFF,
                    false => MAX_BACKOFF.min(current.backoff * 2),
                };
                *current = Current {
                    connection: Connection::new((self.0.dial)()),
                    since: now,
                    backoff,
                };
            }
        }
        current.connection.clone()
    }
}

/// A channel that inspects every response, so that no kind of request can miss a wrong node.
#[derive(Clone)]
pub(super) struct Connection {
    channel: Channel,
    wrong: Arc<AtomicBool>,
}

impl Connection {
    fn new(channel: Channel) -> Self {
        let wrong = Arc::default();
        Self { channel, wrong }
    }

    /// Makes the lane dial the address again.
    pub(super) fn mark_wrong(&self) {
        self.wrong.store(true, Ordering::Relaxed);
    }
}

impl Service<http::Request<Body>> for Connection {
    type Response = http::Response<Body>;
    type Error = tonic::transport::Error;
    type Future = BoxFuture<'static, Result<Self::Response, Self::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.channel.poll_ready(cx)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let is_checked = request.uri().path() != SATURATION_PATH;
        let (response, wrong) = (self.channel.call(request), Arc::clone(&self.wrong));
        async move {
            let response = response.await?;
            if is_checked && is_from_wrong_process(&response) {
                wrong.store(true, Ordering::Relaxed);
            }
            Ok(response)
        }
        .boxed()
    }
}

/// Returns whether the response comes from another node, from a node that is not in a cluster yet,
/// or from a server that is not a node.
fn is_from_wrong_process(response: &http::Response<Body>) -> bool {
    if !response.status().is_success() {
        return true;
    }
    // A request that is refused immediately has its status in the headers.
    let Some(status) = tonic::Status::from_header_map(response.headers()) else {
        return false;
    };
    match Misdirected::from_status(&status) {
        Some(refused) => matches!(
            refused.reason,
            Reason::OtherNode | Reason::OtherCluster | Reason::NoIdentity
        ),
        None => status.code() == tonic::Code::Unimplemented,
    }
}

#[cfg(test)]
mod tests;
