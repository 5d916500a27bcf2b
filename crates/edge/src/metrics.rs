//! The counters of an edge. The server names and exports them.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use fanfare_core::code::{Code, WireCode};
use fanfare_core::lasting::{self, Request};
use fanfare_core::leader::accounting::refusals::limit_of;
use fanfare_core::quota::Resource;
use fanfare_core::receipt::Refusal;
use fanfare_host::{Counter, Gauge, Histogram};
use parking_lot::Mutex;

#[derive(Debug, Default)]
pub struct Metrics {
    /// The HTTP requests, and those that a guard or a limit refused.
    pub requests: Counter,
    pub requests_refused: Counter,
    /// The refusals sent to clients, including the reasons why sessions ended.
    pub refusals: Refusals,
    /// Samples of the refusals that are not the fault of the request.
    pub recent_refusals: RecentRefusals,
    /// The messages and new topics of this node's clients that a quota has refused.
    pub quota_refusals: QuotaRefusals,
    /// The operations and sessions that were allowed only because of `insecure_open`.
    pub open_requests: Counter,
    pub open_sessions: Gauge,
    /// The messages in flight, and their outcomes: acked, definitely refused, or unknown.
    pub drafts: Gauge,
    pub acked: Counter,
    pub refused: Counter,
    pub unknown: Counter,
    /// The time from a message's arrival to its ack.
    pub acks: Histogram,
    /// The bytes of messages in flight, and their limit.
    pub publishing: Gauge,
    pub publishing_budget: Gauge,
    /// The publishes that were refused for lack of memory on this node.
    pub overloaded: Counter,
    /// The publish links that broke, and the searches for leaders.
    pub publish_links_lost: Counter,
    pub leader_searches: Counter,
    /// The open sessions, including waiting polls, and those that have ended.
    pub sessions: Gauge,
    pub ended: Counter,
    /// The open sessions of each transport, without polls.
    pub transports: TransportGauges,
    /// The events that adapters passed to all nodes without storing them, and how often one was
    /// dropped for a node or a session.
    pub transient: Counter,
    pub transient_dropped: Counter,
    /// The webhook events that are not stored, and were dropped before an endpoint accepted them.
    pub webhook_events_dropped: Counter,
    /// The calls to Centrifugo's proxies, and how long they took.
    pub proxy_calls: ProxyCalls,
    pub proxy_times: Histogram,
    /// The messages passed to transports, and the writes that carried them.
    pub delivered: Counter,
    pub writes: Counter,
    /// The time from when a run was ready at its leader until it had been offered to the last
    /// session on this node.
    pub deliveries: Histogram,
    /// The bytes queued for slow sessions, their limit, and how often that limit held back a
    /// delivery.
    pub waiting: Gauge,
    pub waiting_budget: Gauge,
    pub held_back: Counter,
    /// The number of sessions that lag behind their topics, and the largest lag in messages.
    pub behind: Gauge,
    pub furthest_behind: Gauge,
    /// The bytes of recent messages that relays keep, and their limit.
    pub tails: Gauge,
    pub tails_budget: Gauge,
    /// The joins of this node's connections, the bytes of their members, and the limit on those.
    pub joined: Gauge,
    pub joined_bytes: Gauge,
    pub joined_budget: Gauge,
    /// The gaps reported to subscribers.
    pub gaps: Counter,
    /// The subscriptions that resumed from a position.
    pub resumes: Counter,
    /// The topics that were attached again after losing their leader or link, or after a bad
    /// digest.
    pub reattached: Counter,
    /// The shards that were attached again because their digests stopped, or were wrong twice in a
    /// row.
    pub digest_mismatches: Counter,
    /// The pages of history read for sessions and polls.
    pub pages: Counter,
    /// The different patterns that this node follows.
    pub patterns: Gauge,
}

