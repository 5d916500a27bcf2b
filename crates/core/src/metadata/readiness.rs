//! Decides whether clients should be sent to a node.
//!
//! A load balancer takes an unready node out of service. A node is therefore unready only if its
//! clients are better served elsewhere, or can hardly be served at all:
//!
//! - A shard without a leader, an election or a change of leader affects every node equally. All
//!   nodes stay ready, since otherwise none would be left.
//! - A node that reaches clearly fewer leaders than another one becomes unready. The node that
//!   reaches the most stays ready, so this rule never removes all nodes. Of two nodes that only miss
//!   each other, one stays ready too.
//! - If almost no shard has a leader, or fewer than half do for a long time, all nodes become
//!   unready. Most requests then fail on any node. A load balancer can fail them at once or switch
//!   to another cluster, and the operator sees that the cluster is not serving.
//! - A node with a full disk becomes unready if others still accept messages. If most disks are
//!   full, hardly any node accepts messages, and all stay ready to serve readers.
//! - Without a metadata leader, the cluster cannot be changed, but messages still flow. A node
//!   becomes unready only if others reach that leader, because it then misses their changes.
//! - A node whose replicas are far behind is unready while another node is ready, so that the next
//!   node is not stopped yet. `catch_up` has the rules.
//!
//! A node becomes unready once a problem has persisted, and ready again after it has been healthy
//! for a while.

mod catch_up;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use crate::id::ShardId;
use crate::outage::ServedElsewhere;
use crate::replica_lag::OwnLag;
use catch_up::CatchUp;

/// Whether a node's log accepts messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Store {
    #[default]
    Takes,
    /// Free disk space is below the reserve.
    Full,
    /// The data directory was moved or deleted, so writes would be lost on a restart.
    Gone,
    /// A write or sync failed, and no further writes are accepted.
    Failed,
}

/// Which leaders a node reaches, and so what it can serve.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reach {
    /// The number of shards whose leader is serving and is reachable or on this node. Those that a
    /// restore has not loaded count too, because their files may come through a load balancer.
    pub led: u32,
    /// True if the same holds for the metadata leader.
    pub informed: bool,
    /// The shards that `led` does not count. Earlier releases do not report them.
    pub missed: BTreeSet<ShardId>,
}

/// The state of another reachable node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Other {
    /// True if its log accepts messages.
    pub takes: bool,
    /// `None` if the node is unready or does not report this.
    pub reach: Option<Reach>,
}

/// What a node knows about itself and the other nodes at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadinessInput {
    pub store: Store,
    /// How long the log's current write has been waiting for the disk.
    pub writing: Duration,
    /// The number of shards in the cluster.
    pub shards: u32,
    pub reach: Reach,
    pub others: Vec<Other>,
    pub lag: OwnLag,
    /// True if this node misses only one other, and is the one of the two that stays ready.
    pub is_spared: bool,
}

/// Why a node is unready, from the most to the least severe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// It is stopping or leaving the cluster.
    Draining,
    /// It is starting and has not read its log yet.
    Recovering,
    /// It is starting and the cluster has not admitted it yet.
    NotAdmitted,
    /// It is starting and does not accept client connections yet.
    NotListening,
    /// It is starting and has only briefly been missing leaders, so it may just not have connected
    /// to them yet.
    ConnectingToLeaders,
    StoreGone,
    StoreFailed,
    StoreHangs,
    /// It reaches the leaders of fewer than a quarter of the shards. That usually means none, but
    /// some shards may still have their only replica on one node when the others fail.
    NoLeader,
    /// It reaches the leaders of fewer than half of the shards.
    FewLeaders,
    /// Other nodes reach clearly more leaders.
    CutOff,
    /// Other nodes reach the metadata leader, but this one does not.
    MetadataUnreachable,
    StoreFull,
    /// Its replicas are so far behind that their shards would stop without another node.
    CatchingUp,
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Draining => "draining",
            Self::Recovering => "still reading its log",
            Self::NotAdmitted => {
                "waiting for the other nodes to accept this one: a majority of them must be running"
            }
            Self::NotListening => "still starting its listeners",
            Self::ConnectingToLeaders => "starting, and not connected to all leaders yet",
            Self::StoreGone => {
                "the data directory was deleted, moved or replaced while the node was running, so it can \
                 store nothing: if it was moved, put it back; otherwise replace the node"
            }
            Self::StoreFailed => "the log failed: the node is stopping",
            Self::StoreHangs => "the disk hangs: nothing can be saved",
            Self::NoLeader => "no majority: this node can reach the leaders of fewer than a quarter of the \
                               shards",
            Self::FewLeaders => {
                "no majority for most shards: this node can reach the leaders of fewer than half of them"
            }
            Self::CutOff => "cut off: other nodes can reach leaders of shards that this one cannot reach",
            Self::MetadataUnreachable => {
                "cut off: other nodes can reach the leader of the metadata, but this one cannot"
            }
            Self::StoreFull => "the disk is full: messages are refused",
            Self::CatchingUp => "catching up with the other nodes, so none of them may stop yet",
        })
    }
}

