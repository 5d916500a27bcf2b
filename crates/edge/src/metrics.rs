//! What an edge counts. Names and exposition are the server's.

use fanfare_core::code::Code;
use fanfare_host::{Counter, Gauge, Histogram};

/// Counts of one edge.
#[derive(Debug, Default)]
pub struct Metrics {
    /// Requests of the edge listener, and those of them that a guard or limit refused.
    pub requests: Counter,
    pub requests_refused: Counter,
    /// What clients were refused, and sessions ended, by code.
    pub refusals: Refusals,
    /// Uses of a topic, and calls of administrators, that callers without a credential may make only
    /// because the node is open, and sessions that are let in so.
    pub open_requests: Counter,
    pub open_sessions: Gauge,
    /// Drafts on their way, and how drafts ended: acked, definitely refused, unknown.
    pub drafts: Gauge,
    pub acked: Counter,
    pub refused: Counter,
    pub unknown: Counter,
    /// From a draft's arrival to its ack.
    pub acks: Histogram,
    /// Bytes of drafts in flight, and the bound to them.
    pub publishing: Gauge,
    pub publishing_budget: Gauge,
    /// Publishes refused for want of room on this node.
    pub overloaded: Counter,
    /// Publish links that broke, and searches for leaders.
    pub publish_links_lost: Counter,
    pub leader_searches: Counter,
    /// Sessions that are open, waiting polls included, and those that ended.
    pub sessions: Gauge,
    pub ended: Counter,
    /// Messages handed to sessions' transports, and the writes that carried them.
    pub delivered: Counter,
    pub writes: Counter,
    /// From a run that its leader had to send until the last session of this node had it, as far as
    /// each took it at once.
    pub deliveries: Histogram,
    /// Bytes that wait for slow sessions, the bound to them, and how often one was offered no more for
    /// their sum.
    pub waiting: Gauge,
    pub waiting_budget: Gauge,
    pub held_back: Counter,
    /// Sessions that lack messages of their topics, and how many the last of them lacks.
    pub behind: Gauge,
    pub furthest_behind: Gauge,
    /// Bytes of recent messages kept for sessions, and the bound to them.
    pub tails: Gauge,
    pub tails_budget: Gauge,
    /// Joins of this node's connections, the bytes of its members, and the bound to them.
    pub joined: Gauge,
    pub joined_bytes: Gauge,
    pub joined_budget: Gauge,
    /// Gaps told to subscribers.
    pub gaps: Counter,
    /// Subscriptions that presented a position.
    pub resumes: Counter,
    /// Topics attached again after a lost leader, link or digest.
    pub reattached: Counter,
    /// Shards of a leader attached again because its digests did not match twice in a row, or fell
    /// silent.
    pub digest_mismatches: Counter,
    /// Pages of history read for sessions and polls.
    pub pages: Counter,
}

/// A count for each code.
#[derive(Debug)]
pub struct Refusals(Vec<Counter>);

impl Default for Refusals {
    fn default() -> Self {
        Self(Code::ALL.iter().map(|_| Counter::new()).collect())
    }
}

impl Refusals {
    /// One more.
    pub fn note(&self, code: Code) {
        let known = Code::ALL.iter().position(|one| *one == code);
        if let Some(count) = known.and_then(|at| self.0.get(at)) {
            count.inc();
        }
    }

    /// Each code and its count.
    pub fn get(&self) -> Vec<(&'static str, u64)> {
        let codes = Code::ALL.iter().map(|code| code.as_str());
        codes.zip(self.0.iter().map(Counter::get)).collect()
    }
}
