//! Tells a subscriber where it resumes, at a leader that a majority has confirmed.

use std::time::Duration;

use fanfare_core::gap::{Answer, Resumed};
use fanfare_core::link::{ReadError, ResumeRequest};
use fanfare_core::position::Position;
use fanfare_core::shard::Unreadable;

use super::{
    head_too_low, not_found, query, read_through_actor, record_position_ahead, unreadable,
};
use crate::leader_handle::LeaderHandle;
use crate::pending::Pending;

/// The polling interval while waiting for the head of an ephemeral stream to advance.
const EPHEMERAL_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Like [`resume_one`], but reroutes a request that shares its call and is not served by `until`. The
/// others would otherwise wait for its files or its actor too.
pub(super) async fn resume_in_time(
    leader: &LeaderHandle,
    request: ResumeRequest,
    until: Duration,
    is_shared: bool,
) -> Result<Resumed, ReadError> {
    // Most requests are served at once, and never create this timer.
    let late = async { leader.lead.clock.sleep_until(until).await };
    tokio::select! { biased;
        resumed = resume_one(leader, request, until) => resumed,
        () = late, if is_shared => Err(ReadError::Reroute(leader.lead.redirect())),
    }
}

/// Serves one resume request, waiting until the head has reached the requested position.
async fn resume_one(
    leader: &LeaderHandle,
    request: ResumeRequest,
    until: Duration,
) -> Result<Resumed, ReadError> {
    let lead = &leader.lead;
    let mut applied = lead.replica.applied();
    let mut late = false;
    loop {
        applied.mark_unchanged();
        if !lead.holds() {
            return Err(ReadError::Reroute(lead.redirect()));
        }
        let ResumeRequest {
            topic, since, poll, ..
        } = &request;
        // Polls get an older head for a topic that does not exist, so that caches can share the
        // response. That head would never reach a position that a session was given.
        let cacheable = *poll && request.min_position.is_none();
        let (since, term) = (*since, lead.term);
        let read = query(
            &lead.replica,
            topic,
            |shard| shard.resume_from(topic, since, cacheable, term),
            move |reading, files| reading.resume_from(files, since, term),
        );
        let read = read.await.map_err(|fault| unreadable(lead, &fault))?;
        // Ephemeral messages do not go through the log, so such a stream must be polled.
        let ephemeral = matches!(read, Err(Unreadable::Ephemeral));
        let resumed = match read {
            Ok(resumed) => Some(resumed),
            Err(Unreadable::Ephemeral) => {
                let request = request.clone();
                Some(read_through_actor(leader, |reply| Pending::Resume(request, reply)).await?)
            }
            Err(Unreadable::TopicNotFound) => return Err(not_found(&request.topic)),
            Err(Unreadable::NotBegun | Unreadable::NotLoaded | Unreadable::OnDisk) => None,
        };
        let has_begun = resumed.is_some();
        let low = |head: Position| request.min_position.is_some_and(|min| head < min);
        if let Some(resumed) = resumed.filter(|resumed| !low(resumed.head)) {
            if let Answer::Gap(gap) = resumed.answer {
                record_position_ahead(leader, &request.topic, gap);
            }
            return Ok(resumed);
        }
        if late {
            // A new shard is about to begin, so the edge retries as it does without a leader.
            if !has_begun {
                return Err(ReadError::Reroute(lead.redirect()));
            }
            return Err(head_too_low(&request.topic));
        }
        late = tokio::select! { biased;
            () = lead.over.cancelled() => return Err(ReadError::Reroute(lead.redirect())),
            moved = applied.changed() => moved.is_err(),
            () = lead.clock.sleep_until(until) => true,
            () = lead.clock.sleep(EPHEMERAL_POLL_INTERVAL), if ephemeral => false,
        };
    }
}
