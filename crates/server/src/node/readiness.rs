//! Checks readiness several times a second, and publishes the result to the ops port, the metrics,
//! gRPC health and the other nodes. `core::readiness` makes the decision.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use fanfare_cluster::ClusterHandle;
use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::outage::Coverage;
use fanfare_core::readiness::{Other, Reach, Readiness, ReadinessInput, Reason};
use fanfare_core::replica_lag::Lags;
use fanfare_core::view::View;
use fanfare_edge::Edge;
use fanfare_rpc::server;

use super::base::NodeContext;
use super::shared::Shared;
use crate::admin::leaders;
use crate::conditions;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Checks the readiness of a storage node until it stops.
pub(super) async fn follow(
    shared: Arc<Shared>,
    handle: ClusterHandle,
    edge: Arc<Edge>,
    grpc: server::Health,
) {
    let election = shared.config.raft.election;
    let report = |reach| {
        shared.reach.send_replace(reach);
    };
    check(
        &shared,
        election,
        &grpc,
        || facts(&shared, &handle, &edge),
        report,
    )
    .await;
}

/// Checks readiness until the node stops. `report` receives what the node can serve while it is ready.
pub(super) async fn check(
    shared: &NodeContext,
    election: Duration,
    grpc: &server::Health,
    mut facts: impl FnMut() -> ReadinessInput,
    report: impl Fn(Option<Reach>),
) {
    let mut readiness = Readiness::new(election);
    let mut published = None;
    loop {
        let facts = facts();
        let problem = readiness.evaluate(shared.clock.now(), &facts);
        shared.health.set_problem(problem);
        let verdict = shared.health.ready();
        let gauges = &shared.metrics.gauges;
        gauges.ready.set(u64::from(verdict.is_ok()));
        let drains = verdict == Err(Reason::Draining);
        gauges.draining.set(u64::from(drains));
        let (metrics, now) = (&shared.metrics, shared.clock.now());
        let recent = &metrics.edge.recent_refusals;
        metrics.refusals.update(now, recent, &metrics.remarks);
        let remarks = shared.health.remarks().len();
        gauges
            .remarks
            .set(u64::try_from(remarks).unwrap_or(u64::MAX));
        gauges.informed.set(u64::from(facts.reach.informed));
        report(verdict.ok().map(|()| facts.reach));
        if published != Some(verdict) {
            match verdict {
                Ok(()) => tracing::info!("ready"),
                Err(why) if published == Some(Ok(())) => {
                    tracing::warn!(%why, "not ready: clients should use other nodes");
                }
                // The node is starting, or the reason has changed.
                Err(why) => tracing::info!(%why, "not ready"),
            }
            grpc.set(verdict.is_ok()).await;
            published = Some(verdict);
        }
        shared.clock.tick(CHECK_INTERVAL).await;
    }
}

/// Gathers the input of a storage node, and tells its edge what can be served where.
fn facts(shared: &Shared, handle: &ClusterHandle, edge: &Edge) -> ReadinessInput {
    let view = Arc::clone(&shared.views.borrow());
    let count = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
    let own = shared.replicas.borrow().clone();
    let shards = leaders(handle, &own, &view);
    let unled = view.shards.iter().zip(&shards);
    let unled = unled.filter(|(row, its)| its.leader.is_none() && !view.is_unloaded(row.id));
    let missed: BTreeSet<ShardId> = unled.map(|(row, _)| row.id).collect();
    let seen = handle.seen();
    let me = handle.identity().node;
    let unreached = seen.iter().filter(|(_, seen)| !seen.alive);
    let unreached: Vec<NodeId> = unreached.map(|(node, _)| *node).collect();
    // The node with the lower ID may miss the metadata leader, which then stays ready in its place.
    let is_spared = matches!(unreached[..], [other] if me < other || handle.leader() == Some(me));
    let lags = conditions::measure_lags(
        &mut shared.health.lag_meter(),
        shared.clock.now(),
        handle,
        &own,
        &view,
    );
    let ready = seen
        .iter()
        .filter(|(_, seen)| seen.is_heard && seen.heartbeat.reach.is_some());
    let lag = lags.own(me, ready.map(|(node, _)| *node));
    publish_condition(shared, handle, &view, lags);
    let nodes = view.member_nodes().count();
    // An unready node reports no reach, but the nodes that can call it serve the shards that it leads.
    let uncalled = seen.values().filter(|seen| seen.is_heard && !seen.alive);
    let replicas = uncalled.flat_map(|seen| &seen.heartbeat.replicas);
    let led_there: Vec<ShardId> = replicas
        .filter(|row| row.leads)
        .map(|row| row.shard)
        .collect();
    let heard = seen.into_values().filter(|seen| seen.is_heard);
    let log = shared.groups.store.log();
    let input = ReadinessInput {
        store: log.store(),
        writing: log.waits_for(),
        lag,
        shards: count(shards.len()),
        reach: Reach {
            led: count(shards.len() - missed.len()),
            informed: handle.has_leader_contact(),
            missed,
        },
        is_spared,
        others: heard
            .map(|seen| Other {
                takes: !seen.heartbeat.full,
                reach: seen.heartbeat.reach.clone(),
            })
            .collect(),
    };
    let led = view.shards.iter().zip(&shards);
    let led = led.filter_map(|(row, its)| Some((row.id, (its.term, its.leader?))));
    let mut elsewhere = input.served_elsewhere(input.others.len() + 1, nodes);
    elsewhere.known_mut().extend(led_there);
    edge.set_coverage(Coverage {
        here: led.collect(),
        elsewhere,
    });
    input
}

/// Gives the lags to the status and the guards, and updates the gauges of faults and conditions.
fn publish_condition(shared: &Shared, handle: &ClusterHandle, view: &View, lags: Lags) {
    let me = handle.identity().node;
    let mut all = conditions::of_nodes(handle, &lags).into_iter();
    let own = all.find(|one| one.node == me).unwrap_or_default();
    shared
        .metrics
        .conditions
        .update(view, &handle.faults(), own);
    shared.health.set_lags(Arc::new(lags), me);
}
