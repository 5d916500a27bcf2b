//! What operators see of the cluster over gRPC: `ClusterAdmin`, and who keeps the rules.

mod audit;
mod changes;
mod keys;
mod repair;
mod revoke;
mod upgrade;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use fanfare_broker::Broker;
use fanfare_cluster::{ClusterHandle, ProposeFailed};
use fanfare_core::code::Code;
use fanfare_core::id::{NodeId, ReplicaId, ShardId};
use fanfare_core::likeness::UNLIKE;
use fanfare_core::name::{TopicName, TopicPattern};
use fanfare_core::receipt::Refusal;
use fanfare_core::rule::PatternRules;
use fanfare_core::view::{Command, View};
use fanfare_edge::topics::RuleKeeper;
use fanfare_edge::{AdminGate, Roster};
use fanfare_host::{Clock, Rng, Tasks};
use fanfare_rpc::members::{Heartbeat, ReplicaStatus};
use fanfare_rpc::public::{
    Caller, Changed, ClusterAdmin, ClusterChange, ClusterStatus, Metadata, Repair, RepairRequest,
    Reply, Sample, ShardStatus, Statuses, TopicAdmin, TopicDump, Upgraded,
};
use fanfare_rpc::roster::{
    ClientOrder, ClientsPage, NodeCounts, SessionInfo, SessionsAsked, SessionsPage, Target,
};
use futures_util::future::FutureExt as _;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

pub(crate) use changes::{alive, closed_by_stop};
pub(crate) use revoke::SubjectRevoker;

use crate::gauges::{applied, lags, told};
use crate::health::Health;
use crate::metrics::Metrics;

/// Proposes rules to the metadata group.
pub(crate) struct Rules(pub(crate) ClusterHandle);

impl RuleKeeper for Rules {
    fn put(&self, pattern: TopicPattern, rules: PatternRules) -> Reply<()> {
        // What older binaries know is said as they know it.
        let put = match rules.forget_after {
            Some(_) => Command::PutPattern { pattern, rules },
            None => Command::PutRule {
                pattern,
                rules: rules.rules,
            },
        };
        self.record(put)
    }

    fn delete(&self, pattern: TopicPattern) -> Reply<()> {
        self.record(Command::DeleteRule { pattern })
    }
}

impl Rules {
    fn record(&self, command: Command) -> Reply<()> {
        let handle = self.0.clone();
        async move { changes::record(&handle, command).await.map(drop) }.boxed()
    }
}

/// How long a node's own view may take to have a change that the metadata has.
const SEEN: Duration = Duration::from_secs(2);

/// Waits until this node's own view has a change, so that who asks here next sees it. Not for ever:
/// the change is recorded, even if this node is told of nothing any more.
async fn seen_here(mut views: watch::Receiver<Arc<View>>, version: u64) {
    let seen = views.wait_for(|view| view.version >= version);
    if tokio::time::timeout(SEEN, seen).await.is_err() {
        tracing::warn!(version, "a recorded change has not reached this node yet");
    }
}

/// What is asked of a cluster that is not there yet, as far as this node knows.
fn no_cluster() -> Refusal {
    let why = "this node does not know a cluster yet: it is starting, or no cluster was created (`fanfare cluster \
         init`)";
    Refusal::new(Code::NotReady, why).retry_after(1_000)
}

fn knows_cluster(handle: &ClusterHandle) -> Result<(), Refusal> {
    match handle.newest_view().is_bootstrapped() {
        true => Ok(()),
        false => Err(no_cluster()),
    }
}

/// By how much this node's clock may differ from the others' when it says what is older than now.
const CLOCK_OFF_MS: u64 = 10_000;

/// The wall clock, unless it is too far from those of the other nodes.
fn checked_wall_ms(handle: &ClusterHandle, clock: &dyn Clock) -> Result<u64, Refusal> {
    let ahead = handle.clocks();
    let ahead = ahead.get(&handle.identity().node);
    match ahead.filter(|ahead| ahead.unsigned_abs() >= CLOCK_OFF_MS) {
        None => Ok(clock.wall_ms()),
        Some(ahead) => {
            let why = format!(
                "the clock of this node differs from the others by {} s, so it cannot tell when this takes \
                 effect: ask another node, and correct the clock",
                ahead / 1_000
            );
            Err(Refusal::new(Code::NotReady, why))
        }
    }
}

