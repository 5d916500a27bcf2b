//! From a recovered log to a node that serves: membership, broker, edge, public endpoints.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use axum::Router;
use fanfare_broker::{Broker, BrokerDeps, BrokerOptions};
use fanfare_cluster::{ClusterHandle, InitError, Seen};
use fanfare_consensus::barrier::Barrier;
use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::likeness::Reports;
use fanfare_core::placement::meta_voters;
use fanfare_core::view::{Command, Outcome};
use fanfare_edge::Edge;
use fanfare_edge::config::EdgeDeps;
use fanfare_rpc::identity::Identity;
use fanfare_rpc::members::{HandOver, ReplicaStatus};
use fanfare_rpc::server::{self, PublicServices, public_routes};
use tokio::sync::watch;

use super::early::Public;
use super::shared::Shared;
use super::up::Up;
use super::{Mode, leave, listeners, readiness, settings};
use crate::admin::{Admin, Rules, SubjectRevoker, alive};
use crate::codec;
use crate::gauges::{applied, told};
use crate::health::Condition;

/// Between two reports of this node's replicas to the rest of the cluster.
const REPORT: Duration = Duration::from_millis(250);
/// Rounds of reports between two looks at what other nodes tell of the state of their replicas.
const COMPARED: u32 = 4;
/// Rounds of reports between two looks at how far the replicas' logs go.
const COPIES: u32 = 4;
/// Largest message on the gRPC endpoint: a payload of the limit with everything around it.
const MAX_MESSAGE: usize = 1 << 20;

/// How long a closed node waits for its cluster before it takes an administrator's word as it last knew it.
const ALONE: Duration = Duration::from_secs(10);
const ADMINISTRATION: &str = "/fanfare.v1.ClusterAdmin/";

/// Makes the node a member and serves at its public endpoints; a failure ends the node.
pub(crate) async fn rise(
    shared: Arc<Shared>,
    mode: Mode,
    public: Public,
    up: watch::Sender<Option<Arc<Up>>>,
) {
    match member(&shared, &mode, &public).await {
        Ok(Some(risen)) => {
            let risen = Arc::new(risen);
            shared
                .tracker
                .spawn(leave::follow(Arc::clone(&shared), Arc::clone(&risen)));
            up.send_replace(Some(risen));
        }
        Ok(None) => tracing::info!("stopped while starting"),
        Err(why) => shared.fail(why),
    }
}

/// `None`: the node left before it was up. Only what may wait for others is broken off for that.
async fn member(shared: &Arc<Shared>, mode: &Mode, public: &Public) -> Result<Option<Up>> {
    if let Some(shards) = mode.init {
        // Beside the start: an empty node waits there until it is a member.
        let (shared, leave) = (Arc::clone(shared), shared.leave.clone());
        shared
            .tracker
            .clone()
            .spawn(leave.run_until_cancelled_owned(init(shared, shards)));
    }
    let starting = Box::pin(shared.cluster.start());
    let Some(handle) = shared.leave.run_until_cancelled(starting).await else {
        return Ok(None);
    };
    let handle = handle.map_err(|why| leave::ended(why, "the node cannot join its cluster"))?;
    shared.begun.handle.get_or_init(|| handle.clone());
    let own = handle.identity();
    shared.identity.send_replace(Some(Identity {
        cluster: own.cluster,
        node: own.node,
        generation: own.generation,
        disk: own.disk,
    }));
    shared.run(follow(Arc::clone(shared), handle.view()));
    shared.run(watch_metadata(Arc::clone(shared), handle.clone()));

    let broker = Arc::new(broker(shared, &handle).await?);
    shared.begun.broker.get_or_init(|| Arc::clone(&broker));
    shared.own.set(broker.peer());
    shared.run(report(
        Arc::clone(shared),
        Arc::clone(&broker),
        handle.clone(),
    ));
    shared.run(give(handle.clone(), Arc::clone(&broker)));
    let edge = Arc::new(edge(shared, mode, &handle).await?);
    shared.begun.edge.get_or_init(|| Arc::clone(&edge));
    let extra = [&mode.routes, &mode.page].into_iter().flatten().cloned();
    let router = match extra.reduce(Router::merge) {
        Some(extra) => edge.pages(extra).fallback_service(edge.router()),
        None => edge.router(),
    };
    let (routes, health) = services(shared, &handle, &broker, &edge)?;
    let routes = listeners::router(routes);
    let administered = routes.clone();
    let serve = || {
        public.edge.serve(router);
        public.grpc.serve(routes);
    };
    // What was taken back while this node was away it knows only once it is let in.
    let waits = if shared.config.insecure_open {
        serve();
        None
    } else {
        Some(serve)
    };
    shared.health.met(Condition::Accepting);
    shared.run(readiness::follow(
        Arc::clone(shared),
        handle.clone(),
        health.clone(),
    ));
    let ready = async {
        tokio::select! { biased;
            ready = handle.ready() => return ready,
            () = shared.clock.sleep(ALONE) => {}
        }
        // Without a majority nobody lets it in, and whoever mends that needs it. With one, others know better who is
        // an administrator by now.
        let metadata = handle.clone();
        let alone = move || !hears_majority(&metadata);
        public.grpc.serve_first(ADMINISTRATION, administered, alone);
        handle.ready().await
    };
    let Some(ready) = shared.leave.run_until_cancelled(ready).await else {
        return Ok(None);
    };
    ready.map_err(|why| leave::ended(why, "the cluster does not accept this node"))?;
    if let Some(serve) = waits {
        serve();
    }
    shared.health.met(Condition::Member);
    tracing::info!(node = %own.node, generation = %own.generation, "this node has joined the cluster");
    Ok(Some(Up {
        handle,
        broker,
        edge,
        grpc: health,
    }))
}

