//! Compares what each subscription received with what it requested.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::access::Access;
use super::event::{Start, Stored, Subscribe, TopicKind};
use super::ledger::Ledger;
use super::report::{Report, Verdict};

/// The default of `edge.max_topics`.
const MAX_TOPICS: usize = 100;
/// A revocation takes up to 5 s to reach all sessions, and longer on a busy machine.
const REVOCATION: Duration = Duration::from_secs(8);

#[derive(Debug)]
struct Subscription {
    request: Subscribe,
    began: Duration,
    /// The head that it starts from must be at least the topic's head at this time.
    head_as_of: Duration,
    ready: Option<Duration>,
    /// The offset before its first item, and the offset of its last one.
    received: Option<(u64, u64)>,
    /// True if the client exceeded the topic limit of a session while this one was waiting for its
    /// response.
    over_topic_limit: bool,
    unsubscribed: bool,
    done: bool,
}

impl Subscription {
    /// Returns the lowest and the highest offset after which it may start.
    fn start(&self, ledger: &Ledger) -> (u64, u64) {
        let topic = &self.request.topic;
        let low = ledger.head_at_least(&topic.name, self.head_as_of);
        let high = self
            .ready
            .map_or(u64::MAX, |ready| ledger.head_at_most(&topic.name, ready));
        match (self.request.from, topic.kind == TopicKind::Trimmed) {
            (Start::After(offset), _) => (offset, offset),
            (Start::First, _) | (Start::Earliest, false) => (0, 0),
            (Start::Earliest, true) => (0, high),
            (Start::Latest, _) => (low, high),
            (Start::Last(count), true) => (low.saturating_sub(count), high),
            (Start::Last(count), false) => (low.saturating_sub(count), high.saturating_sub(count)),
        }
    }
}

/// All subscriptions of a client, by name.
#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    all: BTreeMap<String, Subscription>,
    pub(super) released: bool,
}

impl Subscriptions {
    pub(super) fn subscribe(&mut self, request: Subscribe, slack: Duration, now: Duration) {
        // A subscription that shares a topic with an earlier one may receive messages that were
        // already in flight.
        let sharing = self
            .all
            .values()
            .filter(|other| !other.done && other.request.topic == request.topic);
        let shared = sharing.map(|other| other.began).min();
        let head_as_of = shared.map_or(now, |began| began.max(now.saturating_sub(slack)));
        let subscription = Subscription {
            request,
            began: now,
            head_as_of,
            ready: None,
            received: None,
            over_topic_limit: false,
            unsubscribed: false,
            done: false,
        };
        self.all
            .insert(subscription.request.name.clone(), subscription);
        let open = self
            .all
            .values()
            .filter(|one| !one.done && !one.unsubscribed);
        let topics: BTreeSet<_> = open.map(|one| &one.request.topic.name).collect();
        if topics.len() > MAX_TOPICS {
            for one in self.all.values_mut() {
                one.over_topic_limit |= one.ready.is_none();
            }
        }
    }

    pub(super) fn unsubscribe(&mut self, name: &str) {
        if let Some(one) = self.all.get_mut(name) {
            one.unsubscribed = true;
        }
    }

    pub(super) fn ready(&mut self, name: &str, now: Duration) {
        if let Some(one) = self.all.get_mut(name) {
            one.ready.get_or_insert(now);
        }
    }

    pub(super) fn message(
        &mut self,
        name: &str,
        message: &Stored,
        access: &Access,
        ledger: &Ledger,
        report: &mut Report,
    ) {
        let Stored {
            id, topic, offset, ..
        } = message;
        if self
            .all
            .get(name)
            .is_none_or(|one| one.request.topic.name != *topic)
        {
            return report.record_violation(
                Verdict::Phantom,
                name,
                format!("it received {id} of {topic}"),
            );
        }
        let sent = ledger.get(id).map(|entry| entry.sent);
        let late = access
            .locked(topic)
            .zip(sent)
            .is_some_and(|(locked, sent)| sent > locked + REVOCATION);
        if late || !access.ever_permitted(topic) {
            report.record_violation(
                Verdict::Leak,
                name,
                format!("it received {id}, though its user may not read {topic}"),
            );
        }
        self.advance(name, offset.saturating_sub(1), *offset, ledger, report);
    }

