//! A long poll that has its answer, and the one that follows it.

use axum::response::Response;
use fanfare_core::receipt::Refusal;
use fanfare_protocol::poll::etag;
use fanfare_protocol::query::{BodyFormat, ReadQuery};

use super::{answer, date_data, follow};
use crate::answers::Found;
use crate::auth::{Bearer, Seen};
use crate::problem::{RequestId, problem};
use crate::sessions::Sessions;
use crate::state::EdgeState;

/// See the module.
#[derive(Clone)]
pub(crate) struct Polled {
    query: ReadQuery,
    bearer: Bearer,
    judged: Seen,
    /// The cursor of the first request, and that of the last answer.
    pub(crate) before: String,
    pub(crate) cursor: String,
    /// Of the last answer.
    pub(crate) tag: String,
}

impl Polled {
    /// `None`: nobody asks like that again.
    pub(super) fn new(
        query: ReadQuery,
        bearer: Bearer,
        judged: Seen,
        found: &Found,
    ) -> Option<Self> {
        let before = query.cursor.as_ref()?.to_string();
        query.min_position.is_none().then(|| Self {
            tag: etag(query.format, &found.cursor),
            query,
            bearer,
            judged,
            before,
            cursor: found.cursor.clone(),
        })
    }

    /// True if who asked may go on; counts the next request then. Else that is to be asked as if it was the first.
    pub(crate) fn may_go_on(&self, state: &EdgeState) -> bool {
        let Self { query, bearer, .. } = self;
        let access = &state.access;
        let may_read = |topic| access.may_read(bearer, topic).is_ok();
        access.is_unchanged(&self.judged)
            && access.check_still(&bearer.rights).is_ok()
            && query.topics.iter().all(may_read)
            && state
                .limiter
                .admit(state.deps.clock.now(), &bearer.client)
                .is_ok()
    }

    /// The answer to who goes on from its cursor. `has_tag`: who asks says that it has the last answer.
    pub(crate) async fn go_on(
        &mut self,
        sessions: &Sessions,
        has_tag: bool,
    ) -> Result<Response, Refusal> {
        let Self { query, bearer, .. } = self;
        query.cursor = self.cursor.parse().ok();
        date_data(sessions, query);
        let found = follow(sessions, query, bearer).await?;
        // Whoever has moved on has another tag.
        let stays = found.cursor == self.cursor;
        let seen = (has_tag && stays).then_some(self.tag.as_str());
        let response = answer::respond(sessions, query, &found, seen);
        if has_tag && !stays {
            self.tag = etag(query.format, &found.cursor);
        }
        self.cursor.clone_from(&found.cursor);
        Ok(response)
    }

    /// The same, if it is refused.
    pub(crate) fn refused(&self, refusal: &Refusal, id: &RequestId) -> Response {
        match self.query.format {
            BodyFormat::Json => problem(refusal, id),
            BodyFormat::Html => {
                let follows = self.query.follow.is_some();
                answer::refused(answer::Poller::of(&id.base, &self.query), follows, refusal)
            }
        }
    }
}
