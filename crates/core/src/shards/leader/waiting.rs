//! A queue of requests that wait at a leader, in order of arrival.
//!
//! Requests wait in [`ActiveTopics`](super::ActiveTopics) until a [`Feed`](super::Feed) can serve
//! their topic, and in [`Handover`](super::Handover) until the leader is known. Drafts that wait
//! for room or for a batch are in [`Drafts`](super::Drafts).

use std::collections::HashMap;
use std::time::Duration;

use crate::name::TopicName;

/// A request that may have to wait.
pub trait Request {
    /// Returns the topic if the request is a draft.
    fn draft_topic(&self) -> Option<&TopicName>;
    /// Returns true if the sender's deadline has passed.
    fn is_expired(&self, now: Duration) -> bool;
}

/// The number of drafts of each topic.
#[derive(Clone, Debug, Default)]
pub(super) struct Counts(HashMap<TopicName, usize>);

impl Counts {
    pub(super) fn add(&mut self, topic: &TopicName) {
        *self.0.entry(topic.clone()).or_default() += 1;
    }

    /// Decrements the topic's count, unless it is zero.
    pub(super) fn remove(&mut self, topic: &TopicName) {
        if let Some(count) = self.0.get_mut(topic) {
            *count -= 1;
            if *count == 0 {
                self.0.remove(topic);
            }
        }
    }

    pub(super) fn has(&self, topic: &TopicName) -> bool {
        self.0.contains_key(topic)
    }

    pub(super) fn of(&self, topic: &TopicName) -> usize {
        self.0.get(topic).copied().unwrap_or(0)
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }
}

/// The waiting requests. The caller bounds the queue: each draft and attachment holds a permit for
/// as long as it exists.
#[derive(Clone, Debug)]
pub struct Waiting<R> {
    all: Vec<R>,
    /// The number of drafts in `all`, by topic.
    drafts: Counts,
}

impl<R> Default for Waiting<R> {
    fn default() -> Self {
        Self {
            all: Vec::new(),
            drafts: Counts::default(),
        }
    }
}

impl<R: Request> Waiting<R> {
    pub fn push(&mut self, request: R) {
        if let Some(topic) = request.draft_topic() {
            self.drafts.add(topic);
        }
        self.all.push(request);
    }

    /// Returns true if a draft of the topic is waiting. A later draft must then wait behind it to
    /// preserve publish order (C3 in docs/contract.md), even if the cause of the wait is gone.
    pub fn has_draft_of(&self, topic: &TopicName) -> bool {
        self.drafts.has(topic)
    }

    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Removes and returns all requests, to be retried in order.
    pub fn take(&mut self) -> Vec<R> {
        self.drafts.clear();
        std::mem::take(&mut self.all)
    }

    /// Removes and returns the requests that have timed out.
    pub fn expire(&mut self, now: Duration) -> Vec<R> {
        self.take_if(|request| request.is_expired(now))
    }

    /// Removes and returns the requests that match `which`.
    pub fn take_if(&mut self, mut which: impl FnMut(&R) -> bool) -> Vec<R> {
        let gone: Vec<R> = self.all.extract_if(.., |request| which(request)).collect();
        for topic in gone.iter().filter_map(R::draft_topic) {
            self.drafts.remove(topic);
        }
        gone
    }
}

#[cfg(test)]
pub(super) mod tests;
