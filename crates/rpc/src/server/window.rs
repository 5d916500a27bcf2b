//! Tracks the unanswered drafts of a publish stream. It limits their number and size, and keeps
//! responses in order within each topic, even for drafts that are rejected on arrival (C3).

use std::collections::{BTreeMap, VecDeque};

use fanfare_core::name::TopicName;
use fanfare_core::receipt::{Receipt, Refusal};

use crate::public::{MAX_STREAM_BYTES, MAX_STREAM_DRAFTS};

/// A response, with the client's ID for the draft.
pub(super) type DraftResult = (u64, Result<Receipt, Refusal>);

/// The unanswered drafts of one stream.
#[derive(Default)]
pub(super) struct Window {
    next: u64,
    pending: BTreeMap<u64, Pending>,
    /// The drafts of each topic, in arrival order.
    order: BTreeMap<TopicName, VecDeque<Slot>>,
    parked: usize,
    bytes: u64,
}

struct Pending {
    id: u64,
    topic: TopicName,
    cost: u64,
}

enum Slot {
    InFlight(u64),
    /// A draft rejected on arrival. Its response waits for those of earlier drafts.
    Refused(u64, Box<Refusal>),
}

impl Window {
    /// Returns whether another draft may be read before a response is sent.
    pub(super) fn has_room(&self) -> bool {
        self.pending.len() + self.parked < MAX_STREAM_DRAFTS && self.bytes < MAX_STREAM_BYTES
    }

    pub(super) fn is_empty(&self) -> bool {
        self.pending.is_empty() && self.parked == 0
    }

    /// Registers a draft and returns its sequence number.
    pub(super) fn admit(&mut self, id: u64, topic: TopicName, cost: u64) -> u64 {
        let seq = self.next;
        self.next += 1;
        self.bytes += cost;
        self.order
            .entry(topic.clone())
            .or_default()
            .push_back(Slot::InFlight(seq));
        self.pending.insert(seq, Pending { id, topic, cost });
        seq
    }

    /// Registers a draft that was rejected on arrival. Returns its response, unless that has to
    /// wait for earlier drafts of its topic.
    pub(super) fn refuse(
        &mut self,
        id: u64,
        topic: Option<&TopicName>,
        refusal: Refusal,
    ) -> Option<DraftResult> {
        match topic.and_then(|topic| self.order.get_mut(topic)) {
            Some(before) => {
                before.push_back(Slot::Refused(id, Box::new(refusal)));
                self.parked += 1;
                None
            }
            None => Some((id, Err(refusal))),
        }
    }

    /// Records the result of draft `seq`, and returns the responses that can now be sent. Returns
    /// none if the draft was already answered.
    pub(super) fn respond(
        &mut self,
        seq: u64,
        result: Result<Receipt, Refusal>,
    ) -> Vec<DraftResult> {
        let Some(Pending { id, topic, cost }) = self.pending.remove(&seq) else {
            return Vec::new();
        };
        self.bytes -= cost;
        let mut out = vec![(id, result)];
        if let Some(order) = self.order.get_mut(&topic) {
            let is_it = |slot: &Slot| matches!(slot, Slot::InFlight(other) if *other == seq);
            // Most drafts are answered in order.
            if order.front().is_some_and(is_it) {
                order.pop_front();
            } else {
                order.retain(|slot| !is_it(slot));
            }
            while let Some(Slot::Refused(..)) = order.front() {
                if let Some(Slot::Refused(id, refusal)) = order.pop_front() {
                    self.parked -= 1;
                    out.push((id, Err(*refusal)));
                }
            }
            if order.is_empty() {
                self.order.remove(&topic);
            }
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use fanfare_core::code::Code;
    use fanfare_core::testing::topic;

    use super::*;

    fn refusal(detail: &str) -> Refusal {
        Refusal::for_publish(Code::InvalidArgument, detail)
    }

    fn ids(responses: &[DraftResult]) -> Vec<u64> {
        responses.iter().map(|response| response.0).collect()
    }

    #[test]
    fn a_draft_refused_on_arrival_gets_its_response_after_earlier_ones() {
        let (news, chat) = (topic("news"), topic("chat"));
        let mut window = Window::default();
        let first = window.admit(10, news.clone(), 1);
        assert_eq!(window.refuse(11, Some(&news), refusal("bad tags")), None);
        let third = window.admit(12, news.clone(), 1);
        assert_eq!(
            window.refuse(13, Some(&chat), refusal("bad")).unwrap().0,
            13
        );
        assert_eq!(window.refuse(14, None, refusal("no topic")).unwrap().0, 14);
        assert_eq!(ids(&window.respond(first, Err(refusal("")))), [10, 11]);
        assert_eq!(ids(&window.respond(third, Err(refusal("")))), [12]);
        assert!(window.is_empty());
    }

    #[test]
    fn reading_stops_at_a_thousand_drafts_or_eight_mebibytes() {
        let mut window = Window::default();
        for id in 0..MAX_STREAM_DRAFTS as u64 {
            assert!(window.has_room(), "{id}");
            window.admit(id, topic("news"), 1);
        }
        assert!(!window.has_room());
        window.respond(0, Err(refusal("")));
        assert!(window.has_room());
        window.admit(7, topic("chat"), MAX_STREAM_BYTES);
        assert!(!window.has_room());
    }

    #[test]
    fn ids_are_chosen_by_the_client_and_may_repeat() {
        let mut window = Window::default();
        let first = window.admit(5, topic("a"), 1);
        let second = window.admit(5, topic("a"), 1);
        assert_eq!(ids(&window.respond(first, Err(refusal("")))), [5]);
        assert_eq!(ids(&window.respond(second, Err(refusal("")))), [5]);
        assert!(window.respond(second, Err(refusal(""))).is_empty());
    }
}
