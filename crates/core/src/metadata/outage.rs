//! Decides when an edge makes the subscribers of a shard move to another node (N2).
//!
//! # Terms
//!
//! - A shard *fails* at an edge while the node cannot call its leader, or while the leader is
//!   silent on the links that should deliver its messages.
//! - A shard is *stranded* once it has failed for longer than an election or a handover takes, and
//!   another node serves it. An [`Outage`] lasts while any shard is stranded.
//! - An outage is *presumed* if this node hears no majority. The node then assumes that the unheard
//!   nodes serve everything.
//! - A stranded shard is *refused* if its new subscribers are sent away at once. Otherwise a new
//!   subscriber waits for a leader, which paces a client that keeps coming back.
//!
//! # Invariants
//!
//! - A shard that is known to be served by no node is never stranded, because its subscribers would
//!   gain nothing from reconnecting.
//! - A pause of this process counts as at most a second of failure.
//! - If a presumed outage is in fact the whole cluster's, the clients come back. Each of their
//!   sessions is then kept for longer than the previous one, up to 30 s.
//! - A shard that is only presumed to be served is refused for a limited time, and only by a node that
//!   still reaches some leader. The outage of a whole cluster therefore causes no such refusals.
//!
//! # Example
//!
//! ```text
//! 0 s   n1 notices that it cannot call n2, which leads shard 4. n3 still can.
//! 7 s   Shard 4 is stranded at n1, which begins to end the sessions that read it.
//! ```
//!
//! If n2 hands the shard to n3 after 5 s, n1 can call the new leader, and no session ends.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::code::Code;
use crate::id::{NodeId, ShardId, Term};
use crate::receipt::Refusal;

/// A leader reports on each shard every second, so it is silent once a report is a second overdue.
pub const SILENCE: Duration = Duration::from_secs(2);

/// Which shards this node can serve, and which ones the other nodes can.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Coverage {
    /// The serving leader of each shard, if this node can call that leader or is that leader.
    pub here: BTreeMap<ShardId, (Term, NodeId)>,
    pub elsewhere: ServedElsewhere,
}

/// What a client would find at other nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServedElsewhere {
    /// These shards have a leader that another ready node reaches.
    Shards(BTreeSet<ShardId>),
    /// Other nodes serve these shards. This node hears too few nodes to know about the remaining
    /// shards: no majority, or no ready node.
    AtLeast(BTreeSet<ShardId>),
}

impl ServedElsewhere {
    /// Returns the shards that are known to be served.
    pub fn known_mut(&mut self) -> &mut BTreeSet<ShardId> {
        let (Self::Shards(known) | Self::AtLeast(known)) = self;
        known
    }
}

/// The shards that the edge follows, but whose leaders have sent nothing for [`SILENCE`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SilentShards {
    /// The shards that are silent on the delivery links.
    pub topics: BTreeSet<ShardId>,
    /// The shards that are silent on the links for patterns.
    pub patterns: BTreeSet<ShardId>,
}

/// What a session or a long poll reads.
#[derive(Clone, Debug, Default)]
pub struct Interest {
    pub shards: Vec<ShardId>,
    pub has_patterns: bool,
    /// True if the client asks for all of its topics at once, and gets none if one is refused.
    pub is_one_request: bool,
}

/// Returns true if a leader that refuses with this code may have been replaced without knowing it. A
/// replica whose disk hangs cannot record a new term, and so never redirects.
pub fn may_be_deposed(code: Code) -> bool {
    matches!(code, Code::NoQuorum | Code::Overloaded | Code::NotReady)
}

/// Measures for how long each shard has failed.
#[derive(Debug)]
pub struct OutageDetector {
    grace: Duration,
    last_check: Option<Duration>,
    /// The elapsed time, excluding pauses of the process.
    time: Duration,
    shards: BTreeMap<ShardId, ShardTimes>,
    /// When the current outage was first reported, by the caller's clock.
    began: Option<Duration>,
}

#[derive(Debug, Default)]
struct ShardTimes {
    leader: Option<(Term, NodeId)>,
    topics_fail_since: Option<Duration>,
    patterns_fail_since: Option<Duration>,
    /// Since when other nodes have served the shard. The time starts again when this node finds a
    /// new leader.
    settled_since: Option<Duration>,
}

impl OutageDetector {
    /// How long a shard may fail. Noticing the failure takes up to three more seconds. Leaders need
    /// about six seconds to move away from a broken link, which must not cost any session.
    const MIN_GRACE: Duration = Duration::from_secs(7);
    /// How long a shard may fail, in election timeouts. This applies if it is longer than
    /// `MIN_GRACE`.
    const GRACE_ELECTIONS: u32 = 14;
    /// How long a shard is refused if it is only presumed to be served. With the delays of
    /// [`Outage::refusal`], a client tries about five nodes in this time.
    const SEARCH: Duration = Duration::from_secs(10);
    /// A longer interval between checks is a process pause, during which no leader could be heard.
    const PAUSE: Duration = Duration::from_secs(1);

    /// `election` is the election timeout.
    pub fn new(election: Duration) -> Self {
        Self {
            grace: Self::MIN_GRACE.max(election.saturating_mul(Self::GRACE_ELECTIONS)),
            last_check: None,
            time: Duration::ZERO,
            shards: BTreeMap::new(),
            began: None,
        }
    }

