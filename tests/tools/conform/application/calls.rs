//! Checks the result of each call: it must arrive in time, have a reason if it is a failure, and
//! agree with what the nodes stored.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Timeouts;
use super::access::Access;
use super::event::{Call, CallKind, Draft, Failure, Outcome, Topic, TopicKind};
use super::ledger::Ledger;
use super::report::{Report, Verdict};

/// How long a library retries a message whose outcome is unknown.
const UNKNOWN_OUTCOME_RETRY: Duration = Duration::from_secs(60);
/// How much earlier than the timeout a library's timer may fire, because it uses another clock.
const TIMER_SLACK: Duration = Duration::from_millis(500);
/// The maximum number of messages without an outcome that a library holds.
const MAX_PENDING: usize = 1_000;
/// These errors mean that the request is invalid, so a timeout never explains them.
const INVALID_REQUEST_CODES: [&str; 6] = [
    "payload_too_large",
    "invalid_topic",
    "invalid_argument",
    "invalid_payload",
    "http_413",
    "forbidden",
];

#[derive(Debug)]
struct Record {
    call: Call,
    began: Duration,
    returned: Option<Duration>,
    results: Vec<Outcome>,
}

impl Record {
    /// Returns the call's messages with their results. A stream has a result only for its last
    /// message.
    fn outcomes(&self) -> impl Iterator<Item = (&Draft, &Outcome)> {
        let skipped = self.call.drafts.len().saturating_sub(self.results.len());
        self.call.drafts.iter().skip(skipped).zip(&self.results)
    }

    fn is_stream(&self) -> bool {
        matches!(self.call.kind, CallKind::Stream(_))
    }

    fn timeout(&self, timeouts: Timeouts, access: &Access) -> Duration {
        let plain = timeouts.call_timeout + timeouts.slack;
        // Without any token nothing was sent, so no outcome is unknown.
        let unsent = access.first_token.is_none_or(|at| at > self.began + plain);
        // The timeout of a message that waits for buffer space starts when it gets the space.
        let chunks = self.call.drafts.chunks(MAX_PENDING / 2);
        let sending: Duration = chunks.map(|_| plain + UNKNOWN_OUTCOME_RETRY).sum();
        match self.call.kind {
            CallKind::Page(_) | CallKind::Refresh => plain,
            CallKind::Publish | CallKind::Bulk if unsent => plain,
            CallKind::Publish | CallKind::Bulk => sending,
            CallKind::Stream(writing) => sending + writing,
        }
    }
}

/// All calls of a client, in the order in which they began.
#[derive(Debug, Default)]
pub(super) struct Calls {
    all: Vec<Record>,
    /// Failures that are justified only by that of an earlier message, which may be reported after
    /// them.
    followers: Vec<(String, Draft, Duration)>,
}

impl Calls {
    pub(super) fn call(&mut self, call: Call, now: Duration) {
        self.all.push(Record {
            call,
            began: now,
            returned: None,
            results: Vec::new(),
        });
    }

    /// Reports the calls that have exceeded their timeout.
    pub(super) fn overdue(
        &self,
        timeouts: Timeouts,
        access: &Access,
        now: Duration,
        report: &mut Report,
    ) {
        for record in self.all.iter().filter(|record| record.returned.is_none()) {
            let timeout = record.timeout(timeouts, access);
            if now > record.began + timeout {
                report.record_violation(
                    Verdict::Late,
                    &record.call.name,
                    format!("it has not returned after {timeout:?}"),
                );
            }
        }
    }

    /// Stores the results of a call, and returns its index.
    pub(super) fn returned(
        &mut self,
        name: &str,
        results: Vec<Outcome>,
        now: Duration,
        report: &mut Report,
    ) -> Option<usize> {
        let waits = |record: &Record| record.call.name == name && record.returned.is_none();
        let Some(index) = self.all.iter().position(waits) else {
            report.record_violation(Verdict::Repeated, name, "it returned twice");
            return None;
        };
        let record = &mut self.all[index];
        let (count, drafts) = (results.len(), record.call.drafts.len());
        if record.call.kind == CallKind::Bulk && count != drafts {
            report.record_violation(
                Verdict::Rejected,
                name,
                format!("it has {count} results for {drafts} messages"),
            );
            return None;
        }
        (record.returned, record.results) = (Some(now), results);
        Some(index)
    }

    /// Records what the successful results of a call prove.
    pub(super) fn learn(
        &self,
        index: usize,
        access: &mut Access,
        ledger: &mut Ledger,
        now: Duration,
        report: &mut Report,
    ) {
        let record = &self.all[index];
        if record.call.kind == CallKind::Refresh && record.results.iter().all(Result::is_ok) {
            access.refreshed(record.began, now);
            report.totals.count("refreshes that succeeded");
        }
        for (draft, outcome) in record.outcomes() {
            match outcome {
                Ok(Some(offset)) => {
                    ledger.placed(&draft.id, *offset, now, report);
                    report.totals.count("messages acked");
                }
                Ok(None) => {
                    report.record_violation(Verdict::Phantom, &draft.id, "its ack has no position")
                }
                Err(Failure { code, .. }) => {
                    report.totals.count(&format!("messages failed: {code}"))
                }
            }
        }
    }

