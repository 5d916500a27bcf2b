//! The responses of polls and states, with the headers that let HTTP caches help.

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use fanfare_core::name::TopicName;
use fanfare_protocol::html;
use fanfare_protocol::query::BodyFormat;
use http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, LINK, VARY};
use http::{HeaderMap, HeaderValue, StatusCode};

use crate::Gateway;
use crate::middleware::origin::Shared;

/// An upper bound on the number of headers in a response.
const HEADERS: usize = 16;
/// The `Vary` of a response that depends on its client.
const PRIVATE: &str = "Accept, Origin, Authorization, Cookie";

/// The parts of a response that are the same for every client.
pub(super) struct Encoded {
    pub(super) content_type: HeaderValue,
    pub(super) body: Bytes,
    pub(super) tag: HeaderValue,
    pub(super) link: HeaderValue,
    pub(super) caching: Caching,
}

impl Encoded {
    /// Returns the response. `status` is set if it has no body.
    pub(super) fn response(&self, format: BodyFormat, status: Option<StatusCode>) -> Response {
        // For HEAD, the router removes the body and keeps its length.
        let mut response = Response::new(Body::from(self.body.clone()));
        // This leaves room for the headers that the middleware adds.
        *response.headers_mut() = HeaderMap::with_capacity(HEADERS);
        match status {
            Some(status) => *response.status_mut() = status,
            None => {
                let content_type = self.content_type.clone();
                response.headers_mut().insert(CONTENT_TYPE, content_type);
            }
        }
        let headers = response.headers_mut();
        if format == BodyFormat::Html {
            let policy = HeaderValue::from_static(html::SECURITY_POLICY);
            headers.insert(CONTENT_SECURITY_POLICY, policy);
        }
        headers.insert(ETAG, self.tag.clone());
        headers.insert(LINK, self.link.clone());
        headers.insert(CACHE_CONTROL, self.caching.control.clone());
        match &self.caching.vary {
            Some(vary) => {
                headers.insert(VARY, vary.clone());
            }
            None => {
                response.extensions_mut().insert(Shared);
            }
        }
        response
    }
}

/// The values of `Cache-Control` and `Vary`.
pub(super) struct Caching {
    control: HeaderValue,
    vary: Option<HeaderValue>,
}

impl Caching {
    pub(super) fn new(control: &'static str, vary: &'static str) -> Self {
        Self {
            control: HeaderValue::from_static(control),
            vary: Some(HeaderValue::from_static(vary)),
        }
    }

    /// For a request that the node must see each time.
    pub(super) fn never() -> Self {
        Self::new("no-store", PRIVATE)
    }

    /// For a response that only its client may keep, and must revalidate.
    pub(super) fn private() -> Self {
        Self::new("private, no-cache", PRIVATE)
    }

    /// For a response that shared caches may keep, if they may for these topics. It has no `Vary`,
    /// because many caches ignore that header and some refuse to store a response that has it.
    pub(super) fn public(gateway: &Gateway, topics: &[TopicName]) -> Option<Self> {
        let (seconds, access) = (gateway.config().public_polls?, gateway.edge().access());
        let is_public = topics.iter().all(|topic| access.is_public(topic));
        is_public.then(|| Self {
            control: header_value(format!("public, max-age={seconds}")),
            vary: None,
        })
    }
}

/// Converts a header value, which is always ASCII here.
pub(super) fn header_value(text: String) -> HeaderValue {
    HeaderValue::try_from(text).unwrap_or_else(|_| HeaderValue::from_static(""))
}
