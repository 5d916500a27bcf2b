//! The poll that follows a long poll: the same question, from where the last answer ended. Whoever keeps the connection
//! asks it here, and is spared the way through the routes, headers and credentials.

use axum::response::Response;
use fanfare_http::{NextPoll, PollShortcut};

use super::asked::Asked;
use super::call::Front;
use crate::cors::Origin;
use crate::transport::poll::{Again, Polled};

/// The shortcut that a poll response offers for the next request on its connection.
#[derive(Clone)]
pub enum Shortcut {
    Again(Again),
    FollowUp(FollowUp),
}

impl PollShortcut for Shortcut {
    const CURSOR_PARAMETER: &str = "cursor";
    const REQUEST_ID_HEADER: &str = "fanfare-request-id";

    fn next_poll(&self) -> NextPoll<'_> {
        match self {
            Self::Again(_) => NextPoll::Identical,
            Self::FollowUp(follow_up) => NextPoll::Continued {
                first_cursor: follow_up.before(),
                cursor: follow_up.cursor(),
                etag: follow_up.tag(),
            },
        }
    }

    fn replay(&self) -> Option<u64> {
        match self {
            Self::Again(again) => again.holds(),
            Self::FollowUp(_) => None,
        }
    }

    async fn follow_up(&mut self, has_etag: bool) -> Option<Response> {
        match self {
            Self::Again(_) => None,
            Self::FollowUp(follow_up) => follow_up.ask(has_etag).await,
        }
    }
}

/// See the module. Beside the answer of a long poll, for the accept loop.
#[derive(Clone)]
pub struct FollowUp {
    front: Front,
    origin: Origin,
    polled: Polled,
}

impl FollowUp {
    pub(super) fn new(front: &Front, origin: Origin, polled: Polled) -> Self {
        Self {
            front: front.clone(),
            origin,
            polled,
        }
    }

    /// The cursor that the first request had.
    pub fn before(&self) -> &str {
        &self.polled.before
    }

    /// The cursor of its answer, which the next request has instead.
    pub fn cursor(&self) -> &str {
        &self.polled.cursor
    }

    /// The `ETag` of its answer.
    pub fn tag(&self) -> &str {
        &self.polled.tag
    }

    /// The answer to the next request, which may have the tag as `If-None-Match`. `None`: it is to be asked as if it was
    /// the first.
    pub async fn ask(&mut self, has_tag: bool) -> Option<Response> {
        let Front { state, sessions } = &self.front;
        if !self.polled.may_go_on(state) {
            return None;
        }
        let asked = Asked::from(&self.front, self.origin.clone());
        let answer = self.polled.go_on(sessions, has_tag).await;
        let response = answer.unwrap_or_else(|refusal| {
            state.deps.metrics.refusals.note(refusal.code);
            self.polled.refused(&refusal, &asked.id)
        });
        Some(asked.answered(&state.config.origins, response))
    }
}
