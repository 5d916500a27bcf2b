//! The lifecycle of a node's membership. It reads the identity marker, waits to be adopted if there
//! is none, and starts the metadata group and its background tasks.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use fanfare_consensus::IdentityError;
use fanfare_rpc::edges::EdgeHost;
use fanfare_rpc::members::{Members, Stage};
use futures_util::future::BoxFuture;

use crate::callers::Callers;
use crate::registration::Verdict;
use crate::shared::Shared;
use crate::{
    ClusterHandle, Config, Deps, StartError, alone, budget, controller, edge_host, foreign_seeds,
    heartbeats, join, keep_hint, losses, own_address, register, renew, repair, zone,
};

/// A node's cluster membership. Clones share the same state.
#[derive(Clone)]
pub struct Cluster {
    pub(crate) shared: Arc<Shared>,
    pub(crate) callers: Arc<Callers>,
    /// True if every seed leads to this node itself.
    pub(crate) is_own_seed: Arc<AtomicBool>,
}

impl Cluster {
    /// Creates the membership, which serves no requests until it is started.
    #[must_use]
    pub fn new(config: Config, deps: Deps) -> Self {
        Self {
            callers: Arc::new(Callers::new(deps.clock().now())),
            is_own_seed: Arc::default(),
            shared: Arc::new(Shared::new(config, deps)),
        }
    }

    /// Returns the membership service for the peer listener. Serve it before calling `start`,
    /// because a node without a marker must be reachable to be adopted.
    #[must_use]
    pub fn members(&self) -> Arc<dyn Members> {
        Arc::new(self.clone())
    }

    /// Returns the service for edge nodes.
    #[must_use]
    pub fn edge_host(&self) -> Arc<dyn EdgeHost> {
        Arc::new(edge_host::Host(Arc::clone(&self.shared)))
    }

    /// Sets how many bytes of history this node may hold in memory. A value that would trim stored
    /// messages waits for [`ClusterHandle::confirm_budget`].
    pub fn set_history_budget(&self, bytes: u64) {
        self.shared.history_budget.send_replace(bytes);
    }

    /// Returns the node's membership stage, or `None` until `start` has looked for the marker.
    #[must_use]
    pub fn stage(&self) -> Option<Stage> {
        *self.shared.stage.borrow()
    }

    /// Starts the node's membership, and returns once the metadata group is running.
    /// [`ClusterHandle::ready`] waits until the cluster has accepted the node.
    ///
    /// With a marker, this durably increments the generation and starts the group. Without one, it
    /// asks the seeds whether they know this node, which would mean that it has lost its data.
    /// Otherwise it waits until it is adopted or [`Cluster::init`] is called.
    pub fn start(&self) -> BoxFuture<'_, Result<ClusterHandle, StartError>> {
        // Boxing keeps the caller's crate from compiling all of these tasks again.
        Box::pin(self.start_membership())
    }

    async fn start_membership(&self) -> Result<ClusterHandle, StartError> {
        let shared = &self.shared;
        if shared.started.swap(true, Ordering::SeqCst) {
            return Err(StartError::Running);
        }
        shared.run(alone::log_unreachable(Arc::clone(shared)));
        shared.run(own_address::monitor(Arc::clone(shared)));
        shared.run(foreign_seeds::monitor(
            Arc::clone(shared),
            Arc::clone(&self.is_own_seed),
        ));
        let marker = match shared.marker().await {
            Err(IdentityError::Missing { .. }) => {
                shared.is_unused().await?;
                budget::measure_first(shared).await;
                join::wait(shared).await?;
                shared.marker().await?
            }
            read => read?,
        };
        shared.keep_name().await?;
        let hint = shared.read_hint(marker).await?;
        shared.check_level(hint.as_ref())?;
        shared.read_cold_copy().await?;
        let (marker, replica) = Box::pin(shared.own_replica(marker, hint.as_ref())).await?;
        // Publish the identity first, because other starting nodes may query this one while it
        // queries them.
        shared.enter(marker);
        let renewed = shared.renewed().await;
        shared.renewed.get_or_init(|| renewed);
        let verified = match Box::pin(shared.verify_latest_start(marker)).await? {
            Verdict::Current => true,
            Verdict::NoResponse => false,
            copied @ (Verdict::OriginalRanAfterCopy
            | Verdict::LaterStart(_)
            | Verdict::NewerThanCopies
            | Verdict::RunningAt(_)) => {
                return Err(shared.copied(marker, copied));
            }
        };
        let identity = match verified {
            true => shared.count(marker).await?,
            // `register` stores the new generation once another node has verified the directory.
            false => marker.next(),
        };
        shared.enter(identity);

        let group = shared.start_group(replica).await?;
        if let Some(hint) = hint.filter(|hint| !hint.begun) {
            shared.write_hint(true, &hint.view).await?;
        }
        shared.group.send_replace(Some(group));
        let node = identity.node;
        let version = &shared.config.version;
        tracing::info!(
            version, cluster = %identity.cluster, %node, generation = %identity.generation, "started"
        );

        shared.run(register::register(Arc::clone(shared), identity, verified));
        shared.run(losses::report(Arc::clone(shared), identity));
        shared.run(zone::report(Arc::clone(shared), identity));
        if shared.config.history_budget > 0 {
            shared.run(budget::report(Arc::clone(shared), identity));
        }
        shared.run(renew::renew(Arc::clone(shared), identity));
        shared.run(renew::learn(Arc::clone(shared)));
        shared.run(heartbeats::heartbeat(Arc::clone(shared)));
        shared.run(crate::fitness::compare_nodes(
            Arc::clone(shared),
            identity.node,
        ));
        shared.run(controller::control(Arc::clone(shared)));
        shared.run(keep_hint::follow(Arc::clone(shared)));
        shared.run(repair::follow(Arc::clone(shared), identity));
        shared.run(Arc::clone(shared).drop_older(replica));
        let handle = ClusterHandle::new(Arc::clone(shared), identity);
        shared.run(edge_host::publish_status(handle.clone()));
        Ok(handle)
    }
}
