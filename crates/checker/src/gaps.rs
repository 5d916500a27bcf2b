//! Detects false gaps: those over messages that a sample, a rule or a final dump shows were still
//! available (C16). This runs at the end, because samples arrive after the gaps that they disprove.

use std::collections::{BTreeMap, BTreeSet};

use crate::drafts::Drafts;
use crate::observation::Position;
use crate::run::RunSettings;
use crate::slots::Slots;
use crate::verdict::{Report, Verdict};

/// The maximum time from a gap to a sample that it is compared with, in ns.
const SAMPLE_WINDOW: u64 = 1_000_000_000;

/// A gap caused by retention, as the client observed it.
#[derive(Clone, Debug)]
struct Trimmed {
    t: u64,
    to: Position,
    by: Option<String>,
    session: String,
}

/// The start of the topic, as one node reported it.
#[derive(Clone, Copy, Debug)]
struct Sample {
    t: u64,
    node: u32,
    start: Position,
}

/// The gaps and samples of one topic.
#[derive(Debug, Default)]
pub(crate) struct Gaps {
    trimmed: Vec<Trimmed>,
    samples: Vec<Sample>,
    /// The ranges that were reported as lost in an epoch change, as a map from start to end.
    taken: BTreeMap<Position, Position>,
}

impl Gaps {
    pub(crate) fn trimmed(&mut self, t: u64, to: Position, by: Option<&str>, session: &str) {
        self.trimmed.push(Trimmed {
            t,
            to,
            by: by.map(str::to_owned),
            session: session.to_owned(),
        });
    }

    /// Records that an epoch change lost the messages between `from` and `to`.
    pub(crate) fn taken(&mut self, from: Position, to: Position) {
        let end = self.taken.entry(from).or_insert(to);
        *end = (*end).max(to);
    }

    pub(crate) fn sample(&mut self, t: u64, node: u32, start: Position) {
        self.samples.push(Sample { t, node, start });
    }

    /// Reports false gaps, and counts declared losses. `heads` holds the highest offset of each
    /// epoch in the final dumps.
    pub(crate) fn check(
        &mut self,
        topic: &str,
        run: &RunSettings,
        heads: &BTreeMap<u64, u64>,
        slots: &Slots,
        drafts: &Drafts,
        report: &mut Report,
    ) {
        self.samples.sort_by_key(|sample| sample.t);
        for gap in &self.trimmed {
            let why = self
                .sampled(gap, run.replicas)
                .or_else(|| early(gap, topic, run, heads, slots, drafts));
            if let Some(why) = why {
                report.record_violation(Verdict::FalseGap, topic, || {
                    format!(
                        "session {}: trimmed up to {} at {}, and {why}",
                        gap.session, gap.to, gap.t
                    )
                });
            }
        }
        // A slot is covered if the furthest end of the ranges that start before it reaches it.
        let mut stretches = self.taken.iter().peekable();
        let mut end = Position::ZERO;
        for (at, slot) in slots.iter() {
            while let Some((_, to)) = stretches.next_if(|(from, _)| **from < at) {
                end = end.max(*to);
            }
            let lost = slot.acked.is_some() && !slot.durable && !slot.delivered;
            report.declared_loss += u64::from(lost && at <= end);
        }
    }

    /// Returns evidence if all replicas were sampled within a second after the gap, and none had
    /// trimmed that far.
    fn sampled(&self, gap: &Trimmed, replicas: usize) -> Option<String> {
        let first = self.samples.partition_point(|sample| sample.t < gap.t);
        let soon = self.samples[first..]
            .iter()
            .take_while(|sample| sample.t <= gap.t.saturating_add(SAMPLE_WINDOW));
        let (mut nodes, mut start) = (BTreeSet::new(), Position::ZERO);
        for sample in soon {
            nodes.insert(sample.node);
            start = start.max(sample.start);
        }
        let all_sampled = nodes.len() >= replicas && start.epoch == gap.to.epoch;
        (all_sampled && start <= gap.to)
            .then(|| format!("a second later all begin with {start} at most"))
    }
}

/// Returns evidence if the topic's retention rule should have kept the messages in the gap.
fn early(
    gap: &Trimmed,
    topic: &str,
    run: &RunSettings,
    heads: &BTreeMap<u64, u64>,
    slots: &Slots,
    drafts: &Drafts,
) -> Option<String> {
    let rule = run.rule(topic)?;
    match gap.by.as_deref() {
        Some("count") => {
            let head = heads.get(&gap.to.epoch)?;
            let kept = rule.retain_count?;
            let early = gap.to.offset.saturating_add(kept) > *head;
            early.then(|| format!("the rule keeps {kept} up to the last, {head}"))
        }
        Some("age") => {
            let draft = drafts.get(slots.get(gap.to)?.draft)?;
            let kept = rule.retain_age_ms?;
            let age = gap.t.saturating_sub(draft.first) / 1_000_000;
            (age < kept).then(|| format!("it was {age} ms old, the rule keeps {kept}"))
        }
        _ => None,
    }
}
