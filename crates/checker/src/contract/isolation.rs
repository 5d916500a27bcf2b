//! Checks that a flood costs other topics no message (I1), and that quotas refuse neither too early
//! nor too late (I3).
//!
//! Clients know only that a message was stored between its first attempt and its ack. Each check
//! assumes whichever of the two favours the cluster.

use std::collections::BTreeSet;
use std::ops::Range;

use super::{ContractChecker, Topic};
use crate::drafts::{Attempt, Drafts, TopicId};
use crate::observation::{Event, Line};
use crate::roll::Trouble;
use crate::run::Quota;
use crate::verdict::{Report, Verdict};

/// The time in ns whose traffic a tenant may store beyond its quota.
const REACTION: u64 = 2_000_000_000;
/// The time in ms in which a measurement gives up on a shard, and is repeated.
const REPETITION_MS: u64 = 7_000;

#[derive(Debug, Default)]
pub(super) struct Isolation {
    /// The faults that have not ended.
    troubles: BTreeSet<(String, Trouble)>,
    /// The periods without faults that have ended, and the time of the last change of faults.
    fault_free: Vec<Range<u64>>,
    changed_at: u64,
    refusals: Vec<Refusal>,
}

/// An attempt that has ended with `limit_exceeded`.
#[derive(Debug)]
struct Refusal {
    topic: TopicId,
    sent: u64,
    received: u64,
}

impl Isolation {
    pub(super) fn see(&mut self, line: &Line) {
        if !matches!(line.event, Event::Fault { .. } | Event::Trouble { .. }) {
            return;
        }
        if self.troubles.is_empty() {
            self.fault_free.push(self.changed_at..line.t);
        }
        self.changed_at = line.t;
        if let Event::Trouble { node, what, over } = &line.event {
            let trouble = (node.clone(), *what);
            if *over {
                self.troubles.remove(&trouble);
            } else {
                self.troubles.insert(trouble);
            }
        }
    }

    /// Returns the periods without faults, each from `recovery` after its start.
    pub(super) fn healthy_periods(&self, recovery: u64) -> Vec<Range<u64>> {
        let last = (self.troubles.is_empty()).then_some(self.changed_at..u64::MAX);
        let all = self.fault_free.iter().cloned().chain(last);
        let all = all.map(|period| period.start.saturating_add(recovery)..period.end);
        all.filter(|period| !period.is_empty()).collect()
    }
}

/// The times at which the messages or the topics of a tenant came into being.
#[derive(Debug)]
struct Growth {
    /// For each, the earliest and the latest time. Both lists are sorted.
    sent: Vec<u64>,
    acked: Vec<u64>,
    /// What each counts, and the limit of their sum.
    unit: u64,
    limit: Option<u64>,
}

impl Growth {
    fn new(unit: u64, limit: Option<u64>, times: impl Iterator<Item = (u64, u64)>) -> Self {
        let (mut sent, mut acked): (Vec<u64>, Vec<u64>) = times.unzip();
        sent.sort_unstable();
        acked.sort_unstable();
        Self {
            sent,
            acked,
            unit,
            limit,
        }
    }

    fn at_most(&self, t: u64) -> u64 {
        self.sent.partition_point(|sent| *sent <= t) as u64 * self.unit
    }

    fn at_least(&self, t: u64) -> u64 {
        self.acked.partition_point(|acked| *acked < t) as u64 * self.unit
    }

    fn may_be_full(&self, t: u64) -> bool {
        self.limit.is_some_and(|limit| self.at_most(t) >= limit)
    }

    /// Returns the most that I3 allows at the end of a period without faults.
    fn allowed(&self, period: &Range<u64>, nodes: u64, offered: &[u64]) -> Option<u64> {
        let limit = self.limit?;
        let quarter = if nodes > 1 { limit / 4 } else { 0 };
        let burst = |(at, first): (usize, &u64)| {
            offered[at..].partition_point(|sent| *sent <= first + REACTION) as u64
        };
        let peak = offered.iter().enumerate().map(burst).max().unwrap_or(0);
        Some(limit.max(self.at_most(period.start)) + quarter + (nodes + peak) * self.unit)
    }
}

