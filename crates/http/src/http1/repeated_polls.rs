//! The [`PollShortcut`] of a connection, and what is needed to recognize the request it expects.

use axum::body::Body;
use bytes::Bytes;
use http::Response;

use super::cached_poll::CachedPollResponse;
use super::next_poll::NextPollMatcher;
use crate::shortcut::{NextPoll, PollShortcut};

/// The shortcut that came with the last response on a connection, if any.
pub(super) struct RepeatedPolls<P> {
    shortcut: Option<P>,
    expected: Option<Expected>,
}

/// The request for which the shortcut applies.
enum Expected {
    Identical(CachedPollResponse),
    Continued(NextPollMatcher),
}

impl<P> Default for RepeatedPolls<P> {
    fn default() -> Self {
        Self {
            shortcut: None,
            expected: None,
        }
    }
}

impl<P: PollShortcut> RepeatedPolls<P> {
    /// Forgets the shortcut, so that the next request goes to the service.
    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Takes the shortcut out of the response to `request`, if it has one.
    pub(super) fn take_shortcut(&mut self, request: &Bytes, response: &mut Response<Body>) {
        let Some(shortcut) = response.extensions_mut().remove::<P>() else {
            return;
        };
        self.expected = match shortcut.next_poll() {
            // `cache` fills this in once the response has been written.
            NextPoll::Identical => None,
            NextPoll::Continued {
                first_cursor,
                cursor,
                etag,
            } => NextPollMatcher::new(request, P::CURSOR_PARAMETER, first_cursor).map(
                |mut matcher| {
                    matcher.expect(cursor, etag);
                    Expected::Continued(matcher)
                },
            ),
        };
        self.shortcut = Some(shortcut);
    }

    /// Caches the bytes of a written response, if the shortcut expects the same request again.
    pub(super) fn cache(&mut self, request: Bytes, response: Option<Vec<u8>>) {
        if let (Some(shortcut), Some(mut response)) = (&self.shortcut, response)
            && matches!(shortcut.next_poll(), NextPoll::Identical)
        {
            response.shrink_to_fit();
            self.expected = CachedPollResponse::new(request, response, P::REQUEST_ID_HEADER)
                .map(Expected::Identical);
        }
    }

    /// Returns the cached response, if `request` repeats the last one and the shortcut admits it.
    pub(super) async fn replay(&mut self, request: &[u8], now_ms: u64) -> Option<&[u8]> {
        match (&self.shortcut, &mut self.expected) {
            (Some(shortcut), Some(Expected::Identical(cached))) if cached.is_for(request) => {
                let request_id = shortcut.replay().await?;
                Some(cached.refresh(request_id, now_ms))
            }
            _ => None,
        }
    }

    /// Returns the response, if `request` continues the last long poll and the shortcut admits it.
    pub(super) async fn follow_up(&mut self, request: &[u8]) -> Option<Response<Body>> {
        let (Some(shortcut), Some(Expected::Continued(matcher))) =
            (&mut self.shortcut, &mut self.expected)
        else {
            return None;
        };
        if !matcher.matches(request) {
            return None;
        }
        // The future is boxed so that it takes no memory while the connection is idle.
        let response = Box::pin(shortcut.follow_up(matcher.has_etag())).await?;
        if let NextPoll::Continued { cursor, etag, .. } = shortcut.next_poll() {
            matcher.expect(cursor, etag);
        }
        Some(response)
    }
}

#[cfg(test)]
mod tests;
