//! The control state machine of one session: hello, subscribe, publish, refresh, ping, heartbeats
//! and closing. The caller handles sockets, credential verification and delivery.

mod permits;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::code::Code;
use crate::grant::{Act, Rights};
use crate::name::{TopicName, TopicPattern};
use crate::pattern;
use crate::receipt::Refusal;
use crate::validity::Validity;

/// The limits of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    pub topics: usize,
    /// The number of unanswered requests at which the session stops reading.
    pub in_flight: usize,
    /// The timeout for the first frame.
    pub hello: Duration,
    /// The session is closed if a write makes no progress for this long.
    pub stall: Duration,
}

/// The highest request ID, which is the largest integer that JSON numbers represent safely.
pub const MAX_ID: u64 = (1 << 53) - 1;

/// The latest I/O of a session. Times are on the node's monotonic clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IoTimes {
    /// When the last byte was received, or `None` on transports where the client sends nothing.
    pub last_received: Option<Duration>,
    /// When the transport last accepted a byte.
    pub sent: Duration,
    /// Since when a write has been blocked, if one is.
    pub stuck: Option<Duration>,
}

/// The action that a timer tick requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Due {
    Nothing,
    /// Send a heartbeat, which also prompts the client to respond.
    Heartbeat,
    /// Close the session with this code.
    Close(Code),
}

/// A heartbeat that the client has not responded to yet.
#[derive(Clone, Copy, Debug)]
struct PendingPing {
    /// When the wait for the response began.
    since: Duration,
    /// When the client last sent something before the heartbeat.
    last_received: Duration,
}

/// The control state of one session.
#[derive(Clone, Debug)]
pub struct Session {
    limits: Limits,
    opened: Duration,
    /// False until `hello` arrives, on a session that needs one.
    open: bool,
    /// True if `hello` is no longer allowed, because it was sent or the URL named the topics.
    hello_done: bool,
    rights: Rights,
    heartbeat: Duration,
    /// When the next heartbeat is due, if they are sent at a fixed interval.
    next_heartbeat: Option<Duration>,
    pending_ping: Option<PendingPing>,
    /// The subscribed topics. The value is true once the topic is attached.
    topics: BTreeMap<TopicName, bool>,
    hashes: BTreeSet<u64>,
    permits: Vec<(TopicName, Validity)>,
    /// The subscribed patterns, each with the serial of the request that added it.
    patterns: Vec<(TopicPattern, u64)>,
    pending: BTreeSet<u64>,
}

impl Session {
    /// Creates a session. `open` is true if the request named its topics, so that `hello` is
    /// neither needed nor allowed.
    pub fn new(
        now: Duration,
        limits: Limits,
        heartbeat: Duration,
        open: bool,
        rights: Rights,
    ) -> Self {
        Self {
            limits,
            opened: now,
            open,
            hello_done: open,
            rights,
            heartbeat,
            next_heartbeat: None,
            pending_ping: None,
            topics: BTreeMap::new(),
            hashes: BTreeSet::new(),
            permits: Vec::new(),
            patterns: Vec::new(),
            pending: BTreeSet::new(),
        }
    }

    /// Returns the idle time after which a heartbeat is sent.
    pub fn heartbeat(&self) -> Duration {
        self.heartbeat
    }

    /// Sends heartbeats at a fixed interval from now on, for clients that ignore other traffic.
    pub fn fix_heartbeat(&mut self, now: Duration) {
        self.next_heartbeat = Some(now + self.heartbeat);
    }

    /// Returns when the next heartbeat is due, if the interval is fixed.
    pub fn next_heartbeat(&self) -> Option<Duration> {
        self.next_heartbeat
    }

    /// Raises the limit of topics.
    pub fn allow_extra_topics(&mut self, count: usize) {
        self.limits.topics = self.limits.topics.saturating_add(count);
    }

    /// Returns true if the topic is attached or attaching.
    pub fn is_subscribed(&self, topic: &TopicName) -> bool {
        self.topics.contains_key(topic)
    }

    /// Returns the client's identity and grants.
    pub fn rights(&self) -> &Rights {
        &self.rights
    }

    /// Returns true once the session accepts requests.
    pub fn is_open(&self) -> bool {
        self.open
    }

    /// Iterates over the topics that are attached or attaching.
    pub fn topics(&self) -> impl Iterator<Item = &TopicName> {
        self.topics.keys()
    }

    /// Returns true while reading from the client must pause.
    pub fn is_full(&self) -> bool {
        self.pending.len() >= self.limits.in_flight
    }