/// A node's readiness, and the state that is kept between checks.
#[derive(Clone, Debug)]
pub struct Readiness {
    /// The election timeout.
    election: Duration,
    last_check: Option<Duration>,
    /// The elapsed time, excluding pauses of the process.
    time: Duration,
    /// When each current problem began.
    since: BTreeMap<Reason, Duration>,
    unready: Option<Unready>,
    catch_up: CatchUp,
}

#[derive(Clone, Copy, Debug)]
struct Unready {
    reason: Reason,
    /// How long the node must be healthy to become ready, and since when it has been.
    recovery_time: Duration,
    healthy_since: Option<Duration>,
}

impl Readiness {
    /// A longer interval between checks is a process pause, during which no peer could be reached.
    pub const PAUSE: Duration = Duration::from_secs(1);
    /// How long a node must be healthy before it is ready again.
    pub const RECOVERY_TIME: Duration = Duration::from_secs(3);
    /// How long almost no shard must have a leader, unless elections take longer.
    pub const NO_LEADER_GRACE: Duration = Duration::from_secs(5);
    /// How long other nodes must reach more leaders than this one.
    pub const CUT_OFF_GRACE: Duration = Duration::from_secs(15);
    /// How long most shards must have no leader.
    pub const FEW_LEADERS_GRACE: Duration = Duration::from_secs(30);
    /// How long one write may take before the disk counts as hung.
    pub const DISK_HANG_TIMEOUT: Duration = Duration::from_secs(10);

    /// Creates the state of a starting node. `election` is the election timeout.
    #[must_use]
    pub fn new(election: Duration) -> Self {
        Self {
            election,
            last_check: None,
            time: Duration::ZERO,
            since: BTreeMap::new(),
            catch_up: CatchUp::default(),
            unready: Some(Unready {
                reason: Reason::NoLeader,
                // A starting node is ready as soon as it can serve.
                recovery_time: Duration::ZERO,
                healthy_since: None,
            }),
        }
    }

    /// Returns why the node is unready, or `None` if it is ready. Call this several times a second.
    pub fn evaluate(&mut self, now: Duration, facts: &ReadinessInput) -> Option<Reason> {
        let before = self.last_check.replace(now).unwrap_or(now);
        self.time += now.saturating_sub(before).min(Self::PAUSE);
        let time = self.time;
        let mut problems = facts.problems();
        let is_out = self.unready.is_some() && !problems.is_empty();
        let timeout = self.grace_period(Reason::NoLeader);
        if self.catch_up.holds_back(time, facts.lag, is_out, timeout) {
            problems.push(Reason::CatchingUp);
        }
        self.since.retain(|problem, _| problems.contains(problem));
        for problem in &problems {
            self.since.entry(*problem).or_insert(time);
        }
        match &mut self.unready {
            None => {
                let lasts = |(problem, since): (&Reason, &Duration)| {
                    let lasted = time.saturating_sub(*since) >= self.grace_period(*problem);
                    lasted.then_some(*problem)
                };
                self.unready = self.since.iter().find_map(lasts).map(|reason| Unready {
                    reason,
                    recovery_time: Self::RECOVERY_TIME,
                    healthy_since: None,
                });
            }
            Some(unready) => match problems.first() {
                Some(reason) => (unready.reason, unready.healthy_since) = (*reason, None),
                None => {
                    let healthy_since = *unready.healthy_since.get_or_insert(time);
                    if time.saturating_sub(healthy_since) >= unready.recovery_time {
                        self.unready = None;
                    }
                }
            },
        }
        self.unready.map(|unready| self.reported_reason(unready))
    }

