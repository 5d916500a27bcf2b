//! The bytes of a poll response, kept so that they can be sent again with a new request id and
//! date.

use bytes::Bytes;

use super::response::http_date;

/// Maximum size of a cached request, and of a cached response.
const MAX_BYTES: usize = 2 << 10;

/// A request and the response that was written for it.
pub(super) struct CachedPollResponse {
    request: Bytes,
    response: Vec<u8>,
    /// Offset of the request id in `response`.
    id_at: usize,
    /// Offset of the date in `response`.
    date_at: usize,
    /// The Unix time to which the date was last set, in seconds.
    second: u64,
}

impl CachedPollResponse {
    /// Returns `None` if the request or response is too large, or the response lacks the header
    /// `id_header` or a date.
    pub(super) fn new(request: Bytes, response: Vec<u8>, id_header: &str) -> Option<Self> {
        if request.len().max(response.len()) > MAX_BYTES {
            return None;
        }
        Some(Self {
            id_at: header_value_offset(&response, id_header)?,
            date_at: header_value_offset(&response, "date")?,
            request,
            response,
            second: 0,
        })
    }

    /// Returns true if `request` has the same bytes as the cached request.
    pub(super) fn is_for(&self, request: &[u8]) -> bool {
        self.request == request
    }

    /// Returns the response with its request id and date replaced.
    pub(super) fn refresh(&mut self, id: u64, now_ms: u64) -> &[u8] {
        for (at, digit) in self.response[self.id_at..][..16].iter_mut().enumerate() {
            *digit = b"0123456789abcdef"[(id >> (60 - 4 * at) & 15) as usize];
        }
        if self.second != now_ms / 1_000 {
            self.second = now_ms / 1_000;
            let date = http_date(now_ms);
            self.response[self.date_at..][..date.len()].copy_from_slice(date.as_bytes());
        }
        &self.response
    }
}

/// Returns the offset of a header's value in a serialized response.
fn header_value_offset(response: &[u8], name: &str) -> Option<usize> {
    let length = "\r\n".len() + name.len() + ": ".len();
    let at = response.windows(length).position(|window| {
        window.starts_with(b"\r\n")
            && window[2..].starts_with(name.as_bytes())
            && window.ends_with(b": ")
    })?;
    Some(at + length)
}
