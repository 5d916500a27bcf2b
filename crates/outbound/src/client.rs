//! An HTTP client that sends POST requests over pooled connections. It follows no redirects, and
//! never repeats a request that the server may have processed.
//!
//! The pool of `hyper-util` does not fit a fan-out: it opens a connection for each request of a
//! burst, and then keeps only one for HTTP/2.

mod connection;
mod dialer;
mod fetch;
mod network;
mod pool;
mod response;
mod target;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fanfare_core::outbound::SendResult;
use fanfare_host::Alpn;
use http::header::{AUTHORIZATION, USER_AGENT};
use http::{HeaderMap, HeaderValue};

use dialer::Dialer;
pub use fetch::fetch_json;
pub use network::{Descriptors, Network};
use pool::Pool;
pub(crate) use response::Response;
use response::read_body;
pub use target::Target;

/// How long a connection is used. Only a new one finds a server that has moved while the old one
/// keeps running.
pub(crate) const MAX_AGE: Duration = Duration::from_secs(60);
/// How often a request moves to another connection after an HTTP/2 server has declined it.
const MAX_DECLINED: u32 = 2;
/// The most bytes of a body that [`Client::post`] reads.
const MAX_BODY: usize = 4 << 10;

/// How a client treats its servers.
#[derive(Clone, Copy)]
pub(crate) struct Options {
    /// Without TLS, only [`Alpn::Http2`] selects HTTP/2.
    pub(crate) alpn: Alpn,
    /// Whether host names must resolve to public addresses only.
    pub(crate) public_names: bool,
    /// How long a body may take after its status. The status counts even if the body is cut off.
    pub(crate) body_timeout: Duration,
    /// The age at which a connection gets no more requests. Those in flight finish.
    pub(crate) max_age: Duration,
}

/// The reason why a request got no response. The messages never contain its URL.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("cannot connect: {0}")]
    Connect(io::Error),
    #[error("the host name resolves to an address that is not public")]
    NotPublic,
    #[error("too many open connections: raise the node's limit on open files")]
    NoDescriptor,
    #[error("the header `{0}` has an invalid character")]
    Header(&'static str),
    #[error("the connection was closed before the request was sent")]
    NotSent,
    #[error("the server declined to process the request")]
    Declined,
    #[error("no response: {0}")]
    Http(String),
}

impl From<hyper::Error> for Error {
    fn from(error: hyper::Error) -> Self {
        let cause = std::error::Error::source(&error).unwrap_or(&error);
        // Providers routinely retire connections, which must not count as a failure of each device.
        if let Some(cause) = cause.downcast_ref::<h2::Error>()
            && cause.is_remote()
            && (cause.reason() == Some(h2::Reason::REFUSED_STREAM)
                || cause.is_go_away() && cause.reason() == Some(h2::Reason::NO_ERROR))
        {
            return Self::Declined;
        }
        // A GOAWAY frame can carry any amount of text.
        Self::Http(cause.to_string().chars().take(200).collect())
    }
}

impl From<Error> for SendResult {
    fn from(why: Error) -> Self {
        let error = why.to_string();
        match matches!(why, Error::NotPublic) {
            true => Self::Rejected(error),
            false => Self::Retry { error, after: None },
        }
    }
}

/// Clones share their connections, which close when the last clone is dropped.
#[derive(Clone)]
pub(crate) struct Client(Arc<Pool>);

impl Client {
    pub(crate) fn new(network: &Arc<Network>, options: Options) -> Self {
        Self(Arc::new(Pool::new(Dialer::new(
            Arc::clone(network),
            options,
        ))))
    }

    pub(crate) fn wall_ms(&self) -> u64 {
        self.0.dialer.network.clock.wall_ms()
    }

    /// Sends a request. It has no timeout, and dropping the future cancels it.
    pub(crate) async fn post(
        &self,
        target: &Target,
        headers: &[(&'static str, &str)],
        body: Bytes,
    ) -> Result<Response, Error> {
        let headers = self.header_map(headers)?;
        let (response, _) = self.exchange(target, headers, body, MAX_BODY).await?;
        Ok(response)
    }

    /// Like [`post`](Self::post), with exactly these headers. The flag is true if the whole body
    /// was read.
    pub(crate) async fn exchange(
        &self,
        target: &Target,
        headers: HeaderMap,
        body: Bytes,
        max_body: usize,
    ) -> Result<(Response, bool), Error> {
        let (pool, dialer) = (&self.0, &self.0.dialer);
        let mut declined = 0;
        loop {
            let headers = headers.clone();
            let mut lease = pool.lease(target).await?;
            let head = match lease.connection.send(target, headers, body.clone()).await {
                Err(Error::NotSent) if lease.is_reused => continue,
                Err(Error::Declined) if declined < MAX_DECLINED => {
                    declined += 1;
                    continue;
                }
                head => head.inspect_err(|_| lease.note_failure())?,
            };
            // A server may fail all requests of one connection, and serve those of a new one.
            if head.status().is_server_error() {
                lease.stop_sharing();
            }
            let mut response = Response::new(&head, self.wall_ms());
            let mut is_whole = false;
            let rest = async {
                let reading = read_body(head.into_body(), max_body, &mut response.body);
                is_whole = reading.await.unwrap_or(false);
                if is_whole {
                    lease.release().await;
                }
            };
            fanfare_host::within(&*dialer.network.clock, dialer.options.body_timeout, rest).await;
            return Ok((response, is_whole));
        }
    }

    pub(crate) fn user_agent(&self) -> Option<HeaderValue> {
        HeaderValue::from_str(&self.0.dialer.network.user_agent).ok()
    }

    fn header_map(&self, headers: &[(&'static str, &str)]) -> Result<HeaderMap, Error> {
        let mut map = HeaderMap::with_capacity(headers.len() + 3);
        for &(name, text) in headers {
            let mut value =
                HeaderValue::from_bytes(text.as_bytes()).map_err(|_| Error::Header(name))?;
            // This also keeps the value out of the small HPACK table of APNs, as Apple asks.
            value.set_sensitive(name == AUTHORIZATION || name.starts_with("apns-"));
            map.append(name, value);
        }
        if let Some(agent) = self.user_agent() {
            map.insert(USER_AGENT, agent);
        }
        Ok(map)
    }
}

#[cfg(test)]
mod tests;
