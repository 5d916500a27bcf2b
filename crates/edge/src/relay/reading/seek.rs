//! Runs the searches of `core::seek`: starting at a time, and reading backwards.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::gap::{Answer, Page, Resumed, Since};
use fanfare_core::level::SEAMS;
use fanfare_core::link::ResumeRequest;
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use fanfare_core::receipt::Refusal;
use fanfare_core::rule::Class;
use fanfare_core::seek::{BackwardPage, BackwardSearch, Before, TimeSearch};

use super::{PageRead, Read, Reading, not_ready};

impl Reading {
    /// Returns where a subscriber starts that wants the messages of a time or later. `request` is
    /// for the topic's head.
    pub(crate) async fn resume_at_time(
        self: &Arc<Self>,
        mut request: ResumeRequest,
        wait: Duration,
        time_ms: u64,
    ) -> Read<Resumed> {
        let latest = self.resume_from(request.clone(), wait).await?;
        // A `$members` topic starts at its last list, which replaces everything before it.
        if !latest.exists || request.topic.is_members() {
            return Ok(latest);
        }
        let search = self.find_time(&request.topic, &latest, time_ms).await?;
        request.since = Since::After(search.start());
        let mut resumed = self.resume_from(request, Duration::ZERO).await?;
        if let Answer::Gap(gap) = &mut resumed.answer
            && search.may_have_missed()
        {
            // The gap covers all trimmed messages, of which only some may have been requested.
            gap.missed = None;
        }
        Ok(resumed)
    }

    /// Reads up to `limit` messages backwards. `state` is the leader's response for the topic.
    pub(crate) async fn page_backwards(
        self: &Arc<Self>,
        topic: &TopicName,
        state: &Resumed,
        before: Before,
        limit: usize,
    ) -> Read<BackwardPage> {
        let before = match before {
            Before::End => state.head.next(),
            Before::Position(position) => self.across_seam(topic, state, position).await?,
            Before::Time(time_ms) => self.find_time(topic, state, time_ms).await?.end(),
        };
        let mut search = BackwardSearch::new(state, before, limit);
        while let Some((after, count)) = search.wanted() {
            let size = (count, PageRead::RUN.1);
            search.on_page(self.page_below_head(topic, state, after, size).await?);
        }
        Ok(search.finish())
    }

    /// Returns the current position for one from before a repair, and fails if that was lost.
    async fn across_seam(
        self: &Arc<Self>,
        topic: &TopicName,
        state: &Resumed,
        before: Position,
    ) -> Read<Position> {
        let has_seams = self.state.deps.view.borrow().level >= SEAMS;
        let Some(from) = BackwardSearch::seam_probe(state, before).filter(|_| has_seams) else {
            return Ok(before);
        };
        let request = ResumeRequest {
            topic: topic.clone(),
            since: Since::After(from),
            poll: true,
            min_position: None,
        };
        let probed = self.resume_from(request, Duration::ZERO).await?;
        let moved = BackwardSearch::across_seam(before, &probed);
        moved.ok_or_else(|| Refusal::lost_position(probed.head).topic(topic.clone()))
    }

    async fn find_time(
        self: &Arc<Self>,
        topic: &TopicName,
        state: &Resumed,
        time_ms: u64,
    ) -> Read<TimeSearch> {
        let mut search = TimeSearch::new(state.head, time_ms);
        while let Some(after) = search.wanted() {
            let page = self.page_below_head(topic, state, after, TimeSearch::PAGE);
            search.on_page(&page.await?);
        }
        Ok(search)
    }

    /// Reads a page that must have an item, because `after` is below the head in `state`.
    async fn page_below_head(
        self: &Arc<Self>,
        topic: &TopicName,
        state: &Resumed,
        after: Position,
        size: (u32, u64),
    ) -> Read<Page> {
        let mut read = PageRead {
            topic: topic.clone(),
            after,
            size,
            leader: state.policy.class == Class::Ephemeral,
            deletion: state.into(),
        };
        loop {
            let page = self.page(&read).await;
            let page = page.map_err(|why| why.topic(topic.clone()))?;
            if !page.is_empty() {
                return Ok(page);
            }
            // A replica may be behind, so the leader is asked next.
            if std::mem::replace(&mut read.leader, true) {
                return Err(not_ready(topic));
            }
        }
    }
}