    /// Returns the reason to report for an unready node.
    fn reported_reason(&self, unready: Unready) -> Reason {
        let is_about_leaders = matches!(
            unready.reason,
            Reason::NoLeader | Reason::FewLeaders | Reason::CutOff | Reason::MetadataUnreachable
        );
        let since = self
            .since
            .get(&unready.reason)
            .copied()
            .unwrap_or(self.time);
        let young = self.time.saturating_sub(since) < self.grace_period(unready.reason);
        match is_about_leaders && young && unready.recovery_time.is_zero() {
            true => Reason::ConnectingToLeaders,
            false => unready.reason,
        }
    }

    /// Returns how long a problem must persist before a ready node becomes unready.
    fn grace_period(&self, problem: Reason) -> Duration {
        // An election takes up to twice the timeout, and sometimes a second one is needed.
        let elections = self.election.saturating_mul(6);
        match problem {
            Reason::NoLeader => Self::NO_LEADER_GRACE.max(elections),
            Reason::CutOff | Reason::MetadataUnreachable => Self::CUT_OFF_GRACE.max(elections),
            Reason::FewLeaders => Self::FEW_LEADERS_GRACE.max(elections),
            // After a process pause, a pending write needs a moment to finish.
            Reason::StoreHangs => Self::PAUSE,
            // These do not resolve by themselves, or not soon.
            Reason::Draining
            | Reason::Recovering
            | Reason::NotAdmitted
            | Reason::NotListening
            | Reason::ConnectingToLeaders
            | Reason::StoreGone
            | Reason::StoreFailed
            | Reason::StoreFull
            | Reason::CatchingUp => Duration::ZERO,
        }
    }
}

impl ReadinessInput {
    /// Returns the shards whose leader another ready node reaches, in a cluster of `nodes` storage nodes
    /// of which this node hears `heard`, itself included.
    #[must_use]
    pub fn served_elsewhere(&self, heard: usize, nodes: usize) -> ServedElsewhere {
        let ready = self.others.iter().filter_map(|other| other.reach.as_ref());
        let lists_missed =
            |its: &&Reach| its.led as usize + its.missed.len() >= self.shards as usize;
        let ready: Vec<&Reach> = ready.filter(lists_missed).collect();
        let is_served = |shard: &ShardId| ready.iter().any(|its| !its.missed.contains(shard));
        // An unheard node may serve what the heard ones miss, if they are few, or if none of them is ready.
        let is_unknown = match ready.is_empty() {
            true => heard < nodes,
            false => heard * 2 <= nodes && !self.reach.missed.iter().all(is_served),
        };
        let served = (0..self.shards).map(ShardId).filter(is_served).collect();
        match is_unknown {
            true => ServedElsewhere::AtLeast(served),
            false => ServedElsewhere::Shards(served),
        }
    }

    /// Returns all current problems, the most severe first.
    fn problems(&self) -> Vec<Reason> {
        let Self {
            store,
            writing,
            shards,
            ref reach,
            ref others,
            lag: _,
            is_spared,
        } = *self;
        // In a large cluster, one broken link between two nodes affects only a few shards.
        let clearly = (shards / 4).max(1);
        let ready = || {
            others
                .iter()
                .filter_map(|other| Some((other, other.reach.as_ref()?)))
        };
        // A node defers only to one that reaches at least as many leaders, so the best one stays
        // ready.
        let more = |(_, its): (_, &Reach)| its.led >= reach.led.saturating_add(clearly);
        let knows = |(_, its): (_, &Reach)| its.informed && its.led >= reach.led;
        let takes = |(other, _): (&Other, _)| other.takes;
        // Storing a message needs a majority of the shard's replicas.
        let taking = others.iter().filter(|other| other.takes).count();
        let most_take = taking > others.len() + 1 - taking;
        let full = store == Store::Full;
        let problems = [
            (store == Store::Gone, Reason::StoreGone),
            (store == Store::Failed, Reason::StoreFailed),
            (writing >= Readiness::DISK_HANG_TIMEOUT, Reason::StoreHangs),
            (reach.led < shards.div_ceil(4).max(1), Reason::NoLeader),
            (reach.led < shards.div_ceil(2), Reason::FewLeaders),
            (
                !(is_spared && reach.informed) && ready().any(more),
                Reason::CutOff,
            ),
            (
                !reach.informed && ready().any(knows),
                Reason::MetadataUnreachable,
            ),
            (
                full && (others.is_empty() || most_take && ready().any(takes)),
                Reason::StoreFull,
            ),
        ];
        let there = problems.into_iter().filter(|(there, _)| *there);
        there.map(|(_, reason)| reason).collect()
    }
}

#[cfg(test)]
mod tests;
