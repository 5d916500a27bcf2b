//! Parses the requests that the fast path can serve, and declines all others.

use std::mem::MaybeUninit;

use axum::body::Body;
use bytes::Bytes;
use http::header::{CONNECTION, CONTENT_LENGTH, EXPECT, TE, TRAILER, TRANSFER_ENCODING, UPGRADE};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Uri, Version};

/// Maximum number of headers in a request on the fast path.
const MAX_HEADERS: usize = 64;
/// The headers that only hyper handles.
static UNSUPPORTED: [HeaderName; 4] = [TRANSFER_ENCODING, EXPECT, TE, TRAILER];

/// Returns the request if `input` is exactly one simple request.
///
/// hyper uses the same parser, so the two paths cannot disagree about where a request ends.
pub(super) fn parse(input: &Bytes) -> Option<Request<Body>> {
    let mut headers = [const { MaybeUninit::uninit() }; MAX_HEADERS];
    let mut parsed = httparse::Request::new(&mut []);
    let Ok(httparse::Status::Complete(head)) =
        parsed.parse_with_uninit_headers(input, &mut headers)
    else {
        return None;
    };
    let method = match parsed.method? {
        "GET" => Method::GET,
        "POST" => Method::POST,
        _ => return None,
    };
    let path = parsed.path.filter(|path| path.starts_with('/'))?;
    if parsed.version != Some(1) {
        return None;
    }
    let body = input.slice(head..);
    let mut length = None;
    let mut headers = HeaderMap::with_capacity(parsed.headers.len());
    for header in parsed.headers.iter() {
        let name = HeaderName::from_bytes(header.name.as_bytes()).ok()?;
        if name == CONTENT_LENGTH {
            let digits = std::str::from_utf8(header.value).ok()?;
            let invalid = length.is_some() || !digits.bytes().all(|byte| byte.is_ascii_digit());
            length = Some(digits.parse::<usize>().ok().filter(|_| !invalid)?);
        }
        if UNSUPPORTED.contains(&name)
            || (name == CONNECTION && !is_simple_connection(header.value))
            || (name == UPGRADE && !header.value.eq_ignore_ascii_case(b"websocket"))
        {
            return None;
        }
        let value = HeaderValue::from_maybe_shared(input.slice_ref(header.value)).ok()?;
        headers.append(name, value);
    }
    // Extra bytes start a pipelined request, and missing bytes are still to come.
    if body.len() != length.unwrap_or(0) || (method == Method::GET && length.is_some()) {
        return None;
    }
    let mut request = Request::new(match body.is_empty() {
        true => Body::empty(),
        false => Body::from(body),
    });
    *request.method_mut() = method;
    *request.uri_mut() = Uri::from_maybe_shared(input.slice_ref(path.as_bytes())).ok()?;
    *request.version_mut() = Version::HTTP_11;
    *request.headers_mut() = headers;
    Some(request)
}

/// Returns true if a `Connection` header asks for nothing but keep-alive or an upgrade.
fn is_simple_connection(value: &[u8]) -> bool {
    let mut words = value.split(|byte| *byte == b',').map(<[u8]>::trim_ascii);
    words.all(|word| {
        word.eq_ignore_ascii_case(b"keep-alive") || word.eq_ignore_ascii_case(b"upgrade")
    })
}
