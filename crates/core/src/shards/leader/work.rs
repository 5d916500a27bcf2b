//! A draft at its leader, and its possible outcomes.

use std::time::Duration;

use super::probe::Probe;
use super::refusals;
use crate::code::Code;
use crate::link::Verdict;
use crate::message::Draft;
use crate::name::TopicName;
use crate::receipt::{Reached, Receipt, Refusal};
use crate::rule::Class;
use crate::shard::DraftOutcome;

/// The handle for responding to a draft. It also knows about the publisher's other drafts, because
/// those of one topic are stored in the order in which they were sent (C3).
pub trait Ticket {
    /// Returns true if an earlier draft of the same run (see
    /// [`PublishRequest`](crate::link::PublishRequest)) was rerouted. This one must then be
    /// rerouted too, or it would overtake the earlier one.
    fn must_reroute(&self) -> bool;
    /// Refuses the draft if it would overtake an earlier one of its topic that was refused and has
    /// not been resent (see [`Holds`](crate::holds::Holds)).
    fn check_order(&self) -> Result<(), Refusal>;
    /// Records that the draft is being refused, so that `check_order` refuses later ones of its
    /// topic.
    fn refuse_later(&self, refusal: &Refusal);
    /// Records that the draft is being proposed. If the ticket is dropped after this, the publisher
    /// receives an unknown outcome.
    fn propose(&mut self);
    /// Records that the draft was not stored after all, which undoes the effect of `propose`.
    fn not_placed(&mut self);
}

/// A draft at its leader.
#[derive(Clone, Debug)]
pub struct Work<T> {
    pub draft: Draft,
    pub ticket: T,
    /// When the draft arrived and when its publisher stops waiting, in monotonic time.
    pub arrived: Duration,
    pub deadline: Duration,
    /// Admission sets this if the draft must not be stored.
    pub probe: Option<Probe>,
    /// The draft's place in the order of arrival. It is 0 until the first admission sets it.
    pub number: u64,
}

impl<T> Work<T> {
    /// Returns the draft as it is to be applied. Its key age includes the time spent at this leader.
    pub fn aged(&self, now: Duration) -> Draft {
        let mut draft = self.draft.clone();
        draft.key_age_ms = self.key_age_ms(now);
        if self.probe.is_some() {
            draft.expect = Some(Probe::EXPECTATION);
        }
        draft
    }

    pub(super) fn key_age_ms(&self, now: Duration) -> u64 {
        let waited = match self.draft.key {
            Some(_) => crate::millis(now.saturating_sub(self.arrived)),
            None => 0,
        };
        self.draft.key_age_ms.saturating_add(waited)
    }
}

/// Whether a leader may act for its shard. It is checked again after every wait, because another
/// replica may have taken over.
#[derive(Clone, Copy, Debug)]
pub struct Standing {
    /// True if the replica still leads in the same term.
    pub leads: bool,
    /// True if a majority of the replicas responds and has the same state as the leader. Otherwise
    /// the leader serves no requests.
    pub has_majority: bool,
    /// True if the majority is missing because replicas respond with different state digests.
    pub replicas_differ: bool,
    /// True if a majority has free disk space.
    pub has_room: bool,
    /// True if the protected bytes exceed the share of a shard that has no reserve for them.
    pub is_history_full: bool,
    /// True if the node's write buffers must be flushed before they take more messages.
    pub are_buffers_full: bool,
}

/// The response to a publisher.
#[derive(Clone, Debug)]
pub struct Response<T> {
    pub work: Work<T>,
    pub verdict: Verdict,
}

/// What to do with a draft.
#[derive(Clone, Debug)]
pub enum Decision<T> {
    Response(Response<T>),
    /// Redirect it to the current leader.
    Reroute(Work<T>),
    /// Pass it to the [`Feed`](super::Feed) of its topic, which is ephemeral.
    Ephemeral(Work<T>),
}

impl<T> From<Response<T>> for Decision<T> {
    fn from(response: Response<T>) -> Self {
        Self::Response(response)
    }
}

/// Converts an outcome into the verdict for the publisher. Returns `None` if the topic is
/// ephemeral, so that its feed must take the draft.
pub fn verdict(topic: &TopicName, outcome: &DraftOutcome, class: Class) -> Option<Verdict> {
    let (position, duplicate, dedup_remaining_ms) = match *outcome {
        DraftOutcome::Placed {
            position,
            dedup_remaining_ms,
        } => (position, false, dedup_remaining_ms),
        DraftOutcome::Duplicate {
            position,
            dedup_remaining_ms,
        } => (position, true, Some(dedup_remaining_ms)),
        DraftOutcome::Refused(refused) => {
            let refusal = match refused.code == Code::TopicNotFound {
                true => refusals::no_such_topic(),
                false => refusals::from_refused(refused),
            };
            let refusal = refusal.as_publish().topic(topic.clone());
            return Some(Verdict::Refused(refusal));
        }
        DraftOutcome::Ephemeral => return None,
    };
    let reached = match class {
        Class::Durable => Reached::Durable,
        Class::Ephemeral => Reached::Ephemeral,
    };
    Some(Verdict::Placed(Receipt {
        topic: topic.clone(),
        position: Some(position),
        class,
        reached,
        duplicate,
        dedup_remaining_ms,
        end_after_ms: None,
    }))
}

pub(super) fn refuse<T>(work: Work<T>, refusal: Refusal) -> Response<T> {
    let verdict = Verdict::Refused(refusal);
    Response { work, verdict }
}
