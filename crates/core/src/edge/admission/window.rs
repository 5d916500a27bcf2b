//! Counts the work in flight at one stage, and adapts its limit to the wait for a saturated resource.

use std::collections::HashMap;
use std::time::Duration;

use foldhash::fast::FixedState;

use super::flow::FlowId;
use super::read_sizes::ReadKind;
use super::{Class, Stage};
use crate::injected::bug;

/// Storing or sending this many bytes costs about as much as one more small message.
const BYTES_PER_WEIGHT: u64 = 4 << 10;
/// The smallest limit of a window. With fewer messages in flight, leaders would batch too few
/// messages into each log entry to be efficient.
const MIN_LIMIT: u64 = 64;
/// While new sessions wait to open, a window for publishes may shrink to this limit, below [`MIN_LIMIT`].
/// Publishing becomes less efficient, but the leaders have more time for the sessions' reads.
const CONTENDED_MIN_LIMIT: u64 = 8;
/// A flow is light while it has at most this weight in a window.
const LIGHT: u64 = 8;
/// The initial limit of a window for requests to one node. It is low enough for a slow cluster:
/// even three nodes on one core can serve all their full windows in about the target response time.
const INITIAL_LIMIT: u64 = 128;
/// The highest limit of a window. A leader stops reading an edge's publishes once twice this many
/// are waiting.
const MAX_LIMIT: u64 = 4_096;
/// The bytes that may be in flight to a node beyond those that it has recently served. No node reports
/// the bandwidth of the network, and a thin link must not get more than it can carry within a timeout.
const UNPROVEN_BYTES: u64 = 1 << 20;
/// The weight that a client's publish stream may submit in a row after waiting for a place, so that the
/// stream's task is not woken for each message.
pub const QUANTUM: u64 = 64;
/// A window takes this much more than would meet the target. The windows of several edges at one leader
/// then converge to similar limits, instead of keeping the ratio that they happen to have.
const EXTRA: u64 = 32;
/// A period is this multiple of the target response time. It is then as long as a raft leader's
/// lease: the time for which followers wait for a silent leader.
const TARGETS_PER_PERIOD: u32 = 10;

/// The size of a piece of work.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// The work's cost, as the number of small messages that would take the same time.
    pub weight: u64,
    pub bytes: u64,
}

impl Load {
    /// The highest weight of one large publish request at [`Stage::Bulk`]. A request weighs no more however
    /// large it is, because it submits only as many messages at a time as the leaders' windows admit.
    pub const MAX_BULK: u64 = 512;

    /// The size of the largest piece of work that may take an express place.
    pub(super) const LIGHT_BYTES: u64 = LIGHT * BYTES_PER_WEIGHT - 1;

    /// Returns the load of one message or read.
    pub fn of(bytes: u64) -> Self {
        let weight = 1 + bytes / BYTES_PER_WEIGHT;
        Self { weight, bytes }
    }
}

/// Describes a finished piece of work.
#[derive(Clone, Copy, Debug)]
pub struct Response {
    pub sent: Duration,
    /// False if the work has failed or timed out, and so proves nothing about the network.
    pub has_succeeded: bool,
    /// The size of a read's result, if the read has succeeded.
    pub read: Option<(ReadKind, u64)>,
}

/// What else waits on the node, as far as that changes a window's target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Urgency {
    Usual,
    /// Sessions wait to open, so publishes make way.
    Sessions,
    /// Publishes are about to miss their deadlines, so this edge takes more of a leader than others do.
    Deadlines,
}

/// The part of a window that a piece of work holds. A place must be returned to its window exactly
/// once.
#[derive(Debug, PartialEq, Eq)]
pub struct Place {
    pub(super) stage: Stage,
    pub(super) flow: FlowId,
    pub(super) load: Load,
    period: u64,
    is_express: bool,
}

#[derive(Debug)]
pub(super) struct Window {
    stage: Stage,
    target: Duration,
    pub(super) limit: u64,
    max_bytes: u64,
    /// The load of the places taken in the current period, and in the previous one. Older places do
    /// not count, so that a shard that has stopped responding does not block the other shards of
    /// its leader.
    held: [Load; 2],
    period: u64,
    period_end: Duration,
    /// The weight of the express places, which light flows take when the window is full.
    express: u64,
    by_flow: HashMap<FlowId, u64, FixedState>,
    round: Round,
    /// The mean response time of the last round.
    mean: Duration,
    /// The bytes of all places, however old.
    all_bytes: u64,
    /// The bytes that have had a response. A third is forgotten in each period, so the sum covers two
    /// to three periods.
    served_bytes: u64,
}