/// One gauge for each transport that has been used. Looking one up takes no lock.
#[derive(Debug, Default)]
pub struct TransportGauges(OnceLock<Box<(&'static str, Gauge, Self)>>);

impl TransportGauges {
    pub(crate) fn of(&self, transport: &'static str) -> &Gauge {
        let new = || Box::new((transport, Gauge::default(), Self::default()));
        let (name, gauge, rest) = &**self.0.get_or_init(new);
        if *name == transport {
            gauge
        } else {
            rest.of(transport)
        }
    }

    /// Returns each transport with its value.
    pub fn get(&self) -> Vec<(&'static str, u64)> {
        let entries = std::iter::successors(self.0.get(), |entry| entry.2.0.get());
        entries.map(|entry| (entry.0, entry.1.get())).collect()
    }
}

/// How a call to an application's backend has ended.
#[derive(Clone, Copy, Debug)]
pub enum ProxyResult {
    Allowed,
    Refused,
    Failed,
}

/// One counter for each result of each proxy that has been called.
#[derive(Debug, Default)]
pub struct ProxyCalls(Mutex<BTreeMap<&'static str, [u64; 3]>>);

impl ProxyCalls {
    pub fn note(&self, proxy: &'static str, result: ProxyResult) {
        self.0.lock().entry(proxy).or_default()[result as usize] += 1;
    }

    /// Returns each count with its labels.
    pub fn get(&self) -> Vec<(Vec<(&'static str, String)>, u64)> {
        let mut all = Vec::new();
        for (&proxy, &counts) in &*self.0.lock() {
            for (result, count) in ["allowed", "refused", "failed"].into_iter().zip(counts) {
                let labels = vec![("proxy", proxy.to_owned()), ("result", result.to_owned())];
                all.push((labels, count));
            }
        }
        all
    }
}

/// One counter for each error code.
#[derive(Debug)]
pub struct Refusals(Vec<Counter>);

impl Default for Refusals {
    fn default() -> Self {
        Self(WireCode::all().map(|_| Counter::new()).collect())
    }
}

impl Refusals {
    /// Counts one refusal.
    pub fn note(&self, code: impl Into<WireCode>) {
        let code = code.into();
        let known = WireCode::all().position(|one| one == code);
        if let Some(count) = known.and_then(|at| self.0.get(at)) {
            count.inc();
        }
    }

    /// Returns each code with its count.
    pub fn get(&self) -> Vec<(&'static str, u64)> {
        let codes = WireCode::all().map(WireCode::as_str);
        codes.zip(self.0.iter().map(Counter::get)).collect()
    }
}

/// One counter for each limit of a quota.
#[derive(Debug, Default)]
pub struct QuotaRefusals([Counter; Resource::ALL.len()]);

impl QuotaRefusals {
    /// Counts a refusal, if it is for a limit of a quota.
    pub(crate) fn note(&self, refusal: &Refusal) {
        if let Some(limit) = limit_of(refusal) {
            self.0[limit as usize].inc();
        }
    }

    /// Returns the number of refusals for a limit.
    pub fn get(&self, limit: Resource) -> u64 {
        self.0[limit as usize].get()
    }
}

/// The first refusal of each kind since they were last taken.
#[derive(Debug, Default)]
pub struct RecentRefusals(Mutex<BTreeMap<(Request, Code), Refusal>>);

impl RecentRefusals {
    /// Keeps the refusal if an operator could do something about it. Those of the admission queue
    /// have their own report, and would hide other causes with the same code.
    pub fn note(&self, request: Request, refusal: &Refusal) {
        if lasting::remedy(refusal).is_some() && !crate::admission::is_refusal(refusal) {
            let mut all = self.0.lock();
            all.entry((request, refusal.code))
                .or_insert_with(|| refusal.clone());
        }
    }

    /// Notes and returns the refusal of a subscription for which this node has no room.
    pub(crate) fn no_room(&self, refusal: Refusal) -> Refusal {
        self.note(Request::Subscribe, &refusal);
        refusal
    }

    pub fn take(&self) -> Vec<(Request, Refusal)> {
        let all = std::mem::take(&mut *self.0.lock()).into_iter();
        all.map(|((request, _), refusal)| (request, refusal))
            .collect()
    }
}

#[cfg(test)]
mod tests;