fn failed(why: ProposeFailed) -> Refusal {
    let code = match why {
        ProposeFailed::NoLeader => Code::NoQuorum,
        ProposeFailed::Unknown => Code::OutcomeUnknown,
        ProposeFailed::Stopped => Code::Draining,
    };
    let refusal = Refusal::new(code, why.to_string());
    match why {
        ProposeFailed::NoLeader => refusal.retry_after(1_000),
        ProposeFailed::Unknown | ProposeFailed::Stopped => refusal,
    }
}

/// Of each shard of the view the leader with the highest term that anybody reported.
/// `own`: the replicas of this node.
pub(crate) fn leaders(
    handle: &ClusterHandle,
    own: &[ReplicaStatus],
    view: &View,
) -> Vec<ShardStatus> {
    let mut best: BTreeMap<ShardId, ShardStatus> = BTreeMap::new();
    let mut unlike: BTreeSet<ReplicaId> = BTreeSet::new();
    let others = handle.seen();
    let told = others.values().flat_map(|seen| &seen.heartbeat.replicas);
    let applied = applied(told.chain(own));
    let mut see = |node: NodeId, replica: &ReplicaStatus| {
        unlike.extend(&replica.likeness.unlike);
        let known = best.entry(replica.shard).or_default();
        if replica.leads && replica.term >= known.term {
            *known = ShardStatus {
                leader: Some(node),
                term: replica.term,
                behind: lags(replica, &applied),
                voters: replica.voters.clone(),
            };
        } else if replica.term > known.term {
            *known = ShardStatus {
                leader: None,
                term: replica.term,
                ..ShardStatus::default()
            };
        }
    };
    for (node, seen) in &others {
        if seen.alive {
            let replicas = seen.heartbeat.replicas.iter();
            replicas.for_each(|replica| see(*node, replica));
        }
    }
    for replica in own {
        see(handle.identity().node, replica);
    }
    // However far it is, and whether its shard halts: an operator must see it.
    for row in &view.shards {
        let odd = row.replicas.iter().map(|replica| replica.id);
        for id in odd.filter(|id| unlike.contains(id)) {
            let known = best.entry(row.id).or_default();
            known.behind.retain(|(other, _)| *other != id);
            known.behind.push((id, UNLIKE));
        }
    }
    view.shards
        .iter()
        .map(|row| best.remove(&row.id).unwrap_or_default())
        .collect()
}

/// The cluster as this node sees it.
#[derive(Clone)]
pub(crate) struct Admin {
    pub(crate) handle: ClusterHandle,
    pub(crate) broker: Arc<Broker>,
    pub(crate) topics: Arc<dyn TopicAdmin>,
    pub(crate) gate: AdminGate,
    pub(crate) tracker: Tasks,
    pub(crate) stop: CancellationToken,
    pub(crate) roster: Roster,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) health: Health,
    /// Makes API keys.
    pub(crate) rng: Arc<dyn Rng>,
    pub(crate) revoker: SubjectRevoker,
}

impl Admin {
    /// Refuses what changes a cluster while there is none.
    fn knows_cluster(&self) -> Result<(), Refusal> {
        knows_cluster(&self.handle)
    }

    /// True once it has something to show: a node that starts has applied nothing yet.
    fn has_view(&self) -> bool {
        self.handle.view().borrow().is_bootstrapped()
    }

    fn leaders(&self, view: &View) -> Vec<ShardStatus> {
        let own: Vec<ReplicaStatus> = self.broker.status().into_iter().map(told).collect();
        leaders(&self.handle, &own, view)
    }

