//! How the replicas of the fake cluster differ: one may lack a deletion, or be unable to read.
//!
//! Deletions are therefore kept beside the state that all nodes share.

use std::collections::BTreeSet;

use fanfare_core::gap::{Gap, GapReason};

use super::*;

#[derive(Default)]
pub(super) struct Replicas {
    /// How much later than the first message the next one is dated.
    pub(super) later_ms: u64,
    deleted: BTreeMap<TopicName, BTreeSet<Position>>,
    /// The nodes that have not applied any deletion.
    behind: Vec<NodeId>,
    /// The nodes that fail all page requests, and their errors.
    unreadable: BTreeMap<NodeId, Code>,
}

impl Replicas {
    /// Returns a number that grows with each deletion, as its log index does.
    pub(super) fn last_deletion(&self, topic: &TopicName) -> u64 {
        self.deleted.get(topic).map_or(0, |all| all.len() as u64)
    }

    /// Returns a page as this node serves it.
    pub(super) fn serve(
        &self,
        node: NodeId,
        topic: &TopicName,
        after: Position,
        page: Page,
    ) -> Result<Page, ReadError> {
        match self.unreadable.get(&node) {
            Some(code) => Err(ReadError::Refused(Refusal::new(*code, "unreadable"))),
            None if self.behind.contains(&node) => Ok(page),
            None => Ok(self.hide_deleted(topic, after, page)),
        }
    }

    /// Replaces a leading deleted message with a gap, and ends the page before any other.
    pub(super) fn hide_deleted(&self, topic: &TopicName, after: Position, mut page: Page) -> Page {
        let Some(deleted) = self.deleted.get(topic) else {
            return page;
        };
        if page.gap.is_none() && !page.messages.is_empty() && deleted.contains(&after.next()) {
            page.messages.remove(0);
            page.gap = Some(Gap {
                missed: Some(1),
                ..Gap::new(GapReason::Deleted, after, after.next())
            });
        }
        let kept = page.messages.iter();
        let kept = kept.take_while(|message| !deleted.contains(&message.position));
        page.messages.truncate(kept.count());
        page.last_deletion = self.last_deletion(topic);
        page
    }
}

impl FakeCluster {
    /// Deletes messages, and ends the topic's attachments.
    pub fn delete_messages(&self, topic: &str, positions: impl IntoIterator<Item = Position>) {
        let topic: TopicName = topic.parse().unwrap();
        self.with(|inner| {
            let listeners = inner.listeners.get_mut(&topic);
            let notices = listeners.map(|listeners| listeners.end_all(&Ended::StreamEnded));
            inner.send(notices.unwrap_or_default());
            let deleted = inner.replicas.deleted.entry(topic).or_default();
            deleted.extend(positions);
        });
    }

    /// Makes a node's replicas serve deleted messages, as if they had fallen behind.
    pub fn withhold_deletions(&self, node: NodeId) {
        self.with(|inner| inner.replicas.behind.push(node));
    }

    /// Makes a node fail all page requests with this code, or serve them again.
    pub fn fail_pages(&self, node: NodeId, code: Option<Code>) {
        self.with(|inner| match code {
            Some(code) => inner.replicas.unreadable.insert(node, code),
            None => inner.replicas.unreadable.remove(&node),
        });
    }

    /// Dates the following messages this much later.
    pub fn advance_wall_clock(&self, ms: u64) {
        self.with(|inner| inner.replicas.later_ms += ms);
    }
}