/// True if this node hears most of those who keep the view.
fn hears_majority(handle: &ClusterHandle) -> bool {
    let (voters, alive) = (meta_voters(&handle.newest_view()), alive(handle));
    let heard = voters.iter().filter(|voter| alive.contains(&voter.node));
    heard.count() * 2 > voters.len()
}

/// Makes a cluster if this node's disk is empty; a seed that is not up yet is waited for.
async fn init(shared: Arc<Shared>, shards: u32) {
    loop {
        match shared.cluster.init(shards).await {
            Ok(_) | Err(InitError::Member { .. }) => return,
            Err(why) => tracing::debug!(why = %why, "the cluster was not created yet"),
        }
        shared.clock.sleep(Duration::from_millis(100)).await;
    }
}

/// Hands the views on to those that were built before there was one.
async fn follow(shared: Arc<Shared>, mut views: watch::Receiver<Arc<fanfare_core::view::View>>) {
    loop {
        let view = Arc::clone(&views.borrow_and_update());
        shared.views.send_replace(view);
        if views.changed().await.is_err() {
            return;
        }
    }
}

/// A node without its replica of the metadata must end: it would not learn what becomes of it.
async fn watch_metadata(shared: Arc<Shared>, handle: ClusterHandle) {
    let why = handle.failed().await;
    shared.fail(leave::ended(
        why,
        "this node's replica of the metadata stopped",
    ));
}

/// Gives leaderships to whom the metadata leader wants to have them.
async fn give(handle: ClusterHandle, broker: Arc<Broker>) {
    let mut wanted = handle.handovers();
    loop {
        let request = *wanted.borrow_and_update();
        if let Some(HandOver {
            shard,
            term,
            successor,
        }) = request
        {
            broker.transfer_in(shard, term, successor);
        }
        if wanted.changed().await.is_err() {
            return;
        }
    }
}

/// Tells the rest of the cluster how this node's replicas are.
async fn report(shared: Arc<Shared>, broker: Arc<Broker>, handle: ClusterHandle) {
    let most = u64::try_from(shared.config.edge.max_sessions);
    let limit = &shared.metrics.gauges.sessions_limit;
    limit.set(most.unwrap_or(u64::MAX));
    let budget = shared.config.history.budget;
    shared.metrics.gauges.history_budget.set(budget);
    let mut rounds = 0_u32;
    let mut known = BTreeMap::new();
    loop {
        let held = broker.status();
        shared.metrics.gauges.note_held(&held);
        if rounds.is_multiple_of(COMPARED) {
            let view = shared.views.borrow();
            shared.metrics.room.note(&view, &held, budget);
            shared.metrics.room.namesakes.set(handle.namesakes());
        }
        let rows: Vec<ReplicaStatus> = held.into_iter().map(told).collect();
        if rounds.is_multiple_of(COMPARED) {
            let others = handle.seen();
            shared
                .reports
                .send_replace(Arc::new(reports(&others, &rows)));
            known = applied(others.values().flat_map(|seen| &seen.heartbeat.replicas));
        }
        let gauges = &shared.metrics.gauges;
        gauges.note(&shared.views.borrow(), &rows, &known);
        shared.replicas.send_replace(rows);
        // Asked for by people, and only of groups that stand still.
        if rounds.is_multiple_of(COPIES) {
            shared.copies.send_replace(broker.copies());
        }
        rounds = rounds.wrapping_add(1);
        let me = handle.identity().node;
        let ahead = handle.clocks().get(&me).copied().unwrap_or_default();
        shared.metrics.gauges.clock_off.set(ahead.unsigned_abs());
        let slow = handle.slow().contains(&me);
        shared.metrics.store.log_slow.set(u64::from(slow));
        let full = handle.full();
        shared.full.send_if_modified(|known| {
            let changed = *known != full;
            *known = full;
            changed
        });
        shared.clock.sleep(REPORT).await;
    }
}

