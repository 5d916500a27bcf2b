//! The hook through which a service handles a repeated poll without parsing and routing it again.

use axum::body::Body;
use http::Response;

/// A shortcut for the next request on a connection, which a service puts into the extensions of a
/// response.
///
/// The HTTP/1.1 fast path uses it only if the next request equals, byte for byte, the one that
/// [`next_poll`](Self::next_poll) predicts. That request bypasses the service and its middleware,
/// so the implementation must apply the same guards. If it returns `None`, the request goes to the
/// service as usual.
pub trait PollShortcut: Clone + Send + Sync + 'static {
    /// The query parameter that holds the cursor.
    const CURSOR_PARAMETER: &str;
    /// The response header that holds the request id as 16 hexadecimal digits, in lower case.
    const REQUEST_ID_HEADER: &str;

    /// Returns how the next request is expected to differ from the last one.
    fn next_poll(&self) -> NextPoll<'_>;

    /// Admits a [`NextPoll::Identical`] request and returns its request id, if the last response is
    /// still valid. The fast path then sends that response again with the new id and date. It does
    /// not notice a disconnect meanwhile, so this must not wait for long.
    fn replay(&self) -> impl Future<Output = Option<u64>> + Send;

    /// Admits a [`NextPoll::Continued`] request and returns its response. `has_etag` is true if the
    /// request carries the last response's `ETag` in `If-None-Match`.
    fn follow_up(&mut self, has_etag: bool) -> impl Future<Output = Option<Response<Body>>> + Send;
}

/// The request that a [`PollShortcut`] expects next.
#[derive(Clone, Copy, Debug)]
pub enum NextPoll<'a> {
    /// The same request again, as sent by a short poll that found nothing new.
    Identical,
    /// The same request with the cursor and `ETag` of the last response, as sent by a long poll.
    Continued {
        /// The cursor in the request that created the shortcut.
        first_cursor: &'a str,
        /// The cursor of the last response.
        cursor: &'a str,
        /// The `ETag` of the last response.
        etag: &'a str,
    },
}
