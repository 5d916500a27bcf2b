//! A node's membership from its first start to its last: reads the marker, waits to be adopted if
//! there is none, starts the metadata group and the tasks around it.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use fanfare_consensus::IdentityError;
use fanfare_rpc::members::{Members, Stage};

use crate::registration::Word;
use crate::shared::Shared;
use crate::{
    ClusterHandle, Config, Deps, StartError, alone, budget, controller, heartbeats, join,
    keep_hint, losses, own_address, register, renew, repair, strangers,
};

/// A node's membership. A clone is the same.
#[derive(Clone)]
pub struct Cluster {
    pub(crate) shared: Arc<Shared>,
}

impl Cluster {
    /// Membership that has not begun: it answers nothing yet.
    #[must_use]
    pub fn new(config: Config, deps: Deps) -> Self {
        Self {
            shared: Arc::new(Shared::new(config, deps)),
        }
    }

    /// What other nodes call, for the peer listener. Serve it before `start`: a node without a
    /// marker must be found to be adopted.
    #[must_use]
    pub fn members(&self) -> Arc<dyn Members> {
        Arc::new(self.clone())
    }

    /// Changes how many bytes of history this node may hold. The leaders of its shards trim them to fit, on all
    /// replicas.
    pub fn set_history_budget(&self, bytes: u64) {
        self.shared.history_budget.send_replace(bytes);
    }

    /// How far the node is; `None` before `start` has looked for the marker.
    #[must_use]
    pub fn stage(&self) -> Option<Stage> {
        *self.shared.stage.borrow()
    }

    /// Begins this run of the node. With a marker: adds one to the generation, durably, and starts
    /// the metadata group. Without one: asks the seeds whether they know this node, which then has
    /// lost its data, and waits until it is adopted or [`Cluster::init`] is called. Returns once
    /// the group runs; [`ClusterHandle::ready`] says when the cluster has let the node in.
    pub async fn start(&self) -> Result<ClusterHandle, StartError> {
        let shared = &self.shared;
        if shared.started.swap(true, Ordering::SeqCst) {
            return Err(StartError::Running);
        }
        shared.run(alone::tell(Arc::clone(shared)));
        shared.run(own_address::look(Arc::clone(shared)));
        shared.run(strangers::look(Arc::clone(shared)));
        let marker = match shared.marker().await {
            Err(IdentityError::Missing { .. }) => {
                shared.is_unused().await?;
                join::wait(shared).await?;
                shared.marker().await?
            }
            read => read?,
        };
        shared.keep_name().await?;
        let hint = shared.read_hint(marker).await?;
        shared.knows(hint.as_ref())?;
        let (marker, replica) = Box::pin(shared.own_replica(marker, hint.as_ref())).await?;
        // Others may ask this node while it asks them.
        shared.enter(marker);
        let renewed = shared.renewed().await;
        shared.renewed.get_or_init(|| renewed);
        let heard = match Box::pin(shared.is_the_last(marker)).await? {
            Word::Fine => true,
            Word::Nothing => false,
            copied @ (Word::RanOn | Word::Later(_) | Word::Runs(_)) => {
                return Err(shared.copied(marker, copied));
            }
        };
        let identity = match heard {
            true => shared.count(marker).await?,
            // Written down once somebody could judge it: see `register`.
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

        shared.run(register::register(Arc::clone(shared), identity, heard));
        shared.run(losses::report(Arc::clone(shared), identity));
        if shared.config.history_budget > 0 {
            shared.run(budget::tell(Arc::clone(shared), identity));
        }
        shared.run(renew::renew(Arc::clone(shared), identity));
        shared.run(renew::learn(Arc::clone(shared)));
        shared.run(heartbeats::heartbeat(Arc::clone(shared)));
        shared.run(controller::control(Arc::clone(shared)));
        shared.run(keep_hint::follow(Arc::clone(shared)));
        shared.run(repair::follow(Arc::clone(shared), identity));
        shared.run(Arc::clone(shared).drop_older(replica));
        Ok(ClusterHandle::new(Arc::clone(shared), identity))
    }
}