    fn status(&self) -> ClusterStatus {
        let view = Arc::clone(&self.handle.view().borrow());
        let node = self.handle.identity().node;
        let seen = self.handle.seen().into_iter();
        let mut heartbeats: BTreeMap<NodeId, Heartbeat> =
            seen.map(|(id, seen)| (id, seen.heartbeat)).collect();
        heartbeats.insert(node, self.handle.heartbeat());
        let alive = self.alive();
        let gone = heartbeats
            .iter()
            .filter(|(id, heartbeat)| heartbeat.store_gone && alive.contains(id));
        let data_gone: BTreeSet<NodeId> = gone.map(|(id, _)| *id).collect();
        let versions = heartbeats
            .into_iter()
            .map(|(id, heartbeat)| (id, heartbeat.version));
        ClusterStatus {
            shards: self.leaders(&view),
            full: self.handle.full().difference(&data_gone).copied().collect(),
            slow: self.handle.slow(),
            node,
            not_ready: self.health.ready().err(),
            versions: versions
                .filter(|(_, version)| !version.is_empty())
                .collect(),
            ahead: self.handle.clocks(),
            metadata: self.metadata(&view),
            remarks: self.health.remarks(),
            alive,
            data_gone,
            view,
        }
    }

    /// The group that keeps the view, as this node's replica of it sees it.
    fn metadata(&self, view: &View) -> Metadata {
        let group = self.handle.status();
        let settled = !group.joint && group.members_committed;
        let voters = group.voters.into_iter().filter(|_| settled);
        Metadata {
            leader: self.handle.leader().filter(|_| self.handle.is_informed()),
            voters: voters.filter_map(|id| view.node_of(id)).collect(),
        }
    }
}

impl ClusterAdmin for Admin {
    fn view(&self, caller: Caller) -> Reply<ClusterStatus> {
        let status = (self.gate)(&caller).and_then(|_| match self.has_view() {
            true => Ok(self.status()),
            false => Err(no_cluster()),
        });
        async move { status }.boxed()
    }

    fn watch_view(&self, caller: Caller) -> Reply<Statuses> {
        let allowed = (self.gate)(&caller).and_then(|operator| match self.has_view() {
            true => Ok(operator.rights),
            false => Err(no_cluster()),
        });
        let rights = match allowed {
            Ok(rights) => rights,
            Err(refusal) => return async move { Err(refusal) }.boxed(),
        };
        let admin = self.clone();
        let (tx, rx) = mpsc::channel(1);
        self.tracker.spawn(async move {
            let mut tick = tokio::time::interval(Duration::from_millis(500));
            let mut views = admin.handle.view();
            let mut last = None;
            let over = loop {
                let known = Arc::clone(&admin.handle.view().borrow().credentials);
                if let Err(over) = known.check(&rights, admin.clock.wall_ms()) {
                    break over;
                }
                // Only the gate knows whether the key that signed a token was withdrawn.
                if rights.signed_by.is_some()
                    && let Err(over) = (admin.gate)(&caller)
                {
                    break over;
                }
                let status = admin.status();
                let now = (
                    status.view.version,
                    status.shards.clone(),
                    status.alive.clone(),
                    (status.not_ready, status.remarks.clone()),
                );
                if last.as_ref() != Some(&now) {
                    last = Some(now);
                    if tx.send(Ok(status)).await.is_err() {
                        return;
                    }
                }
                tokio::select! { biased;
                    () = admin.stop.cancelled() => return,
                    () = tx.closed() => return,
                    changed = views.changed() => if changed.is_err() { return },
                    _ = tick.tick() => {}
                }
            };
            // Who is gone needs no reason.
            tx.send(Err(over)).await.ok();
        });
        async move { Ok(rx) }.boxed()
    }

    fn sample(&self, caller: Caller, topics: Vec<TopicName>) -> Reply<Vec<Sample>> {
        let admin = Arc::clone(&self.topics);
        let allowed = (self.gate)(&caller);
        async move {
            allowed?;
            let mut samples = Vec::with_capacity(topics.len());
            for topic in topics {
                match admin.get(caller.clone(), topic.clone()).await {
                    Ok(info) => samples.push(Sample {
                        topic,
                        epoch: info.epoch,
                        start: info.start,
                        head: info.head,
                    }),
                    Err(refusal) if refusal.code == Code::TopicNotFound => {}
                    Err(refusal) => return Err(refusal),
                }
            }
            Ok(samples)
        }
        .boxed()
    }

