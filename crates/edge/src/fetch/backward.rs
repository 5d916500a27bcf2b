//! Reads one page of a topic backwards, for scrolling back through its history.

use std::time::Duration;

use fanfare_core::gap::{Resumed, Since};
use fanfare_core::grant::Act;
use fanfare_core::link::ResumeRequest;
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use fanfare_core::receipt::Refusal;
use fanfare_core::seek::{BackwardPage, Before};

use crate::auth::Principal;
use crate::session::registry::Sessions;
use crate::state::OnDrain;

/// The parameters of a backward fetch.
pub struct BackwardRequest {
    pub topic: TopicName,
    pub before: Before,
    /// The maximum number of messages, at least 1.
    pub limit: usize,
    /// Fails unless the topic has reached this position.
    pub min_position: Option<Position>,
    /// Asks the leader for the topic's exact start, instead of a lower bound.
    pub exact: bool,
}

/// A page, and the state of its topic before it was read.
pub struct BackwardResult {
    pub page: BackwardPage,
    pub resumed: Resumed,
}

pub(crate) async fn fetch_backward(
    sessions: &Sessions,
    principal: &Principal,
    request: &BackwardRequest,
) -> Result<BackwardResult, Refusal> {
    let (state, reading, topic) = (&sessions.state, sessions.reading(), &request.topic);
    state.access.authorize(principal, Act::Read, topic)?;
    let resume = ResumeRequest {
        topic: topic.clone(),
        since: match request.exact {
            true => Since::Earliest,
            false => Since::Latest,
        },
        poll: true,
        min_position: request.min_position,
    };
    let read = async {
        let resumed = reading.resume_from(resume, Duration::ZERO).await?;
        let page = reading.page_backwards(topic, &resumed, request.before, request.limit);
        let page = page.await?;
        Ok(BackwardResult { page, resumed })
    };
    let rights = &principal.rights;
    let result = state.guarded(rights, OnDrain::Continue, read).await?;
    // The messages may have arrived after the credentials ended.
    state.access.check_still_valid(rights)?;
    let delivered = result.page.messages.len() as u64;
    state.deps.metrics.delivered.add(delivered);
    Ok(result)
}