/// The responses since the limit was last adapted.
#[derive(Debug, Default)]
struct Round {
    start: Duration,
    total_time: Duration,
    responses: u32,
    peak: u64,
}

fn initial_limit(stage: Stage) -> u64 {
    match stage {
        Stage::Leaderless | Stage::Session => MAX_LIMIT,
        Stage::Bulk => Load::MAX_BULK,
        Stage::Publish(_) | Stage::Read(_) | Stage::Page(_) => INITIAL_LIMIT,
    }
}

impl Window {
    pub(super) fn new(stage: Stage, target: Duration, max_bytes: u64) -> Self {
        Self {
            stage,
            target,
            limit: initial_limit(stage),
            max_bytes,
            held: Default::default(),
            period: 0,
            period_end: Duration::ZERO,
            express: 0,
            by_flow: HashMap::default(),
            round: Round::default(),
            mean: Duration::ZERO,
            all_bytes: 0,
            served_bytes: 0,
        }
    }

    /// Begins a new period if one is due.
    pub(super) fn advance(&mut self, now: Duration) {
        if now < self.period_end {
            return;
        }
        let length = self.target * TARGETS_PER_PERIOD;
        if now >= self.period_end + length && self.by_flow.is_empty() {
            // Reset the limit after an idle period. A limit that was adapted to the earlier load says
            // nothing about the next load.
            (self.limit, self.round) = (initial_limit(self.stage), Round::default());
            (self.mean, self.served_bytes) = (Duration::ZERO, 0);
        }
        self.period_end = now + length;
        if self.stage.node().is_some() {
            self.served_bytes -= self.served_bytes / 3;
            self.held = [Load::default(), self.held[0]];
            self.period += 1;
        }
    }

    fn weight(&self) -> u64 {
        self.held[0].weight + self.held[1].weight
    }

    /// Returns true if the weight in flight is below the limit plus `slack`, and the bytes in flight
    /// are below theirs. The window then has room for one more piece of work of any size.
    pub(super) fn has_room(&self, slack: u64) -> bool {
        self.weight() < self.limit + slack && self.has_room_for_bytes()
    }

    fn has_room_for_bytes(&self) -> bool {
        // If all responses are slow, an old place is probably on its way, and not stuck at one shard.
        let bytes = match self.mean >= self.target * TARGETS_PER_PERIOD {
            true => self.all_bytes,
            false => self.held[0].bytes + self.held[1].bytes,
        };
        let is_proven = self.stage.node().is_none() || bytes < UNPROVEN_BYTES + self.served_bytes;
        bytes < self.max_bytes && is_proven
    }

    /// Returns true if a higher limit would admit more work.
    pub(super) fn may_grow(&self) -> bool {
        self.limit < MAX_LIMIT && self.has_room_for_bytes()
    }

    /// Doubles the limit, without waiting for responses that distance or a sync may delay.
    pub(super) fn open(&mut self) {
        self.limit = (2 * self.limit).min(MAX_LIMIT);
    }

    /// Returns true if the window would shrink, should its slow responses be due to saturation.
    pub(super) fn is_slow(&self) -> bool {
        self.mean > self.target && self.weight() > CONTENDED_MIN_LIMIT
    }

    /// Returns true if the flow may take an express place: the flow is light even with `load` added,
    /// and the window has express places left.
    ///
    /// Express places count towards the limit, so they must leave half of it to the waiting requests.
    pub(super) fn has_express_room(&self, flow: FlowId, load: Load) -> bool {
        let (of_flow, of_all) = match self.stage.node().is_some() {
            true => (LIGHT, MIN_LIMIT / 2),
            false => (Load::MAX_BULK / 8, Load::MAX_BULK.min(self.limit / 2)),
        };
        self.held_by(flow) + load.weight <= of_flow && self.express < of_all
    }

    fn held_by(&self, flow: FlowId) -> u64 {
        self.by_flow.get(&flow).copied().unwrap_or(0)
    }

