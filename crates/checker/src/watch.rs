//! The online checker, which verifies a run while it executes, in bounded memory. For each topic it
//! keeps a window of the newest slots and the highest ack. It detects LOST from what subscribers
//! received, not from dumps.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::observation::Position;
use crate::reading::{Finding, SubscriberState};
use crate::verdict::{Report, Verdict};

/// The number of slots kept across all topics.
const MAX_SLOTS: usize = 1 << 20;
/// The bounds on the number of slots kept per topic.
const SLOTS_PER_TOPIC: std::ops::RangeInclusive<usize> = 16..=1 << 16;

/// The newest slots of a topic, and its highest acked position.
#[derive(Debug, Default)]
struct Topic {
    /// The payload digest of each slot. Older slots are evicted.
    slots: BTreeMap<Position, u64>,
    /// The reverse index, from digest to slot. Every draft has a unique payload.
    drafts: BTreeMap<u64, Position>,
    acked: Option<Position>,
}

/// The online checker. It is shared by all publishers and subscribers of a run.
#[derive(Debug)]
pub struct OnlineChecker {
    names: Vec<String>,
    topics: Vec<Mutex<Topic>>,
    share: usize,
    report: Mutex<Report>,
}

impl OnlineChecker {
    /// The verdicts that this checker can detect.
    pub const DETECTED: [Verdict; 10] = [
        Verdict::Lost,
        Verdict::Repeated,
        Verdict::Skip,
        Verdict::GapUnsignalled,
        Verdict::PublisherOrder,
        Verdict::Diverged,
        Verdict::Duplicated,
        Verdict::Phantom,
        Verdict::WrongTopic,
        Verdict::Downgraded,
    ];

    /// Creates a checker for these topics, which other methods identify by their index.
    pub fn new(names: Vec<String>) -> Self {
        Self::with_slots(names, MAX_SLOTS)
    }

    /// Like [`Self::new`], but keeps `slots` slots across all topics.
    pub fn with_slots(names: Vec<String>, slots: usize) -> Self {
        let share = slots.checked_div(names.len()).unwrap_or(slots);
        Self {
            topics: names.iter().map(|_| Mutex::default()).collect(),
            names,
            share: share.clamp(*SLOTS_PER_TOPIC.start(), *SLOTS_PER_TOPIC.end()),
            report: Mutex::default(),
        }
    }

    /// Records that the draft with this digest was acked at this position.
    pub fn acked(&self, topic: usize, at: Position, digest: u64) {
        self.note(|report| report.acked_durable += 1);
        self.placed(topic, at, digest);
        if let Some(state) = self.topics.get(topic) {
            let mut state = state.lock();
            state.acked = state.acked.max(Some(at));
        }
    }

    /// Returns the highest acked position of a topic.
    pub fn highest(&self, topic: usize) -> Option<Position> {
        self.topics.get(topic).and_then(|state| state.lock().acked)
    }

    /// Records a subscriber's subscribe response.
    pub fn attached(
        &self,
        topic: usize,
        sub: &str,
        reading: &mut SubscriberState,
        answer: &str,
        from: Option<Position>,
        head: Option<Position>,
    ) {
        let found = reading.attached(answer, from, head);
        self.note(|report| report.sessions += 1);
        self.find(topic, sub, found);
    }

    /// Records a message that a subscriber received. `digest` is that of its payload, if this run
    /// published it.
    pub fn message(
        &self,
        topic: usize,
        sub: &str,
        reading: &mut SubscriberState,
        at: Position,
        digest: Option<u64>,
    ) {
        let found = reading.message(at);
        if found.iter().any(Option::is_some) {
            self.find(topic, sub, found.into_iter().flatten());
        }
        if let Some(digest) = digest {
            self.placed(topic, at, digest);
        }
    }

    /// Records a gap that a subscriber received.
    pub fn gap(&self, reading: &mut SubscriberState, reason: &str, to: Position) {
        reading.gap(reason, to);
        self.note(|report| report.gaps += 1);
    }