    /// Handles the `hello` frame. `rights` are those of the credential in it, if any.
    pub fn on_hello(
        &mut self,
        heartbeat: Option<Duration>,
        rights: Option<Rights>,
    ) -> Result<(), Refusal> {
        if self.hello_done {
            return Err(invalid(
                "`hello` must come first and only once, and not if the URL names topics",
                "type",
            ));
        }
        self.hello_done = true;
        self.open = true;
        self.heartbeat = heartbeat.unwrap_or(self.heartbeat);
        if let Some(rights) = rights {
            self.rights = rights;
        }
        Ok(())
    }

    /// Registers a request's ID, which must not be in use. Requests without an ID are not tracked.
    pub fn on_request(&mut self, id: Option<u64>) -> Result<(), Refusal> {
        if !self.open {
            return Err(Refusal::new(
                Code::ProtocolError,
                "the first frame must be `hello`",
            ));
        }
        let Some(id) = id else { return Ok(()) };
        if id == 0 || id > MAX_ID {
            return Err(invalid("an id must be an integer from 1 to 2^53-1", "id"));
        }
        if !self.pending.insert(id) {
            return Err(invalid(
                "another request with this id is still pending",
                "id",
            ));
        }
        Ok(())
    }

    /// Records that a request has its response.
    pub fn on_responded(&mut self, id: Option<u64>) {
        if let Some(id) = id {
            self.pending.remove(&id);
        }
        // An emptied set keeps memory, and most sessions send no further requests.
        if self.pending.is_empty() {
            self.pending = BTreeSet::new();
        }
    }

    /// Checks a subscribe request. On success, the topic is attaching.
    pub fn on_subscribe(&mut self, topic: &TopicName) -> Result<(), Refusal> {
        self.rights.check(Act::Subscribe, topic)?;
        self.add_topic(topic)
    }

    fn add_topic(&mut self, topic: &TopicName) -> Result<(), Refusal> {
        self.check_addition(topic)?;
        self.hashes.insert(topic.hash64());
        self.topics.insert(topic.clone(), false);
        Ok(())
    }

    /// Refuses a topic that conflicts with the session's others, or exceeds its limit.
    pub fn check_addition(&self, topic: &TopicName) -> Result<(), Refusal> {
        if self.is_subscribed(topic) {
            return Err(
                invalid("this session is already subscribed to this topic", "topic")
                    .topic(topic.clone()),
            );
        }
        if let Some((pattern, _)) = self.patterns.iter().find(|(one, _)| one.matches(topic)) {
            return Err(pattern::overlap(pattern.as_str())
                .field("topic")
                .topic(topic.clone()));
        }
        if self.topics.len() >= self.limits.topics {
            let detail = format!(
                "a session can have at most {} topics (`edge.max_topics`)",
                self.limits.topics
            );
            return Err(Refusal::new(Code::LimitExceeded, detail).topic(topic.clone()));
        }
        if self.hashes.contains(&topic.hash64()) {
            let detail = "another topic of this session has the same hash: use a second session";
            return Err(invalid(detail, "topic").topic(topic.clone()));
        }
        Ok(())
    }

    /// Records that a topic is attached. Returns false if the session is no longer waiting for
    /// that.
    #[must_use]
    pub fn on_attached(&mut self, topic: &TopicName) -> bool {
        let attached = self.topics.get_mut(topic);
        attached.is_some_and(|attached| !std::mem::replace(attached, true))
    }

    /// Removes a topic that has ended or failed to attach. Returns false if it was not subscribed.
    pub fn on_detached(&mut self, topic: &TopicName) -> bool {
        self.permits.retain(|(own, _)| own != topic);
        self.hashes.remove(&topic.hash64());
        self.topics.remove(topic).is_some()
    }

    /// Handles an unsubscribe request, which fails if the topic is not subscribed.
    pub fn on_unsubscribe(&mut self, topic: &TopicName) -> Result<(), Refusal> {
        if self.on_detached(topic) {
            Ok(())
        } else {
            Err(not_subscribed(topic))
        }
    }

    /// Checks and records a request for a pattern. `serial` must be unique in the session.
    pub fn on_subscribe_pattern(
        &mut self,
        pattern: &TopicPattern,
        serial: u64,
    ) -> Result<(), Refusal> {
        self.rights.check_pattern(Act::Subscribe, pattern)?;
        let patterns = self.patterns.iter().map(|(pattern, _)| pattern);
        pattern::check_addition(pattern, patterns, self.topics.keys())?;
        self.patterns.push((pattern.clone(), serial));
        Ok(())
    }