    pub(super) fn take(&mut self, flow: FlowId, load: Load, is_express: bool) -> Place {
        self.held[0].weight += load.weight;
        self.held[0].bytes += load.bytes;
        self.all_bytes += load.bytes;
        self.express += if is_express { load.weight } else { 0 };
        *self.by_flow.entry(flow).or_default() += load.weight;
        self.round.peak = self.round.peak.max(self.weight());
        Place {
            stage: self.stage,
            flow,
            load,
            period: self.period,
            is_express,
        }
    }

    /// Returns part of the weight and bytes that `place` holds to the window, so that it holds only `kept`.
    pub(super) fn reduce(&mut self, place: &mut Place, kept: Load) {
        let before = std::mem::replace(&mut place.load, kept);
        let weight = before.weight - kept.weight;
        let age = usize::try_from(self.period - place.period).unwrap_or(usize::MAX);
        if let Some(held) = self.held.get_mut(age) {
            held.weight -= weight;
            held.bytes -= before.bytes - kept.bytes;
        }
        self.all_bytes -= before.bytes - kept.bytes;
        self.express -= if place.is_express { weight } else { 0 };
        if let Some(held) = self.by_flow.get_mut(&place.flow) {
            *held -= weight;
            if *held == 0 {
                self.by_flow.remove(&place.flow);
            }
        }
    }

    /// Records the response to work that was sent at `sent`, and has served `bytes`. Returns true if a round has ended, so
    /// that [`adapt`](Self::adapt) is due.
    pub(super) fn on_response(&mut self, now: Duration, sent: Duration, bytes: u64) -> bool {
        self.served_bytes += bytes;
        let round = &mut self.round;
        round.total_time += now.saturating_sub(sent);
        round.responses += 1;
        sent >= round.start && now >= round.start + self.target / 2
    }

    /// Adapts the limit at the end of a round. `saturated` is the wait for a saturated resource, if the
    /// window's node has recently reported one.
    ///
    /// The limit follows that wait, or the round's mean response time if that is shorter.
    pub(super) fn adapt(&mut self, now: Duration, saturated: Option<Duration>, urgency: Urgency) {
        self.mean = self.round.total_time / self.round.responses.max(1);
        let urgency = match self.stage.class() == Class::Publish {
            true => urgency,
            false => Urgency::Usual,
        };
        // Until the node has answered, slow responses leave the limit as it is.
        let waited = |factor| (self.mean).min(saturated.map_or(self.target, |time| time * factor));
        let (waited, target) = match urgency {
            // A large request holds its place only while it waits for turns and for the other windows.
            // Submitting all of its messages may take a few round trips.
            _ if self.stage == Stage::Bulk => (self.mean, self.target * 4),
            Urgency::Usual => (waited(1), self.target),
            Urgency::Sessions => (waited(4), self.target),
            Urgency::Deadlines => (waited(1), self.target * 3 / 2),
        };
        let (least, extra) = match urgency {
            Urgency::Sessions => (CONTENDED_MIN_LIMIT, 0),
            Urgency::Usual | Urgency::Deadlines => (MIN_LIMIT, EXTRA),
        };
        // Injected: the window grows however saturated the node is.
        let waited = if bug("O2") { Duration::ZERO } else { waited };
        let fitting = (self.limit as f64 * target.div_duration_f64(waited)) as u64;
        let fitting = fitting.saturating_add(if fitting > MIN_LIMIT { extra } else { 0 });
        self.limit = (self.next_limit(fitting, self.round.peak)).clamp(least, MAX_LIMIT);
        self.round = Round {
            start: now,
            peak: self.weight(),
            ..Round::default()
        };
    }

    /// Returns the limit for the next round. `fitting` is the limit at which the last round would have
    /// met the target, and `peak` is the highest weight that was in flight in that round.
    fn next_limit(&self, fitting: u64, peak: u64) -> u64 {
        let limit = self.limit;
        if fitting < limit || peak >= limit {
            // The limit moves only halfway to `fitting`, because the responses reflect an earlier
            // limit.
            limit.midpoint(fitting).min(limit + limit / 4)
        } else if peak < limit / 2 && limit > initial_limit(self.stage) {
            // Lower a limit that is mostly unused, because no response shows that a full window of this
            // size would meet the target.
            limit - limit / 8
        } else {
            limit
        }
    }
}
