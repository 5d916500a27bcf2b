//! The [`PostShortcut`] of a connection: recognizes a POST that differs from the previous one only
//! in its query and body, and writes its response from the head of the previous one.

use axum::body::Body;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::header::{CONNECTION, CONTENT_LENGTH, DATE};
use http::{HeaderMap, Response};
use hyper::body::Body as _;

use super::cached_poll::header_value_offset;
use super::response;
use crate::shortcut::{PostReply, PostShortcut};

/// The bytes that precede the length of the body in a request.
const LENGTH_HEADER: &[u8] = b"\r\ncontent-length: ";

/// A shortcut, with the request and the response that created it.
pub(super) struct RepeatedPosts {
    shortcut: PostShortcut,
    request: RequestTemplate,
    /// The status line and the service's headers, before and after the request id.
    response: [Box<[u8]>; 2],
}

impl RepeatedPosts {
    /// Takes the shortcut out of a response, if it has one and both messages can serve as templates.
    /// `head` is the request without its body, and must have been accepted by the fast path.
    pub(super) fn take_shortcut(
        head: &[u8],
        response: &mut Response<Body>,
        id_header: &str,
    ) -> Option<Box<Self>> {
        let shortcut = response.extensions_mut().remove::<PostShortcut>()?;
        let headers = response.headers();
        // The server adds these to each response, so a template must not have them.
        let per_response = [CONNECTION, CONTENT_LENGTH, DATE];
        let has_own = per_response.iter().any(|name| headers.contains_key(name));
        if has_own || response.body().size_hint().exact().is_none() {
            return None;
        }
        let start = response::start_of_head(response.status(), headers, true);
        let id_at = header_value_offset(&start, id_header)?;
        let id_end = id_at + headers.get(id_header)?.len();
        Some(Box::new(Self {
            shortcut,
            request: RequestTemplate::new(head)?,
            response: [start[..id_at].into(), start[id_end..].into()],
        }))
    }

    /// Starts to serve `request`, if it matches the template and the shortcut admits it.
    pub(super) fn post(&self, request: &Bytes) -> Option<BoxFuture<'static, PostReply>> {
        let (query, body) = self.request.split(request)?;
        self.shortcut.post(query, request.slice_ref(body))
    }

    /// Returns the whole response for a [`PostReply::Similar`].
    pub(super) fn encode(&self, id: &str, body: &[u8], now_ms: u64, is_last: bool) -> Vec<u8> {
        let [first, second] = &self.response;
        let mut out = Vec::with_capacity(response::HEAD_CAPACITY);
        for part in [first, id.as_bytes(), second] {
            out.extend_from_slice(part);
        }
        let framing = response::Framing::Length(body.len() as u64);
        response::end_head(&mut out, &HeaderMap::new(), &framing, now_ms, is_last);
        out.extend_from_slice(body);
        out
    }
}

/// The head of a POST, with placeholders for its query and the length of its body.
struct RequestTemplate {
    /// The bytes before the query, between the query and the length, and after the length.
    parts: [Box<[u8]>; 3],
}

impl RequestTemplate {
    /// Returns `None` unless the request has a query and a plainly written `Content-Length`.
    fn new(head: &[u8]) -> Option<Self> {
        let target = head.strip_prefix(b"POST ")?;
        let (target, after_query) = target.split_at(target.iter().position(|byte| *byte == b' ')?);
        let path = target.iter().position(|byte| *byte == b'?')?;
        let mut windows = after_query.windows(LENGTH_HEADER.len());
        let header = windows.position(|at| at.eq_ignore_ascii_case(LENGTH_HEADER))?;
        let (middle, length) = after_query.split_at(header + LENGTH_HEADER.len());
        let (digits, last) = split_while(length, u8::is_ascii_digit);
        let first = &head[.."POST ".len() + path + "?".len()];
        let parts = [first.into(), middle.into(), last.into()];
        (!digits.is_empty()).then_some(Self { parts })
    }

    /// Returns the query and the body, if `request` is exactly one request that fits the template.
    fn split<'a>(&self, request: &'a [u8]) -> Option<(&'a str, &'a [u8])> {
        let [first, middle, last] = &self.parts;
        let (query, rest) = split_while(request.strip_prefix(&**first)?, is_query_byte);
        let (digits, rest) = split_while(rest.strip_prefix(&**middle)?, u8::is_ascii_digit);
        let body = rest.strip_prefix(&**last)?;
        let length: usize = str::from_utf8(digits).ok()?.parse().ok()?;
        (length == body.len()).then_some((str::from_utf8(query).ok()?, body))
    }
}

/// Returns true for the bytes that RFC 3986 allows in a query. Others are left to the parser.
fn is_query_byte(byte: &u8) -> bool {
    byte.is_ascii_alphanumeric() || b"=&%.-_~!$'()*+,;:@/?".contains(byte)
}

/// Splits `bytes` before the first one that is not `wanted`.
fn split_while(bytes: &[u8], wanted: impl Fn(&u8) -> bool) -> (&[u8], &[u8]) {
    bytes.split_at(bytes.iter().take_while(|byte| wanted(byte)).count())
}

#[cfg(test)]
mod tests;
