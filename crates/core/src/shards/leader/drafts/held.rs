//! The drafts that wait for room at their leader, because their shortage passes by itself.
//!
//! Only the later drafts of the same topic wait behind such a draft (C3). The caller bounds their
//! memory: each draft holds permits for its bytes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::leader::work::{Response, refuse};
use crate::leader::{Ticket, Work, refusals};
use crate::name::TopicName;
use crate::receipt::Refusal;

/// A draft is refused once only 1/N of its timeout is left. The refusal must reach the edge before
/// the deadline, at which the edge would report an unknown outcome.
const MARGIN_DIVISOR: u32 = 10;
/// The margin is at least this long, for a distant edge, unless that is over half of the timeout.
const MIN_MARGIN: Duration = Duration::from_millis(400);

/// What a held draft waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shortage {
    /// The shard has too many bytes of drafts that are queued or in flight.
    Bytes,
    /// The node's write buffers must be flushed.
    Buffers,
    /// The shard's files must be trimmed.
    Trim,
    /// A count of the files must correct the estimate of the protected bytes.
    Count,
    /// The topic has become ephemeral, and its durable drafts must end first.
    ClassChange,
}

impl Shortage {
    fn refusal(self) -> Refusal {
        match self {
            Self::Bytes => refusals::overloaded(),
            Self::Buffers => refusals::buffers_full(),
            Self::Trim | Self::Count => refusals::trims_behind(),
            Self::ClassChange => refusals::class_changing(),
        }
    }
}

#[derive(Debug)]
pub(super) struct Held<T> {
    /// The drafts by [`Work::number`].
    works: BTreeMap<u64, (Work<T>, Shortage)>,
    /// The numbers of each topic's drafts. No set is empty.
    topics: BTreeMap<TopicName, BTreeSet<u64>>,
}

impl<T> Default for Held<T> {
    fn default() -> Self {
        Self {
            works: BTreeMap::new(),
            topics: BTreeMap::new(),
        }
    }
}

impl<T: Ticket> Held<T> {
    pub(super) fn is_empty(&self) -> bool {
        self.works.is_empty()
    }

    pub(super) fn topics(&self) -> impl Iterator<Item = &TopicName> {
        self.topics.keys()
    }

    pub(super) fn add(&mut self, work: Work<T>, shortage: Shortage) {
        let numbers = self.topics.entry(work.draft.topic.clone()).or_default();
        numbers.insert(work.number);
        self.works.insert(work.number, (work, shortage));
    }

    /// Returns the shortage of an earlier draft of the same topic, if one is held.
    pub(super) fn ahead_of(&self, work: &Work<T>) -> Option<Shortage> {
        let first = self.topics.get(&work.draft.topic)?.first()?;
        let (_, shortage) = self.works.get(first)?;
        (*first < work.number).then_some(*shortage)
    }

    /// Returns the arrival time of the oldest draft that waits for the disk's bandwidth. A trim concerns
    /// only one tenant or shard, and must not shrink the windows of the whole node.
    pub(super) fn since(&self) -> Option<Duration> {
        let mut all = self.works.values();
        let oldest =
            all.find(|(_, shortage)| matches!(shortage, Shortage::Bytes | Shortage::Buffers));
        oldest.map(|(work, _)| work.arrived)
    }

    /// Removes the drafts that `has_room` accepts, oldest first. `has_room` is not asked about a draft
    /// behind one that stays.
    pub(super) fn release(
        &mut self,
        mut has_room: impl FnMut(&Work<T>, Shortage) -> bool,
    ) -> Vec<Work<T>> {
        let firsts = self.topics.values().filter_map(BTreeSet::first);
        let mut firsts: BTreeSet<u64> = firsts.copied().collect();
        let mut released = Vec::new();
        while let Some(number) = firsts.pop_first() {
            let first = self.works.get(&number);
            if first.is_some_and(|(work, shortage)| has_room(work, *shortage))
                && let Some(work) = self.remove(number)
            {
                firsts.extend(self.topics.get(&work.draft.topic).and_then(BTreeSet::first));
                released.push(work);
            }
        }
        released
    }

    /// Refuses the drafts that can wait no longer, and those that would overtake them.
    pub(super) fn expire(&mut self, now: Duration) -> Vec<Response<T>> {
        let refused = self.works.iter().filter_map(|(number, (work, shortage))| {
            let refusal = match now >= refuse_at(work) {
                true => shortage.refusal().topic(work.draft.topic.clone()),
                false => work.ticket.check_order().err()?,
            };
            work.ticket.refuse_later(&refusal);
            Some((*number, refusal))
        });
        let refused: Vec<_> = refused.collect();
        let respond = |(number, refusal)| Some(refuse(self.remove(number)?, refusal));
        refused.into_iter().filter_map(respond).collect()
    }

    pub(super) fn take_all(&mut self) -> impl Iterator<Item = Work<T>> + use<T> {
        let all = std::mem::take(self).works;
        all.into_values().map(|(work, _)| work)
    }

    fn remove(&mut self, number: u64) -> Option<Work<T>> {
        let (work, _) = self.works.remove(&number)?;
        if let Some(numbers) = self.topics.get_mut(&work.draft.topic) {
            numbers.remove(&number);
            if numbers.is_empty() {
                self.topics.remove(&work.draft.topic);
            }
        }
        Some(work)
    }
}

fn refuse_at<T>(work: &Work<T>) -> Duration {
    let timeout = work.deadline.saturating_sub(work.arrived);
    work.deadline - (timeout / MARGIN_DIVISOR).max(MIN_MARGIN.min(timeout / 2))
}
