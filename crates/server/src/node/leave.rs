//! Reacts when the view takes this node out of service because it is drained, departing or removed.
//! A shutdown of the node's own accord is in `stop`.

use std::sync::Arc;
use std::time::Duration;

use fanfare_cluster::StartError;
use fanfare_core::view::{NodeState, Refusal, StoreState, View};
use fanfare_host::within;
use futures_util::future::maybe_done;

use super::running::RunningNode;
use super::shared::Shared;

/// How long the sessions of a removed node get to disconnect.
const REMOVED_GRACE: Duration = Duration::from_secs(10);

/// The node stops because it was removed from its cluster. This is not a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "this node was removed from its cluster; to use the machine again, start it with an empty data \
     directory"
)]
pub struct Removed;

/// The node stops because an operator declared its data lost, and the cluster continued without it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "an operator declared this node's data lost, and the cluster continued without it; to use the \
     machine again, start it with an empty data directory and another name"
)]
pub(crate) struct DataDeclaredLost;

/// Converts a membership error into the reason why the node stops. `what` describes the step that
/// failed.
pub(crate) fn fatal_error(why: StartError, what: &'static str) -> anyhow::Error {
    use StartError::Refused;
    if matches!(
        why,
        Refused(Refusal::NodeGone { .. } | Refusal::UnknownNode { .. })
    ) {
        return Removed.into();
    }
    if matches!(why, Refused(Refusal::DataLoss { .. })) {
        return DataDeclaredLost.into();
    }
    anyhow::Error::new(why).context(what)
}

/// What the view requires of this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Desired {
    Serve,
    Drain,
    Stop,
}

/// Follows the view: drains the node's sessions when it is taken out of service, and stops the node
/// once it is removed.
pub(crate) async fn follow(shared: Arc<Shared>, running: Arc<RunningNode>) {
    let mut views = running.handle.view();
    let desired = |view: &View| desired(view, running.handle.identity());
    let first = tokio::select! { biased;
        // A node that is alone, or that stops because of its own failure, never sees such a view.
        () = shared.stop.cancelled() => return,
        first = views.wait_for(|view| desired(view) > Desired::Serve) => first.map(|view| desired(&view)),
    };
    let Ok(first) = first else {
        return;
    };
    if first == Desired::Drain && shared.health.is_draining() {
        // The node is already shutting down, and announced the drain itself.
        return;
    }
    if first == Desired::Drain {
        tracing::info!("an operator is draining this node: clients are moved to other nodes");
    }
    shared.health.drain();
    running.grpc.set(false).await;
    let grace = shared.config.shutdown.grace;
    // This future is awaited again below if the grace period was too short for it.
    let drained = maybe_done(running.edge.drain(grace.mul_f64(0.8)));
    tokio::pin!(drained);
    let ended = async {
        // An error means that the node is stopping.
        views
            .wait_for(|view| desired(view) == Desired::Stop)
            .await
            .is_ok()
    };
    let gone = async {
        let (_, ended) = tokio::join!(within(&*shared.clock, grace, &mut drained), ended);
        ended
    };
    tokio::select! { biased;
        () = shared.stop.cancelled() => {}
        ended = gone => if ended {
            within(&*shared.clock, REMOVED_GRACE.min(grace), &mut drained).await;
            let view = running.handle.view().borrow().clone();
            let row = view.nodes.get(&running.handle.identity().node);
            match row.is_some_and(|row| row.store == StoreState::DataLoss) {
                true => shared.fail(DataDeclaredLost.into()),
                false => shared.fail(Removed.into()),
            }
        },
    }
}

fn desired(view: &View, me: fanfare_consensus::Identity) -> Desired {
    match view.nodes.get(&me.node) {
        Some(row) if row.state == NodeState::Gone => Desired::Stop,
        // If the node was only marked because it was absent, it reports that it is back instead of
        // stopping.
        Some(row) if row.store == StoreState::DataLoss && !view.missed.contains(&row.id) => {
            Desired::Stop
        }
        _ if view.departing.contains_key(&me.node) => Desired::Drain,
        Some(row) if row.state == NodeState::Draining && row.generation == me.generation => {
            Desired::Drain
        }
        Some(_) | None => Desired::Serve,
    }
}
