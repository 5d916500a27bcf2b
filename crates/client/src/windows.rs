//! A send window for each topic, which keeps its drafts in order. After a failure only one draft is
//! in flight, and the window then grows with each ack.

use std::collections::BTreeMap;
use std::time::Duration;

use fanfare_protocol::json::ack::Acked;
use fanfare_types::name::TopicName;
use fanfare_types::position::Position;

/// The window grows by one with each ack, so it doubles every round trip. At this size it is no
/// longer enforced.
const MAX_WINDOW: usize = 256;

/// The state of one topic that has drafts without an outcome.
#[derive(Debug, Default)]
struct Window {
    drafts: usize,
    in_flight: usize,
    /// The maximum number of drafts in flight.
    window: usize,
    /// The first draft waits for a retry. Acks during that time are for drafts sent earlier, so
    /// they do not grow the window.
    held: bool,
    /// When a draft was last acked.
    acked_at: Duration,
    /// The total delay that nodes have requested since then.
    requested_delay: Duration,
    /// The highest id of an acked draft, and its position.
    last: Option<(u64, Position)>,
}

/// The windows of all topics that have drafts.
#[derive(Debug, Default)]
pub(crate) struct TopicWindows(BTreeMap<TopicName, Window>);

impl TopicWindows {
    pub(crate) fn push(&mut self, topic: &TopicName) {
        if let Some(entry) = self.0.get_mut(topic) {
            entry.drafts += 1;
            return;
        }
        let entry = Window {
            drafts: 1,
            window: MAX_WINDOW,
            ..Window::default()
        };
        self.0.insert(topic.clone(), entry);
    }

    /// Records that a draft has its outcome.
    pub(crate) fn pop(&mut self, topic: &TopicName) {
        if let Some(entry) = self.0.get_mut(topic) {
            entry.drafts -= 1;
            if entry.drafts == 0 {
                self.0.remove(topic);
            }
        }
    }

    /// Returns whether another draft of the topic may be sent.
    pub(crate) fn has_room(&self, topic: &TopicName) -> bool {
        let full = |entry: &Window| entry.window < MAX_WINDOW && entry.in_flight >= entry.window;
        !self.0.get(topic).is_some_and(full)
    }

    /// Records that a draft is sent. Returns whether earlier drafts of its topic are in flight,
    /// which it must not overtake.
    pub(crate) fn on_sent(&mut self, topic: &TopicName) -> bool {
        self.0.get_mut(topic).is_some_and(|entry| {
            entry.in_flight += 1;
            entry.held = false;
            entry.in_flight > 1
        })
    }

    /// Records that a draft is no longer in flight.
    pub(crate) fn on_request_finished(&mut self, topic: &TopicName) {
        if let Some(entry) = self.0.get_mut(topic) {
            entry.in_flight -= 1;
        }
    }

    /// Records a failed attempt, so that the later drafts wait for this one. `requested_delay` is
    /// the delay that a rate limit requires.
    pub(crate) fn on_failure(&mut self, topic: &TopicName, requested_delay: Duration) {
        if let Some(entry) = self.0.get_mut(topic) {
            entry.window = 1;
            entry.held = true;
            entry.requested_delay = entry.requested_delay.saturating_add(requested_delay);
        }
    }

    /// Records an ack. Returns whether this draft and the latest acked one were stored in the wrong
    /// order. `own` means that a duplicate would stem from an earlier attempt of this publisher.
    pub(crate) fn on_acked(
        &mut self,
        now: Duration,
        (id, own): (u64, bool),
        acked: &Acked,
    ) -> bool {
        let Some(entry) = self.0.get_mut(&acked.topic) else {
            return false;
        };
        entry.acked_at = now;
        entry.requested_delay = Duration::ZERO;
        if !entry.held {
            entry.window = entry.window.saturating_add(1).min(MAX_WINDOW);
        }
        // A duplicate of another publisher's message does not show the order of these drafts.
        let Some(at) = acked.position.filter(|_| own || !acked.duplicate) else {
            return false;
        };
        let (last, before) = *entry.last.get_or_insert((id, at));
        if id > last {
            entry.last = Some((id, at));
        }
        id != last && (id < last) == (at > before)
    }

    /// Returns when the timeout starts for a draft that was submitted at `taken`. It restarts with
    /// each ack in the topic, since the draft is then only waiting for its turn, and excludes
    /// delays that a node requested.
    pub(crate) fn timeout_start(&self, topic: &TopicName, taken: Duration) -> Duration {
        self.0.get(topic).map_or(taken, |entry| {
            taken
                .max(entry.acked_at)
                .saturating_add(entry.requested_delay)
        })
    }
}

#[cfg(test)]
mod tests;