    pub(super) fn gap(
        &mut self,
        name: &str,
        from: u64,
        to: u64,
        ledger: &Ledger,
        report: &mut Report,
    ) {
        if self
            .all
            .get(name)
            .is_none_or(|one| one.request.topic.kind != TopicKind::Trimmed)
        {
            report.record_violation(
                Verdict::FalseGap,
                name,
                format!("the messages from {from} to {to} are retained"),
            );
        }
        self.advance(name, from, to, ledger, report);
    }

    /// Processes a message or gap that covers the offsets after `from`, up to and including `to`.
    fn advance(&mut self, name: &str, from: u64, to: u64, ledger: &Ledger, report: &mut Report) {
        let Some(one) = self.all.get_mut(name) else {
            return;
        };
        let wanted = one.request.from;
        match one.received {
            _ if one.done => report.record_violation(
                Verdict::Repeated,
                name,
                format!("it received {to} after its end"),
            ),
            Some((_, last)) if from > last => report.record_violation(
                Verdict::Skip,
                name,
                format!("it went from {last} to {}", from + 1),
            ),
            Some((_, last)) if from < last => report.record_violation(
                Verdict::Repeated,
                name,
                format!("it went from {last} back to {}", from + 1),
            ),
            Some(_) => {}
            None => {
                let (low, _) = one.start(ledger);
                if from < low {
                    report.record_violation(
                        Verdict::TooOld,
                        name,
                        format!("{wanted:?} began after {from}, which is below {low}"),
                    );
                }
            }
        }
        one.received = Some((one.received.map_or(from, |(first, _)| first), to));
    }

    pub(super) fn done(
        &mut self,
        name: &str,
        code: Option<&str>,
        access: &Access,
        report: &mut Report,
    ) {
        let Some(one) = self.all.get_mut(name) else {
            return;
        };
        one.done = true;
        let topic = &one.request.topic;
        let justified = match code {
            _ if access.end.is_some() => true,
            None => one.unsubscribed,
            Some("invalid_topic") => topic.kind == TopicKind::Invalid,
            Some("forbidden" | "unauthenticated" | "signed_out") => {
                access.denied_since(&topic.name, one.began)
            }
            Some("limit_exceeded") => one.over_topic_limit && one.ready.is_none(),
            Some(_) => false,
        };
        if !justified {
            let code = code.unwrap_or("no error");
            report.record_violation(
                Verdict::GaveUp,
                name,
                format!("its subscription to {} ended with {code}", topic.name),
            );
        }
    }

    /// Returns the subscriptions that are still waiting, each with what it is waiting for.
    pub(super) fn waiting(&self, access: &Access, ledger: &Ledger) -> Vec<(String, String)> {
        let waits = |one: &Subscription| {
            let topic = &one.request.topic.name;
            if one.done || (one.request.hangs && one.received.is_some() && !self.released) {
                return None;
            }
            let refused =
                one.request.topic.kind == TopicKind::Invalid || access.locked(topic).is_some();
            if one.unsubscribed || refused || access.end.is_some() {
                return Some(format!("its subscription to {topic} has not ended"));
            }
            // Until a removal is enforced, the topic may or may not be served.
            if !access.permits(topic) {
                return None;
            }
            if one.ready.is_none() {
                return Some(format!("its subscription to {topic} is not ready"));
            }
            let reached = one
                .received
                .map_or_else(|| one.start(ledger).1, |(_, last)| last);
            let head = ledger.head_at_least(topic, Duration::MAX);
            (reached < head).then(|| format!("it is at {reached}, and {topic} is at {head}"))
        };
        let all = self.all.iter();
        all.filter_map(|(name, one)| Some((name.clone(), waits(one)?)))
            .collect()
    }

    /// Verifies that no subscription started too late. This needs the offsets of all messages.
    pub(super) fn finish(&self, ledger: &Ledger, report: &mut Report) {
        for (name, one) in &self.all {
            let (_, high) = one.start(ledger);
            if let Some((first, _)) = one.received.filter(|(first, _)| *first > high) {
                let wanted = one.request.from;
                report.record_violation(
                    Verdict::Skip,
                    name,
                    format!("{wanted:?} began after {first}, which is above {high}"),
                );
            }
        }
    }
}