    /// Reports a violation that the caller detected.
    pub fn record_violation(&self, verdict: Verdict, topic: usize, proof: impl FnOnce() -> String) {
        let name = self.names.get(topic).map_or("", String::as_str);
        self.note(|report| report.record_violation(verdict, name, proof));
    }

    /// Reports a loss if the subscriber still lacks acked messages. Call this at the end of the
    /// run, after it has had time to catch up. A subscriber that was never attached is exempt.
    pub fn finish(&self, topic: usize, sub: &str, reading: &SubscriberState) {
        let Some(acked) = self.highest(topic) else {
            return;
        };
        if !reading.was_attached() || reading.at() >= Some(acked) {
            return;
        }
        let at = reading.at();
        self.record_violation(Verdict::Lost, topic, || {
            let at = at.map_or("nothing".to_owned(), |at| at.to_string());
            format!("subscriber {sub} has {at} and no gap after it, {acked} was acked")
        });
    }

    /// Returns the counts and verdicts so far.
    pub fn report(&self) -> Report {
        self.report.lock().clone()
    }

    /// Returns the number of violations so far.
    pub fn verdicts(&self) -> u64 {
        self.report.lock().verdicts.values().sum()
    }

    fn find(&self, topic: usize, sub: &str, found: impl IntoIterator<Item = Finding>) {
        for finding in found {
            let proof = || format!("subscriber {sub} {finding}");
            self.record_violation(finding.verdict(), topic, proof);
        }
    }

    /// Records a value observed in a slot. The slot must have no other value, and the draft no
    /// other slot.
    fn placed(&self, topic: usize, at: Position, digest: u64) {
        let Some(state) = self.topics.get(topic) else {
            return;
        };
        let mut state = state.lock();
        let Topic { slots, drafts, .. } = &mut *state;
        if let Some(known) = slots.get(&at) {
            let known = *known;
            drop(state);
            if known != digest {
                let proof = || format!("slot {at} has payloads {known:016x} and {digest:016x}");
                self.record_violation(Verdict::Diverged, topic, proof);
            }
            return;
        }
        let full = slots.len() >= self.share;
        if full && slots.keys().next().is_some_and(|oldest| at < *oldest) {
            return;
        }
        slots.insert(at, digest);
        let other = drafts.insert(digest, at);
        if full && let Some((_, old)) = slots.pop_first() {
            drafts.remove(&old);
        }
        drop(state);
        // Deduplication does not extend across epochs.
        if let Some(other) = other.filter(|other| other.epoch == at.epoch) {
            let proof = || format!("draft {digest:016x} is in slots {other} and {at}");
            self.record_violation(Verdict::Duplicated, topic, proof);
        }
    }

    fn note(&self, change: impl FnOnce(&mut Report)) {
        change(&mut self.report.lock());
    }
}

/// Checks the order of one publish stream (C3): of two drafts for one topic that were not retried,
/// the first has the lower position. Each ack is compared with that of the newest draft.
#[derive(Debug, Default)]
pub struct StreamOrder {
    newest: BTreeMap<usize, (u64, Position)>,
    /// Drafts below this number may have been retried.
    from: u64,
}

impl StreamOrder {
    /// Records a retry, after which the order of the drafts below `next` is no longer checked.
    pub fn on_sent_again(&mut self, next: u64) {
        self.newest.clear();
        self.from = next;
    }

    /// Records the ack of the stream's draft `n` for `topic`. Returns evidence if it is out of
    /// order.
    pub fn on_acked(&mut self, topic: usize, n: u64, at: Position) -> Option<String> {
        if n < self.from {
            return None;
        }
        let (newest, highest) = *self.newest.entry(topic).or_insert((n, at));
        let wrong = (n > newest && at <= highest) || (n < newest && at >= highest);
        if n > newest {
            self.newest.insert(topic, (n, at));
        }
        wrong.then(|| {
            format!("drafts {newest} and {n} of a stream are placed at {highest} and {at}")
        })
    }
}

#[cfg(test)]
mod tests;
