//! Checks publishing: attempts, their outcomes, and drafts or keys that occupy more than one slot
//! (C3, C5, C9, C10, C11).

use super::ContractChecker;
use crate::drafts::{Attempt, DraftId, number};
use crate::keys::Misuse;
use crate::observation::{AckLevel, Event, Line, Position, Reached};
use crate::verdict::Verdict;

/// Error codes that mean that a node is currently unable to accept a valid message.
const UNAVAILABLE_CODES: [&str; 6] = [
    "overloaded",
    "storage_full",
    "no_quorum",
    "deadline_exceeded",
    "not_ready",
    "draining",
];

impl ContractChecker {
    pub(super) fn publish(&mut self, line: &Line) {
        let Event::Publish {
            op,
            draft,
            topic,
            stream,
            key,
            ack,
            hash,
            ..
        } = &line.event
        else {
            return;
        };
        self.report.sendings += 1;
        let id = self.id(topic);
        let attempt = Attempt {
            draft: DraftId::of(draft),
            topic: id,
            hash: number(hash),
            key: key.as_deref().map(number),
            ack: *ack,
            t: line.t,
        };
        let stream = format!("{}/{stream}", line.by);
        self.split(id).0.order.sent(stream, attempt.draft);
        self.drafts.sent(&line.by, *op, draft, attempt);
    }

    pub(super) fn acked(&mut self, line: &Line) {
        let Event::Acked {
            op,
            topic: name,
            epoch,
            offset,
            class,
            reached,
            duplicate,
        } = &line.event
        else {
            return;
        };
        let Some(attempt) = self.drafts.ended(&line.by, *op) else {
            return;
        };
        let at = Position::new(*epoch, *offset);
        let durable = class.eq_ignore_ascii_case("durable");
        let requested = match (attempt.ack, durable) {
            (AckLevel::None, _) => Reached::None,
            (AckLevel::Committed, true) => Reached::Durable,
            (AckLevel::Committed, false) => Reached::Ephemeral,
        };
        let id = self.id(name);
        let draft = self.drafts.name(attempt.draft);
        let window = self.run.dedup();
        let (topic, report) = self.split(id);
        topic.durable.get_or_insert(durable);
        topic.served = topic.served.max(Some(attempt.t));
        if *reached < requested {
            report.record_violation(Verdict::Downgraded, name, || {
                format!("draft {draft}, of a {class} topic, is acked at {at} as {reached:?}")
            });
        }
        if *reached == Reached::None {
            return;
        }
        if let (Some(key), Some(window)) = (attempt.key, window) {
            match topic.keys.acked(key, &attempt, at, line.t, window) {
                Some(Misuse::OtherPayload(first)) => {
                    return report.record_violation(Verdict::KeyMismatch, name, || {
                        format!(
                            "draft {draft} is acked at {at}, its key has another payload in {first}"
                        )
                    });
                }
                Some(Misuse::Second(first)) => {
                    report.record_violation(Verdict::Duplicated, name, || {
                        format!("draft {draft} is acked at {at}, its key is in {first}")
                    })
                }
                None => {}
            }
        }
        if *reached == Reached::Durable {
            report.acked_durable += 1;
            topic.acked = topic.acked.max(Some(at));
        }
        topic.slots.saw_epoch(at.epoch, line.t);
        self.placed(id, at, attempt.hash, &draft, |slot| {
            slot.acked.get_or_insert(line.t);
            slot.durable |= *reached == Reached::Durable;
        });
        self.drafts.acked(attempt.draft, at, *duplicate);
    }

    pub(super) fn refused(&mut self, line: &Line, op: u64, code: &str, outcome: &str) {
        self.report.refused += 1;
        let Some(attempt) = self.drafts.ended(&line.by, op) else {
            return;
        };
        if outcome != "unknown" {
            self.drafts.refused(attempt.draft);
        }
        if UNAVAILABLE_CODES.contains(&code) {
            self.failed(&attempt, code);
        } else if code == "limit_exceeded" {
            self.refused_for_good(&attempt, line.t);
        } else if matches!(code, "topic_ended" | "expectation_failed") {
            let topic = &mut self.topics[attempt.topic.0 as usize];
            // The leader has decided, so the topic is as live as if the message had been stored.
            topic.served = topic.served.max(Some(attempt.t));
            if code == "topic_ended" {
                self.ends.refused(&topic.name, attempt.draft, line.t);
            }
        }
    }

    pub(super) fn unknown(&mut self, line: &Line, op: u64) {
        self.report.unknown += 1;
        if let Some(attempt) = self.drafts.ended(&line.by, op) {
            self.failed(&attempt, "an unknown outcome");
        }
    }

    fn failed(&mut self, attempt: &Attempt, why: &str) {
        let topic = self.split(attempt.topic).0;
        if topic.failed.as_ref().is_none_or(|(t, _)| *t < attempt.t) {
            topic.failed = Some((attempt.t, why.to_owned()));
        }
    }

    /// Reports drafts that are in two slots although they were sent once, or retried within their
    /// key's deduplication window (C10).
    pub(super) fn duplicates(&mut self) {
        for duplicate in self.drafts.duplicates().to_vec() {
            let Some(draft) = self.drafts.get(duplicate.draft).cloned() else {
                continue;
            };
            let within = |window| draft.last - draft.first < window;
            let keyed = draft.keyed && self.run.dedup().is_some_and(within);
            let same = duplicate.first.epoch == duplicate.second.epoch;
            // Across epochs, a draft may have been moved by a repair, or lost and then retried.
            let is_moved = duplicate.first.offset == duplicate.second.offset
                && (self.repairs).has_moved(&self.topics[duplicate.topic.0 as usize].name);
            let once = draft.attempts == 1 && (same || !draft.keyed);
            if (once && !is_moved) || (keyed && same) {
                let (topic, report) = self.split(duplicate.topic);
                report.record_violation(Verdict::Duplicated, &topic.name, || {
                    format!(
                        "draft {}, sent {} times, is in {} and {}",
                        draft.name, draft.attempts, duplicate.first, duplicate.second
                    )
                });
            }
        }
    }
}