/// What other nodes tell of the state of the replicas whose shards are here, too.
fn reports(others: &BTreeMap<NodeId, Seen>, own: &[ReplicaStatus]) -> Reports {
    let here: BTreeSet<ShardId> = own.iter().map(|row| row.shard).collect();
    let mut reports = Reports::default();
    for seen in others.values().filter(|seen| seen.alive) {
        let rows = seen.heartbeat.replicas.iter();
        for row in rows.filter(|row| here.contains(&row.shard)) {
            reports.add(row.replica, seen.heartbeat.rules, row.likeness.clone());
        }
    }
    reports
}

async fn broker(shared: &Arc<Shared>, handle: &ClusterHandle) -> Result<Broker> {
    let asked = (Arc::clone(shared), handle.clone());
    let propose = Arc::new(move |command: Command| {
        let (shared, handle) = &asked;
        let (handle, barriers) = (handle.clone(), shared.barriers.clone());
        shared.run(async move {
            match (&command, handle.propose(&command).await) {
                (_, Ok(Outcome::Refused(why))) => tracing::warn!(?command, %why, "refused"),
                (Command::Left { shard, .. }, Ok(_)) => {
                    barriers.pass(Barrier::ViewRecorded, Some(*shard)).await;
                }
                (Command::ReplicasLost { node, .. }, Ok(_)) => {
                    tracing::warn!(%node, "replicas that cannot be trusted are copied again from other nodes");
                }
                (_, Ok(_)) => {}
                // The broker asks again.
                (_, Err(why)) => tracing::debug!(?command, %why, "not in the view yet"),
            }
        });
    });
    let usual = BrokerOptions::default();
    let deps = BrokerDeps {
        node: handle.identity().node,
        groups: shared.groups.clone(),
        rng: Arc::clone(&shared.rng),
        view: handle.view(),
        entries: codec::entries(),
        blocks: codec::blocks(),
        propose,
        full: shared.full.subscribe(),
        reports: shared.reports.subscribe(),
        barriers: shared.barriers.clone(),
        metrics: Arc::clone(&shared.metrics.broker),
        options: BrokerOptions {
            history_budget: shared.config.history.budget,
            presence_bytes: shared.config.presence.bytes,
            election: shared.config.raft.election,
            shard_keys: shared.shard_keys.unwrap_or(usual.shard_keys),
            ..usual
        },
    };
    Broker::build(deps)
        .await
        .context("the broker failed to start")
}

async fn edge(shared: &Arc<Shared>, mode: &Mode, handle: &ClusterHandle) -> Result<Edge> {
    let mut settings = settings::edge(&shared.config, mode)?;
    settings.auth.tokens.clone_from(&shared.tokens);
    settings.auth.revoker = Some(Arc::new(revoker(shared, handle)));
    settings.presence.restarted = handle.identity().generation.0 > 1;
    let health = shared.health.clone();
    let deps = EdgeDeps {
        clock: Arc::clone(&shared.clock),
        rng: Arc::clone(&shared.rng),
        node: handle.identity().node,
        view: handle.view(),
        peers: Arc::new(shared.clients.clone()),
        tracker: shared.tracker.clone(),
        stop: shared.stop.clone(),
        metrics: Arc::clone(&shared.metrics.edge),
        ready: Arc::new(move || health.ready()),
        backlog: Arc::clone(&shared.backlog),
        pressure: Arc::clone(&shared.pressure),
    };
    Edge::build(settings, deps)
        .await
        .context("the edge failed to start")
}

fn revoker(shared: &Shared, handle: &ClusterHandle) -> SubjectRevoker {
    let clock = Arc::clone(&shared.clock);
    SubjectRevoker::new(handle.clone(), clock, &shared.config.auth)
}

fn services(
    shared: &Arc<Shared>,
    handle: &ClusterHandle,
    broker: &Arc<Broker>,
    edge: &Edge,
) -> Result<(server::Routes, server::Health)> {
    let rules = Arc::new(Rules(handle.clone()));
    let topics = edge.topic_admin(rules);
    let rng = Arc::clone(&shared.rng);
    let admin = Admin {
        handle: handle.clone(),
        broker: Arc::clone(broker),
        topics: Arc::clone(&topics),
        gate: edge.admin_gate(),
        tracker: shared.tracker.apart(),
        stop: shared.stop.clone(),
        roster: edge.roster(),
        metrics: Arc::clone(&shared.metrics),
        clock: Arc::clone(&shared.clock),
        health: shared.health.clone(),
        rng: Arc::clone(&shared.rng),
        revoker: revoker(shared, handle),
    };
    let services = PublicServices {
        publisher: edge.grpc_publisher(),
        subscriber: edge.grpc_subscriber(),
        history: edge.grpc_history(),
        presence: edge.grpc_presence(),
        topics,
        cluster: Arc::new(admin),
        gate: edge.grpc_gate(),
        request_ids: Arc::new(move || format!("r-{:016x}", rng.next_u64())),
        tasks: shared.tracker.unwatched(),
        max_message: MAX_MESSAGE,
    };
    public_routes(services).context("the gRPC services")
}