    fn change(&self, caller: Caller, change: ClusterChange) -> Reply<Changed> {
        let (admin, allowed) = (self.clone(), (self.gate)(&caller));
        async move {
            let operator = allowed?;
            admin.knows_cluster()?;
            let (act, what, touched) = audit::told(&admin.handle.view().borrow(), &change);
            let changed = admin.carry_out(change).await;
            operator.did(act, &what, &touched, &changed);
            changed
        }
        .boxed()
    }

    fn repair(&self, caller: Caller, request: RepairRequest) -> Reply<Repair> {
        let (admin, allowed) = (self.clone(), (self.gate)(&caller));
        async move {
            let operator = allowed?;
            admin.knows_cluster()?;
            let repair = admin.look_and_repair(request.clone()).await;
            if let Ok(repair) = &repair
                && let Some((what, touched)) = audit::repaired(&request, repair)
            {
                operator.did("data loss accepted", &what, &touched, &Ok(()));
            }
            repair
        }
        .boxed()
    }

    fn sessions(&self, caller: Caller, asked: SessionsAsked) -> Reply<SessionsPage<SessionInfo>> {
        let page = (self.gate)(&caller).map(|_| self.roster.page(&asked));
        async move { page }.boxed()
    }

    fn disconnect(&self, caller: Caller, target: Target) -> Reply<u64> {
        let told = (self.gate)(&caller).map(|operator| {
            let told = self.roster.disconnect(&target);
            if told > 0 {
                let touched = format!("{told} sessions");
                operator.did("disconnected", &audit::ended(&target), &touched, &Ok(()));
            }
            told
        });
        async move { told }.boxed()
    }

    fn clients(&self, caller: Caller, order: ClientOrder, limit: usize) -> Reply<ClientsPage> {
        let (roster, allowed) = (self.roster.clone(), (self.gate)(&caller));
        async move {
            allowed?;
            Ok(roster.clients(order, limit).await)
        }
        .boxed()
    }

    fn counts(&self, caller: Caller) -> Reply<NodeCounts> {
        // This node's own, all that `/metrics` shows: who wants more asks every node.
        let counts = (self.gate)(&caller).map(|_| NodeCounts {
            node: self.handle.identity().node,
            at: self.clock.now(),
            values: self.metrics.numbers().into_iter().collect(),
        });
        async move { counts }.boxed()
    }

    fn upgrade(&self, caller: Caller) -> Reply<Upgraded> {
        let (admin, allowed) = (self.clone(), (self.gate)(&caller));
        async move {
            let operator = allowed?;
            admin.knows_cluster()?;
            let upgraded = admin.upgrade_by_one().await;
            if upgraded.as_ref().map_or(true, |upgraded| upgraded.raised) {
                let level = upgraded.as_ref().map_or(0, |upgraded| upgraded.level);
                let touched = "older versions can no longer start";
                operator.did("feature level raised", &level, &touched, &upgraded);
            }
            upgraded
        }
        .boxed()
    }

    fn dump_shard(&self, caller: Caller, shard: ShardId) -> Reply<mpsc::Receiver<TopicDump>> {
        if let Err(refusal) = (self.gate)(&caller) {
            return async move { Err(refusal) }.boxed();
        }
        let node = self.handle.identity().node;
        let Some(dump) = self.broker.dump(shard) else {
            let why = format!("this node has no replica of shard {shard}");
            let refusal = Refusal::new(Code::InvalidArgument, why).field("shard");
            return async move { Err(refusal) }.boxed();
        };
        let (tx, rx) = mpsc::channel(8);
        self.tracker.spawn(async move {
            for topic in dump.topics {
                let rows = topic.records.iter();
                let told = TopicDump {
                    node,
                    epoch: topic.head.epoch,
                    class: topic.class,
                    start: topic.start,
                    head: topic.head,
                    chain: topic.chain,
                    rows: rows
                        .map(|r| (r.message.position.offset, r.hash()))
                        .collect(),
                    topic: topic.name,
                };
                if tx.send(told).await.is_err() {
                    return;
                }
            }
        });
        async move { Ok(rx) }.boxed()
    }
}

fn millis(time: std::time::Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