    /// Returns the current outage, if any of `shards` is stranded. Call this several times a second.
    pub fn observe(
        &mut self,
        now: Duration,
        shards: &[ShardId],
        coverage: &Coverage,
        silent: &SilentShards,
    ) -> Option<Outage> {
        let before = self.last_check.replace(now).unwrap_or(now);
        self.time += now.saturating_sub(before).min(Self::PAUSE);
        let (time, grace) = (self.time, self.grace);
        let lasted = |since: &mut Option<Duration>, holds: bool, span: Duration| {
            *since = holds.then(|| since.unwrap_or(time));
            since.is_some_and(|since| time - since >= span)
        };
        let (known, is_presumed) = match &coverage.elsewhere {
            ServedElsewhere::Shards(known) => (known, false),
            ServedElsewhere::AtLeast(known) => (known, true),
        };
        let may_search = |since: Option<Duration>| {
            !coverage.here.is_empty()
                && since.is_some_and(|since| time - since < grace + Self::SEARCH)
        };
        let mut outage = Outage {
            stranded: BTreeSet::new(),
            refused: BTreeSet::new(),
            strands_patterns: false,
            refuses_patterns: false,
            unserved: BTreeSet::new(),
            is_presumed,
            began: self.began.unwrap_or(now),
        };
        for shard in shards {
            let times = self.shards.entry(*shard).or_default();
            let leader = coverage.here.get(shard).copied();
            let is_served = is_presumed || known.contains(shard);
            // After a long failure, the edge needs a moment to attach to the leader that has appeared.
            if std::mem::replace(&mut times.leader, leader) != leader && leader.is_some() {
                times.settled_since = None;
            }
            let is_settled = lasted(&mut times.settled_since, is_served, grace / 2);
            let fails = |silent: &BTreeSet<ShardId>| leader.is_none() || silent.contains(shard);
            if lasted(&mut times.topics_fail_since, fails(&silent.topics), grace) && is_settled {
                outage.stranded.insert(*shard);
                let is_refused = known.contains(shard) || may_search(times.topics_fail_since);
                outage.refused.extend(is_refused.then_some(*shard));
            }
            let since = &mut times.patterns_fail_since;
            if lasted(since, fails(&silent.patterns), grace) && is_settled {
                outage.strands_patterns = true;
                outage.refuses_patterns |= !is_presumed || may_search(*since);
            }
            outage.unserved.extend((!is_served).then_some(*shard));
        }
        // A pattern needs every shard. If some shard is served nowhere, no other node would accept
        // the pattern either.
        outage.strands_patterns &= outage.unserved.is_empty();
        outage.refuses_patterns &= outage.strands_patterns;
        let exists = outage.strands_patterns || !outage.stranded.is_empty();
        self.began = exists.then_some(outage.began);
        exists.then_some(outage)
    }
}

/// The shards whose subscribers are better served at another node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outage {
    pub stranded: BTreeSet<ShardId>,
    pub refused: BTreeSet<ShardId>,
    pub strands_patterns: bool,
    pub refuses_patterns: bool,
    /// The shards that no other node serves.
    unserved: BTreeSet<ShardId>,
    /// True if this node hears no majority, so that the other nodes may be no better.
    pub is_presumed: bool,
    began: Duration,
}

impl Outage {
    /// The shortest and longest time for which a session is kept if it opens during an outage. Some
    /// clients reconnect without a delay after every session that has opened.
    const MIN_STAY: Duration = Duration::from_secs(4);
    const MAX_STAY: Duration = Duration::from_secs(30);

    /// Returns true if another node would serve this client better.
    pub fn affects(&self, interest: &Interest) -> bool {
        let reads = |set: &BTreeSet<ShardId>| interest.shards.iter().any(|one| set.contains(one));
        let is_stranded = reads(&self.stranded) || (interest.has_patterns && self.strands_patterns);
        let lacks_shard =
            reads(&self.unserved) || (interest.has_patterns && !self.unserved.is_empty());
        is_stranded && !(interest.is_one_request && lacks_shard)
    }

    /// Returns the time from which an affected session may be ended, given when it opened.
    pub fn moves_at(&self, opened: Duration) -> Duration {
        match opened.checked_sub(self.began) {
            None => self.began,
            Some(age) if self.is_presumed => opened + age.clamp(Self::MIN_STAY, Self::MAX_STAY),
            Some(_) => opened + Self::MIN_STAY,
        }
    }

    /// Returns the refusal that sends a client to another node. `random` spreads the clients' retries,
    /// which come later if they may fail at every node.
    pub fn refusal(&self, random: u64) -> Refusal {
        let (why, min_delay_ms) = match self.is_presumed {
            true => ("this node cannot reach a majority of the cluster", 1_000),
            false => (
                "this node cannot reach a leader that other nodes reach",
                500,
            ),
        };
        Refusal::new(Code::NotReady, format!("{why}: try another node"))
            .retry_after(min_delay_ms + random % (2 * min_delay_ms))
    }
}

#[cfg(test)]
mod tests;