/// Returns the earliest and the latest time at which each message of a topic was stored.
fn stored<'a>(topic: &'a Topic, drafts: &'a Drafts) -> impl Iterator<Item = (u64, u64)> + 'a {
    topic.slots.iter().filter_map(|(_, slot)| {
        let sent = drafts.get(slot.draft)?.first;
        Some((sent, slot.acked.unwrap_or(u64::MAX)))
    })
}

/// Like [`stored`], for the topic itself.
fn created(topic: &Topic, drafts: &Drafts) -> Option<(u64, u64)> {
    stored(topic, drafts).reduce(|a, b| (a.0.min(b.0), a.1.min(b.1)))
}

impl ContractChecker {
    pub(super) fn refused_for_good(&mut self, attempt: &Attempt, received: u64) {
        let topic = self.split(attempt.topic).0;
        // The leader has decided, so the topic is as live as if the message had been stored.
        topic.served = topic.served.max(Some(attempt.t));
        self.isolation.refusals.push(Refusal {
            topic: attempt.topic,
            sent: attempt.t,
            received,
        });
    }

    pub(super) fn check_isolation(&mut self) {
        let mut report = std::mem::take(&mut self.report);
        self.check_trims(&mut report);
        // Only the dumps have the messages whose acks were lost.
        if !self.dumped.is_empty() {
            for quota in &self.run.quotas {
                self.check_quota(quota, &mut report);
            }
        }
        self.report = report;
    }

    fn check_trims(&self, report: &mut Report) {
        for topic in &self.topics {
            let Some(dump) = topic.finals.dumps.iter().find(|dump| dump.start > 1) else {
                continue;
            };
            let name = &topic.name;
            if self.run.whole.contains(name) {
                report.record_violation(Verdict::Evicted, name, || {
                    format!("it begins at offset {} on {}", dump.start, dump.node)
                });
            }
            let is_of_flood =
                (self.run.flood.as_ref()).is_some_and(|flood| name.starts_with(flood));
            report.isolation.trimmed_topics += u64::from(is_of_flood);
        }
    }

    fn check_quota(&self, quota: &Quota, report: &mut Report) {
        let is_own = |topic: &Topic| topic.name.starts_with(&quota.prefix);
        let own = || self.topics.iter().filter(|topic| is_own(topic));
        let messages = own().flat_map(|topic| stored(topic, &self.drafts));
        let bytes = Growth::new(quota.message_bytes, quota.bytes, messages);
        let created_topics = own().filter_map(|topic| created(topic, &self.drafts));
        let topics = Growth::new(1, quota.topics, created_topics);
        let mut offered = bytes.sent.clone();
        for refusal in &self.isolation.refusals {
            let topic = &self.topics[refusal.topic.0 as usize];
            if !is_own(topic) {
                continue;
            }
            offered.push(refusal.sent);
            report.isolation.quota_refusals += 1;
            let t = refusal.received;
            let is_new = created(topic, &self.drafts).is_none_or(|(_, by)| by > refusal.sent);
            let may_be_full = bytes.may_be_full(t) || (is_new && topics.may_be_full(t));
            if !may_be_full {
                report.record_violation(Verdict::RefusedEarly, &topic.name, || {
                    let (bytes, topics) = (bytes.at_most(t), topics.at_most(t));
                    format!("refused at {t}, with at most {bytes} bytes in {topics} topics")
                });
            }
        }
        offered.sort_unstable();
        let recovery = (self.run.relink_ms.saturating_add(REPETITION_MS)).saturating_mul(1_000_000);
        let nodes = self.dumped.len() as u64;
        for period in self.isolation.healthy_periods(recovery) {
            let during = offered.iter().copied().filter(|sent| period.contains(sent));
            let during = Vec::from_iter(during);
            for (growth, unit) in [(&bytes, "bytes"), (&topics, "topics")] {
                let Some(allowed) = growth.allowed(&period, nodes, &during) else {
                    continue;
                };
                let reached = growth.at_least(period.end);
                let was_full = during.last().is_some_and(|last| growth.may_be_full(*last));
                report.isolation.full_periods += u64::from(was_full);
                if reached > allowed {
                    report.record_violation(Verdict::OverQuota, &quota.prefix, || {
                        let start = period.start;
                        format!("{reached} {unit} were acked, and from {start} on {allowed} were allowed")
                    });
                }
            }
        }
    }
}
