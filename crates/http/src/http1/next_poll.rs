//! Recognizes the next request of a long-polling client by its bytes: the previous request with the
//! cursor and `ETag` of the last response.

use std::ops::Range;

use bytes::Bytes;

/// The bytes that precede the `ETag` in a request.
const IF_NONE_MATCH: &[u8] = b"\r\nif-none-match: ";

/// A request with placeholders for its cursor and `ETag`.
pub(super) struct NextPollMatcher {
    /// The bytes before the cursor, between the cursor and the `ETag`, and after the `ETag`.
    parts: [Bytes; 3],
    /// The request that is expected next.
    expected: Vec<u8>,
}

impl NextPollMatcher {
    /// Returns `None` unless the request's query has `parameter` with the literal value `cursor`.
    pub(super) fn new(request: &Bytes, parameter: &str, cursor: &str) -> Option<Self> {
        let cursor = find_cursor(request, parameter.as_bytes(), cursor.as_bytes())?;
        let end = request.len();
        let etag = find_etag(request).unwrap_or(end..end);
        Some(Self {
            parts: [
                request.slice(..cursor.start),
                request.slice(cursor.end..etag.start),
                request.slice(etag.end..),
            ],
            expected: Vec::new(),
        })
    }

    /// Returns true if the requests have an `If-None-Match` header.
    pub(super) fn has_etag(&self) -> bool {
        !self.parts[2].is_empty()
    }

    /// Sets the cursor and `ETag` that the next request must have.
    pub(super) fn expect(&mut self, cursor: &str, etag: &str) {
        let [first, second, last] = &self.parts;
        let etag = if self.has_etag() { etag } else { "" };
        self.expected = [first, cursor.as_bytes(), second, etag.as_bytes(), last].concat();
    }

    /// Returns true if `request` is exactly the expected one.
    pub(super) fn matches(&self, request: &[u8]) -> bool {
        self.expected == request
    }
}

/// Returns the position of the cursor in the request line.
fn find_cursor(request: &[u8], parameter: &[u8], cursor: &[u8]) -> Option<Range<usize>> {
    let line_end = request.iter().position(|byte| *byte == b'\r')?;
    let follows_cursor = |at: usize| {
        let value = request[at..line_end].strip_prefix(parameter)?;
        value.strip_prefix(b"=")?.strip_prefix(cursor)?.first()
    };
    let is_parameter = |at: &usize| {
        matches!(request[at - 1], b'?' | b'&') && matches!(follows_cursor(*at), Some(b'&' | b' '))
    };
    let start = (1..line_end).find(is_parameter)? + parameter.len() + "=".len();
    Some(start..start + cursor.len())
}

/// Returns the position of the value of `If-None-Match`.
fn find_etag(request: &[u8]) -> Option<Range<usize>> {
    let mut windows = request.windows(IF_NONE_MATCH.len());
    let start =
        windows.position(|at| at.eq_ignore_ascii_case(IF_NONE_MATCH))? + IF_NONE_MATCH.len();
    let length = request[start..].iter().position(|byte| *byte == b'\r')?;
    Some(start..start + length)
}

#[cfg(test)]
mod tests;
