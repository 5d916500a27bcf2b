//! Decides how long work may wait, and when a refused client should return.

use std::collections::HashMap;
use std::time::Duration;

use foldhash::fast::FixedState;

use super::flow::FlowId;

/// A burst of publish requests succeeds if the node can work it off in this time.
const BURST: Duration = Duration::from_secs(2);
/// A flow whose requests have been prompt for this long may send another burst.
const PROMPT_FOR: Duration = Duration::from_secs(1);
/// A flow that was refused may send another burst after this long. The time covers the longest
/// retry delay, so that the retries do not count as a new burst.
const REFUSED_FOR: Duration = Duration::from_secs(10);
/// Flows beyond this many are not remembered, and may always wait for a whole burst.
const MAX_LATE_FLOWS: usize = 16_384;
/// How many requests of a flow may become late while they wait for a turn, before any is refused
/// for that. It is more connections than a modest backend opens during one storm.
const FEW_UNREAD: u32 = 64;
/// A retry before this time would find the same queue.
const MIN_RETRY_MS: u64 = 250;
/// The range of times over which retries are spread. The libraries add their own backoff.
const RETRY_SPREAD_MS: (u64, u64) = (750, 9_750);
/// Refusing a publish costs a third as much as storing it, so a node asks for only one retry in this time.
const MS_PER_PUBLISH_RETRY: u64 = 16;
/// Other retries may arrive about as fast as one core serves returning users.
const MS_PER_OTHER_RETRY: u64 = 4;

/// The kinds of work, by how long they may wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wait {
    /// A publish request of which nothing has been submitted.
    Request,
    /// Work whose retry would cost more: a session, a read, or the next message of a stream or of a
    /// request that has begun.
    Long,
}

impl Wait {
    /// Returns the longest wait. A refusal must arrive before the client libraries give up: after
    /// 5 s for a handshake, and after 10 s for a message, of which storing it may take 5 s.
    pub fn limit(self) -> Duration {
        match self {
            Self::Request => BURST,
            Self::Long => Duration::from_secs(4),
        }
    }
}

/// The flows whose publish requests keep waiting. A standing queue adds delay but no throughput, so
/// these flows are refused early.
#[derive(Debug, Default)]
pub(super) struct LateFlows(HashMap<FlowId, Late, FixedState>);

#[derive(Debug)]
struct Late {
    since: Duration,
    forget_at: Duration,
    /// The requests that were late before they asked for a place.
    unread: u32,
}

impl LateFlows {
    /// Notes a request that has waited from `since`, and returns true if it must be refused. A flow's
    /// first request, with none in flight, may wait longer, because it waits only for other flows.
    pub(super) fn refuses(
        &mut self,
        now: Duration,
        target: Duration,
        (flow, since): (FlowId, Duration),
        is_first: bool,
    ) -> bool {
        // A full window frees its places within about one target, so a wait of a few targets is
        // normal.
        let prompt = (target * 5 / 2).max(if is_first { BURST / 2 } else { Duration::ZERO });
        let is_unknown = || self.0.len() >= MAX_LATE_FLOWS && !self.0.contains_key(&flow);
        if now < since + prompt || is_unknown() {
            return false;
        }
        let forget_at = now;
        let late = self.0.entry(flow).or_insert(Late {
            since,
            forget_at,
            unread: 0,
        });
        if late.forget_at < now {
            (late.since, late.unread) = (since, 0);
        }
        let refuses = now >= late.since + BURST;
        let memory = if refuses { REFUSED_FOR } else { PROMPT_FOR };
        late.forget_at = late.forget_at.max(now + memory);
        refuses
    }

    /// Like [`refuses`](Self::refuses), for a request that has spent its time waiting for a turn. A
    /// flow with few such requests has waited for other flows, and is not refused.
    pub(super) fn refuses_unread(
        &mut self,
        now: Duration,
        target: Duration,
        request: (FlowId, Duration),
    ) -> bool {
        self.refuses(now, target, request, false)
            && self.0.get_mut(&request.0).is_some_and(|late| {
                late.unread = late.unread.saturating_add(1);
                late.unread > FEW_UNREAD
            })
    }

    pub(super) fn forget_old(&mut self, now: Duration) {
        self.0.retain(|_, late| now <= late.forget_at);
    }
}

/// The decision to refuse.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Overloaded {
    spread_ms: u64,
}

impl Overloaded {
    /// The refusal with the shortest delays.
    pub const BRIEFLY: Self = Self {
        spread_ms: RETRY_SPREAD_MS.0,
    };

    /// Returns the client's delay, given a random number.
    pub fn retry_after_ms(self, random: u64) -> u64 {
        MIN_RETRY_MS + random % self.spread_ms
    }
}

/// The recent decisions of a stage. Both counts are halved every second.
#[derive(Debug, Default)]
pub(super) struct Demand {
    second: u64,
    admitted: u64,
    refused: u64,
    /// The refusals since the last report.
    pub(super) unreported: u64,
}

impl Demand {
    pub(super) fn on_admitted(&mut self, now: Duration) {
        self.age(now);
        self.admitted += 1;
    }

    /// Spreads retries over about the time that the stage needs for all who want a place.
    pub(super) fn refuse(&mut self, now: Duration, wait: Wait, waiting: usize) -> Overloaded {
        self.age(now);
        self.refused += 1;
        self.unreported += 1;
        let unserved = self.refused + waiting as u64;
        let interval_ms = match wait {
            Wait::Request => MS_PER_PUBLISH_RETRY,
            Wait::Long => MS_PER_OTHER_RETRY,
        };
        let needed_ms = (1_000 * unserved / self.admitted.max(1)).max(unserved * interval_ms);
        Overloaded {
            spread_ms: needed_ms.clamp(RETRY_SPREAD_MS.0, RETRY_SPREAD_MS.1),
        }
    }

    fn age(&mut self, now: Duration) {
        let seconds = now.as_secs().saturating_sub(self.second);
        self.second += seconds;
        self.admitted >>= seconds.min(63);
        self.refused >>= seconds.min(63);
    }
}