    /// Verifies that each failure of a call has a reason.
    pub(super) fn justify(
        &mut self,
        index: usize,
        call_timeout: Duration,
        access: &Access,
        now: Duration,
        report: &mut Report,
    ) {
        let record = &self.all[index];
        let (name, began) = (&record.call.name, record.began);
        let elapsed = now - began;
        let full = self.all[..=index]
            .iter()
            .any(|other| other.is_stream() && other.call.drafts.len() > MAX_PENDING);
        let justified = |code: &str, topic: &Topic, oversized: bool| {
            let denied = access.denied_since(&topic.name, began);
            let logged_out = access.logged_out_since(began);
            let timed_out =
                elapsed + TIMER_SLACK >= call_timeout && !INVALID_REQUEST_CODES.contains(&code);
            access.end.is_some()
                || timed_out
                || match code {
                    "payload_too_large" => oversized,
                    "invalid_topic" => topic.kind == TopicKind::Invalid,
                    "forbidden" | "unauthenticated" => denied,
                    "signed_out" => logged_out,
                    // A message that is rejected after an attempt without a response has this code.
                    "outcome_unknown" => {
                        denied || logged_out || oversized || topic.kind == TopicKind::Invalid
                    }
                    "too_many" => full,
                    "earlier_failed" => record.is_stream() && (oversized || full),
                    _ => false,
                }
        };
        let mut reject = |subject: &str, code: &str| {
            report.record_violation(
                Verdict::Rejected,
                subject,
                format!("{name} failed with {code} after {elapsed:.1?}"),
            );
        };
        if let (CallKind::Page(topic), [Err(Failure { code, .. })]) =
            (&record.call.kind, &record.results[..])
            && !justified(code, topic, false)
        {
            reject(name, code);
        }
        let sticky = record.is_stream() && record.call.drafts.iter().any(|draft| draft.oversized);
        for (draft, outcome) in record.outcomes() {
            let Err(Failure { code, .. }) = outcome else {
                continue;
            };
            if justified(code, &draft.topic, draft.oversized || sticky) {
                continue;
            }
            if matches!(code.as_str(), "earlier_failed" | "outcome_unknown") {
                self.followers.push((code.clone(), draft.clone(), began));
            } else {
                reject(&draft.id, code);
            }
        }
    }

    pub(super) fn waiting(&self) -> impl Iterator<Item = (String, String)> {
        let waiting = self.all.iter().filter(|record| record.returned.is_none());
        waiting.map(|record| (record.call.name.clone(), "it has not returned".to_owned()))
    }

    pub(super) fn succeeded(&self, name: &str) -> bool {
        let mut returned = self.all.iter().filter(|record| record.returned.is_some());
        returned.any(|record| record.call.name == name && record.results.iter().all(Result::is_ok))
    }

    /// Compares the results with what the nodes have stored.
    pub(super) fn finish(&self, ledger: &Ledger, report: &mut Report) {
        let stored = |draft: &Draft| ledger.get(&draft.id).filter(|entry| entry.stored)?.offset;
        let mut newest = BTreeMap::new();
        for record in &self.all {
            // Single messages keep their order across calls, and the others within their call.
            let lane = (record.call.kind != CallKind::Publish).then_some(&record.call.name);
            for (draft, outcome) in record.outcomes() {
                match (outcome, stored(draft)) {
                    (Ok(_), None) => report.record_violation(
                        Verdict::Lost,
                        &draft.id,
                        "it was acked, and is not stored",
                    ),
                    (Ok(_), Some(offset)) => {
                        let before = newest.insert((lane, &draft.topic.name), (offset, &draft.id));
                        if let Some((_, earlier)) = before.filter(|(before, _)| *before > offset) {
                            report.record_violation(
                                Verdict::PublisherOrder,
                                &draft.id,
                                format!("it is stored before {earlier}"),
                            );
                        }
                    }
                    (
                        Err(Failure {
                            code,
                            not_placed: true,
                        }),
                        Some(offset),
                    ) => {
                        report.record_violation(
                            Verdict::AbortedRead,
                            &draft.id,
                            format!("it failed with {code}, and is at {offset}"),
                        );
                    }
                    (Err(_), _) => {}
                }
            }
            let mut pairs = record
                .call
                .drafts
                .iter()
                .zip(record.call.drafts.iter().skip(1));
            let broken = |(one, next): &(&Draft, &Draft)| {
                stored(next).is_some_and(|next| stored(one).is_none_or(|one| one > next))
            };
            if record.is_stream()
                && let Some((one, next)) = pairs.find(broken)
            {
                report.record_violation(
                    Verdict::Hole,
                    &record.call.name,
                    format!("{} is stored without {} before it", next.id, one.id),
                );
            }
        }
        for (code, draft, began) in &self.followers {
            if !self.follows_failure(draft, *began) {
                report.record_violation(
                    Verdict::Rejected,
                    &draft.id,
                    format!("it failed with {code}, and no earlier failure explains that"),
                );
            }
        }
    }

    /// Returns true if an earlier message on the same topic failed, but not for its size, and the
    /// application did not know that at `began`.
    fn follows_failure(&self, draft: &Draft, began: Duration) -> bool {
        let unseen = self
            .all
            .iter()
            .filter(|record| record.returned.is_some_and(|at| at > began));
        let outcomes = unseen.flat_map(Record::outcomes);
        let mut earlier = outcomes.take_while(|(other, _)| other.id != draft.id);
        earlier.any(|(other, outcome)| {
            // Only a node can refuse a payload that a rule may allow, so it can time out as well.
            let is_hole =
                matches!(outcome, Err(Failure { code, .. }) if code != "payload_too_large");
            other.topic == draft.topic && is_hole
        })
    }
}
