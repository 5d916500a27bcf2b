//! Records every message of a run: its publisher, its send time and where it was seen.

use std::collections::BTreeMap;
use std::time::Duration;

use super::access::Access;
use super::event::{Draft, Stored};
use super::report::{Report, Verdict};

/// What is known of one message.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) draft: Draft,
    pub(super) sent: Duration,
    /// True if it was published through the library.
    own: bool,
    pub(super) offset: Option<u64>,
    /// When it was first known to be in its topic.
    known: Option<Duration>,
    /// True if the nodes had it at the end of the run.
    pub(super) stored: bool,
}

/// The messages by id, and their ids by topic and offset.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    entries: BTreeMap<String, Entry>,
    topics: BTreeMap<String, BTreeMap<u64, String>>,
}

impl Ledger {
    pub(super) fn sent(&mut self, draft: Draft, own: bool, now: Duration) {
        let entry = Entry {
            draft,
            sent: now,
            own,
            offset: None,
            known: None,
            stored: false,
        };
        self.entries.insert(entry.draft.id.clone(), entry);
    }

    pub(super) fn get(&self, id: &str) -> Option<&Entry> {
        self.entries.get(id)
    }

    /// Records the offset of a message, which must agree with all earlier observations.
    pub(super) fn placed(&mut self, id: &str, offset: u64, now: Duration, report: &mut Report) {
        let Some(entry) = self.entries.get_mut(id) else {
            return report.record_violation(Verdict::Phantom, id, "it was never published");
        };
        entry.known.get_or_insert(now);
        let first = *entry.offset.get_or_insert(offset);
        if first != offset {
            report.record_violation(
                Verdict::Duplicated,
                id,
                format!("it is at {first} and at {offset}"),
            );
        }
        let slots = self
            .topics
            .entry(entry.draft.topic.name.clone())
            .or_default();
        let other = slots.entry(offset).or_insert_with(|| id.to_owned());
        if other != id {
            report.record_violation(
                Verdict::Phantom,
                id,
                format!("its offset {offset} belongs to {other}"),
            );
        }
    }

    /// Compares a message that was read with the one that was published.
    pub(super) fn read(
        &mut self,
        message: &Stored,
        access: &Access,
        now: Duration,
        report: &mut Report,
    ) {
        let Stored { id, topic, by, .. } = message;
        self.placed(id, message.offset, now, report);
        let Some(entry) = self.entries.get(id) else {
            return;
        };
        if entry.draft.topic.name != *topic || entry.draft.digest != message.digest {
            report.record_violation(
                Verdict::Phantom,
                id,
                format!("it was not published to {topic} with this content"),
            );
        }
        if entry.own && !access.may_author(by, entry.sent) {
            report.record_violation(
                Verdict::WrongAuthor,
                id,
                format!("its author is {by:?}, which did not publish it"),
            );
        }
    }

    pub(super) fn mark_stored(&mut self, id: &str) {
        if let Some(entry) = self.entries.get_mut(id) {
            entry.stored = true;
        }
    }

    /// Returns a lower bound on the topic's head at this time.
    pub(super) fn head_at_least(&self, topic: &str, at: Duration) -> u64 {
        let mut newest_first = self.of(topic).rev();
        let known = newest_first.find(|(_, entry)| entry.known.is_some_and(|known| known <= at));
        known.map_or(0, |(offset, _)| offset)
    }

    /// Returns an upper bound on the topic's head at this time.
    pub(super) fn head_at_most(&self, topic: &str, at: Duration) -> u64 {
        let later = self.of(topic).find(|(_, entry)| entry.sent > at);
        later.map_or(u64::MAX, |(offset, _)| offset.saturating_sub(1))
    }

    fn of(&self, topic: &str) -> impl DoubleEndedIterator<Item = (u64, &Entry)> {
        let slots = self.topics.get(topic).into_iter().flatten();
        slots.filter_map(|(offset, id)| Some((*offset, self.entries.get(id)?)))
    }
}