    /// Returns true if the pattern that was requested with `serial` has not been removed since.
    pub fn wants_pattern(&self, serial: u64) -> bool {
        self.patterns.iter().any(|(_, own)| *own == serial)
    }

    /// Removes a pattern. Returns false if it was not subscribed.
    pub fn remove_pattern(&mut self, pattern: &TopicPattern) -> bool {
        self.patterns
            .extract_if(.., |(own, _)| own == pattern)
            .count()
            > 0
    }

    /// Removes and returns the patterns that the session's rights no longer allow.
    pub fn take_forbidden_patterns(&mut self) -> Vec<TopicPattern> {
        let grants = &self.rights.grants;
        let forbidden = self.patterns.extract_if(.., |(pattern, _)| {
            !grants.may_follow(Act::Subscribe, pattern)
        });
        forbidden.map(|(pattern, _)| pattern).collect()
    }

    /// Replaces the session's rights. The subject must stay the same, unless the session was
    /// anonymous. Removes and returns the topics that neither they nor a permit allow.
    pub fn on_refresh(&mut self, rights: Rights) -> Result<Vec<TopicName>, Refusal> {
        let known = self.rights.subject.is_some();
        if known && rights.subject != self.rights.subject {
            let detail = "the new token must have the same `sub` as the session";
            return Err(Refusal::new(Code::Unauthenticated, detail).field("token"));
        }
        let lost = |topic: &&TopicName| {
            !rights.grants.may(Act::Subscribe, topic)
                && self.permits.iter().all(|(own, _)| own != *topic)
        };
        let lost: Vec<_> = self.topics.keys().filter(lost).cloned().collect();
        for topic in &lost {
            self.on_detached(topic);
        }
        self.rights = rights;
        Ok(lost)
    }

    /// Returns the action that is due now (protocol section 4; C25).
    pub fn on_tick(&mut self, now: Duration, pulse: IoTimes) -> Due {
        let since = |then: Duration| now.saturating_sub(then);
        if !self.open {
            return if since(self.opened) >= self.limits.hello {
                Due::Close(Code::HelloTimeout)
            } else {
                Due::Nothing
            };
        }
        if pulse
            .stuck
            .is_some_and(|then| since(then) >= self.limits.stall)
        {
            return Due::Close(Code::SlowConsumer);
        }
        let quiet = pulse.stuck.is_none() && since(pulse.sent) >= self.heartbeat;
        let liveness = pulse.last_received.map_or(Due::Nothing, |last_received| {
            self.check_liveness(now, last_received, pulse.stuck.is_some())
        });
        match (liveness, self.next_heartbeat) {
            (Due::Nothing, None) if quiet => Due::Heartbeat,
            (Due::Close(_), _) | (_, None) => liveness,
            (_, Some(due)) if now < due => Due::Nothing,
            (_, Some(due)) => {
                // Late ticks must not add up, and a pause must not cause a burst.
                self.fix_heartbeat(if since(due) < self.heartbeat {
                    due
                } else {
                    now
                });
                Due::Heartbeat
            }
        }
    }

    /// Checks whether the client must be sent a heartbeat or has failed to respond to one. Outgoing
    /// traffic is irrelevant here, because a client that only reads sends nothing unprompted.
    fn check_liveness(&mut self, now: Duration, last_received: Duration, stuck: bool) -> Due {
        self.pending_ping = self
            .pending_ping
            .filter(|pending_ping| pending_ping.last_received == last_received);
        // In these states the heartbeat cannot be sent, or the response would not be read.
        let is_blocked = stuck || self.is_full();
        match &mut self.pending_ping {
            Some(pending_ping) if is_blocked => pending_ping.since = now,
            Some(pending_ping) => {
                let timeout = self.heartbeat.saturating_add(Duration::from_secs(10));
                if now.saturating_sub(pending_ping.since) >= timeout {
                    return Due::Close(Code::HeartbeatTimeout);
                }
            }
            None if !is_blocked && now.saturating_sub(last_received) >= self.heartbeat => {
                self.pending_ping = Some(PendingPing {
                    since: now,
                    last_received,
                });
                return Due::Heartbeat;
            }
            None => {}
        }
        Due::Nothing
    }
}

fn not_subscribed(topic: &TopicName) -> Refusal {
    invalid("this session is not subscribed to this topic", "topic").topic(topic.clone())
}

fn invalid(detail: &str, field: &str) -> Refusal {
    Refusal::new(Code::InvalidArgument, detail).field(field)
}

#[cfg(test)]
mod tests;
