//! The admin API over HTTP: topics, rules, quotas, sessions, traces, revocations and erasure. See
//! [`Client::admin`](crate::Client::admin). `docs/admin-api.md` describes the responses, whose times
//! are in the format of RFC 3339.

mod quotas;
mod revocations;
mod sessions;
mod tenants;
mod topics;

use std::fmt::Display;
use std::marker::PhantomData;
use std::sync::Arc;

use bytes::Bytes;
use fanfare_protocol::query::put_encoded;
use fanfare_types::code::Code;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use http::{Method, header};
use http_body_util::Full;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::endpoint::Address;
use crate::error::Error;
use crate::http::{Http, authorized};
use crate::requester::Requester;
use crate::server_error::{Ending, ServerError};
use crate::transport::malformed;

pub use quotas::*;
pub use revocations::*;
pub use sessions::*;
pub use tenants::*;
pub use topics::*;

/// The admin API of a [`Client`](crate::Client), which also deletes messages and topics itself.
/// Each call applies to the whole cluster, and is retried until the client's timeout.
#[derive(Clone)]
pub struct Management(Arc<Requester>);

impl Management {
    pub(crate) fn new(requester: Requester) -> Self {
        Self(Arc::new(requester))
    }

    fn post<T>(&self, route: &str, body: &Value) -> Request<T> {
        self.request(Method::POST, route).body(body)
    }

    fn request<T>(&self, method: Method, route: &str) -> Request<T> {
        Request {
            requester: self.0.clone(),
            method,
            url: format!("/v1/{route}").into_bytes(),
            body: Bytes::new(),
            response: PhantomData,
        }
    }
}

/// A request of the admin API whose response is a `T`. Await it to send it.
#[must_use = "the request is sent when this is awaited"]
pub struct Request<T> {
    requester: Arc<Requester>,
    method: Method,
    url: Vec<u8>,
    body: Bytes,
    response: PhantomData<fn() -> T>,
}

impl<T> Request<T> {
    fn with(mut self, name: &str, value: impl Display) -> Self {
        let separator = if self.url.contains(&b'?') { '&' } else { '?' };
        self.url.extend(format!("{separator}{name}=").bytes());
        put_encoded(&mut self.url, &value.to_string());
        self
    }

    fn body(mut self, body: &Value) -> Self {
        self.body = body.to_string().into();
        self
    }
}

/// A response that has pages.
pub trait Paged {}

impl<T: Paged> Request<T> {
    /// Continues after the last topic, tenant, session id or subject of a page, or after the
    /// `cursor` of a trace.
    pub fn after(self, last: impl Display) -> Self {
        self.with("after", last)
    }

    /// Sets the maximum number of entries.
    pub fn limit(self, limit: u32) -> Self {
        self.with("limit", limit)
    }
}

impl<T: DeserializeOwned> Request<T> {
    async fn send(self) -> Result<T, Error> {
        let addresses = &self.requester.endpoints.edges;
        if addresses.is_empty() {
            let why = "the admin API needs an HTTP address; over gRPC, use `Admin`";
            return Err(Error::invalid("url", why));
        }
        let attempt = |address, token| self.attempt(address, token);
        match self.method == Method::GET {
            true => {
                self.requester
                    .request_as(None, None, addresses, attempt)
                    .await
            }
            false => self.requester.change(None, addresses, attempt).await,
        }
    }

    async fn attempt(&self, address: Address, token: Option<String>) -> Result<T, Ending> {
        let request = http::Request::builder()
            .method(self.method.clone())
            .uri(self.url.as_slice())
            .header(header::CONTENT_TYPE, "application/json");
        let request = authorized(request, token.as_deref())?.body(Full::new(self.body.clone()));
        let mut http = Http::new(self.requester.machine.clone(), address);
        match http.fetch(request.map_err(malformed)?).await {
            Err(Ending::Told(error))
                if error.is(Code::NoRoute) || error.is(Code::MethodNotAllowed) =>
            {
                Err(ServerError::too_old().into())
            }
            response => serde_json::from_slice(&response?).map_err(malformed),
        }
    }
}

impl<T: DeserializeOwned + Send + 'static> IntoFuture for Request<T> {
    type Output = Result<T, Error>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        self.send().boxed()
    }
}
