//! Graceful shutdown. It runs in stages, each with a deadline, and logs a stage that overruns.

use std::sync::Arc;
use std::time::Duration;

use fanfare_host::Clock;
use fanfare_rpc::client::PeerClients;
use futures_util::future::{BoxFuture, FutureExt as _};
use tokio::sync::watch;

use super::base::NodeContext;
use super::running::{RunningNode, StartedParts};
use super::shared::Shared;
use crate::admin::leaderless_after_stop;

/// Time allowed for handing over leaderships.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(3);
/// Time allowed for announcing the shutdown to the cluster.
pub(super) const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(1);
/// Time allowed for streams to close after their sessions have ended.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Time allowed for the snapshots that speed up the next start.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(5);
/// Time allowed for raft groups and tasks to end.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) async fn stop(
    shared: &Shared,
    mut start: watch::Receiver<Option<Arc<RunningNode>>>,
    grace: Duration,
) {
    let clock = &*shared.clock;

    shared.health.drain();
    shared.leave.cancel();
    // The startup task drops the sender when it ends.
    let started = async { while start.changed().await.is_ok() {} };
    run_stage(clock, "cancelling the start", STOP_TIMEOUT, started.boxed()).await;
    let stage = |name, within, work| run_stage(clock, name, within, work);
    let running = start.borrow().clone();
    let StartedParts {
        handle,
        broker,
        edge,
    } = &shared.started;
    let view = Arc::clone(&shared.local.view.borrow());
    let has_others = view.nodes.len() > 1;
    // `fanfare cluster drain` would refuse in this case. A signal cannot be refused, so it gets a
    // warning.
    if let (Some(handle), Some(broker)) = (handle.get(), broker.get())
        && view.member_nodes().count() > 1
        && let Some(why) = leaderless_after_stop(handle, broker, &shared.health.lags())
    {
        tracing::warn!(
            why,
            "some shards will have no leader while this node is stopped"
        );
    }
    if let Some(running) = &running {
        running.grpc.set(false).await;
        if has_others {
            let announced = async { drop(running.handle.drain().await) };
            stage("notifying the cluster", ANNOUNCE_TIMEOUT, announced.boxed()).await;
        }
    }
    if let (true, Some(handle), Some(broker)) = (has_others, handle.get(), broker.get()) {
        let handed = async {
            broker.hand_over_all().await;
            handle.hand_over().await;
        };
        let within = HANDOVER_TIMEOUT.min(grace);
        stage("handing over leadership", within, handed.boxed()).await;
    }
    if let Some(edge) = edge.get() {
        let spread = grace.mul_f64(0.8);
        let moved = edge.drain(spread);
        stage("moving clients to other nodes", grace, moved.boxed()).await;
    }
    shared.close.cancel();
    shared.connections.close();
    shared.tracker.close();
    if let Some(broker) = broker.get() {
        let snapshots = broker.snapshot_for_shutdown();
        stage(
            "writing checkpoints",
            SNAPSHOT_TIMEOUT.min(grace),
            snapshots.boxed(),
        )
        .await;
        let stopped = broker.shutdown();
        stage("stopping the shards", STOP_TIMEOUT, stopped.boxed()).await;
    }
    if let Some(handle) = handle.get() {
        let stopped = handle.stop();
        stage("stopping the metadata group", STOP_TIMEOUT, stopped.boxed()).await;
    }
    let replicas = shared.groups.server.close();
    stage(
        "stopping the remaining groups",
        STOP_TIMEOUT,
        replicas.boxed(),
    )
    .await;
    end_tasks(shared, &shared.clients).await;
    // If this times out, a write may still be in flight, so the directory stays locked until the
    // process exits.
    let closed = shared.groups.store.close();
    stage("closing the log", STOP_TIMEOUT, closed.boxed()).await;
    tracing::info!("stopped");
}

/// Waits for the connections to close, and then ends all tasks. The listeners must be closed.
pub(super) async fn end_tasks(node: &NodeContext, clients: &PeerClients) {
    let (clock, closed) = (&*node.clock, node.connections.wait());
    run_stage(clock, "closing connections", CLOSE_TIMEOUT, closed.boxed()).await;
    node.stop.cancel();
    clients.close();
    let ended = async {
        node.connections.wait().await;
        node.tracker.wait().await;
    };
    run_stage(clock, "ending tasks", STOP_TIMEOUT, ended.boxed()).await;
}

/// Runs one stage, and abandons it with a warning if it takes longer than `within`.
pub(super) async fn run_stage(
    clock: &dyn Clock,
    name: &'static str,
    within: Duration,
    work: BoxFuture<'_, ()>,
) {
    let began = clock.now();
    tokio::select! { biased;
        () = work => {
            let took = clock.now().saturating_sub(began);
            tracing::debug!(stage = name, ?took, "done");
        }
        () = clock.sleep(within) => {
            tracing::warn!(stage = name, ?within, "this took too long: continuing without it");
        }
    }
}
