//! A whole node: composed from its parts, started, ready, stopped in stages. What it takes from its
//! machine (clock, chance, disk, listeners, connector) are arguments.

mod base;
mod behind;
mod early;
mod grpc_guard;
mod leave;
mod listeners;
mod memory;
mod pauses;
mod readiness;
mod rise;
mod settings;
mod shared;
mod stop;
mod up;

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use axum::Router;
use fanfare_cluster::{Cluster, ClusterHandle};
use fanfare_consensus::barrier::Barriers;
use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::view::{Addresses, View};
use fanfare_host::{Trials, descriptor_limit};
use fanfare_rpc::public::ShardStatus;
use tokio::sync::watch;

use crate::admin::leaders;
pub use crate::bound::{Deps, Listeners};
use crate::config::Config;
use crate::descriptors::DescriptorBudget;
use crate::gauges::told;
use crate::health::Health;
use crate::keys;
use crate::tls;
use base::Base;
use early::Public;
pub use leave::Removed;
pub use memory::Budgets;
use shared::Shared;

/// What a mode adds to a node (`dev`).
#[derive(Clone, Default)]
pub struct Mode {
    /// More routes of the edge and of the operator's endpoint.
    pub routes: Option<Router>,
    /// More routes of the edge alone; they may take the place of its plain page.
    pub page: Option<Router>,
    /// Pages of any loopback origin may connect.
    pub loopback_origins: bool,
    /// Make a cluster of the seeds if the disk is empty, with so many shards.
    pub init: Option<u32>,
    /// Times of membership instead of the usual ones.
    pub times: Option<fanfare_cluster::Times>,
    /// Bytes of the log in memory instead of the usual ones, for tests that have it read.
    pub log_cache: Option<usize>,
    /// Keys that a shard knows at a time instead of the usual number, for tests; of all nodes the same.
    pub shard_keys: Option<usize>,
    /// Where tests stop a change of members.
    pub barriers: Barriers,
    /// Which tasks and actors tests have fail.
    pub trials: Trials,
}

/// Why a node must end.
#[derive(Clone, Debug)]
pub struct Fatal(pub Arc<anyhow::Error>);

/// A running node. Dropping it leaves its tasks to their runtime; stop it with
/// [`Node::shutdown`].
pub struct Node {
    shared: Arc<Shared>,
    addresses: Addresses,
    fatal: watch::Receiver<Option<Fatal>>,
    up: watch::Receiver<Option<Arc<up::Up>>>,
    reload: watch::Sender<()>,
}

impl Node {
    /// Recovers the log, opens the endpoint for peers, and goes on to join its cluster in the background:
    /// [`Node::ready`] and [`Node::ended`] say what becomes of it. Operators and clients that come early are
    /// told so. The data directory is this process's from now on, until it is gone or the disk that was given
    /// has lost its power.
    pub async fn start(mut config: Config, deps: Deps, mode: Mode) -> Result<Self> {
        fit_descriptors(&mut config);
        config.edge.fit_times();
        for doubt in config.doubts() {
            tracing::warn!("{doubt}");
        }
        let addresses = shared::addresses(&config, &deps.listeners)?;
        let (fatal_tx, fatal) = watch::channel(None);
        let (up_tx, up) = watch::channel(None);
        let (clock, rng) = (Arc::clone(&deps.clock), Arc::clone(&deps.rng));
        let base = Base::new(clock, rng, &mode, fatal_tx);
        let (of_keys, dials) = (Arc::clone(&deps.disk), Arc::clone(&deps.connector));
        let (clock, metrics) = (Arc::clone(&deps.clock), Arc::clone(&base.metrics));
        let (tokens, follow) = keys::of(&config.auth, of_keys, clock, dials, metrics)?.unzip();
        let (deps, certificates) = tls::over(deps, &config, Arc::clone(&base.metrics))?;
        let Deps {
            disk,
            connector,
            listeners,
            ..
        } = deps;
        let Listeners {
            edge,
            grpc,
            peer,
            ops,
        } = listeners;
        let ground = base.ground();
        let public = Public::open(&base, &config, &mode, edge, grpc)?;
        let operators = early::operators(&base, &config, ops);
        let shared = Shared::build(
            base,
            config,
            tokens,
            disk,
            connector,
            addresses.clone(),
            &mode,
        )
        .await;
        let shared = Arc::new(shared.inspect_err(|_| {
            ground.stop.cancel();
            ground.abort.cancel();
        })?);
        shared.run(pauses::watch(Arc::clone(&shared)));
        shared.run(memory::watch(Arc::clone(&shared)));
        let reload = watch::Sender::new(());
        if let Some(follow) = follow {
            shared.run(follow.run(reload.subscribe()));
        }
        shared.run(certificates.run(reload.subscribe()));
        let extra = mode.routes.clone().unwrap_or_default();
        shared.health.knows(shared.cluster.clone());
        listeners::serve_inner(ground, &shared, peer, &operators, extra);
        shared
            .tracker
            .spawn(rise::rise(Arc::clone(&shared), mode, public, up_tx));
        Ok(Self {
            shared,
            addresses,
            fatal,
            up,
            reload,
        })
    }

    /// Rereads certificates, secrets and keys now, and fetches `auth.jwks_url`. It returns at once; the log has the
    /// results. Whatever cannot be read stays as it was.
    pub fn reload(&self) {
        tracing::info!("reloading certificates and token keys");
        self.reload.send_replace(());
    }

    /// Where the node is reached.
    pub fn addresses(&self) -> &Addresses {
        &self.addresses
    }

    /// Whether clients should be sent here.
    pub fn health(&self) -> &Health {
        &self.shared.health
    }

    /// Its membership in the cluster.
    pub fn cluster(&self) -> &Cluster {
        &self.shared.cluster
    }

    /// Waits until the node is ready, or until it must end.
    pub async fn ready(&self) -> Result<(), Fatal> {
        let mut up = self.up.clone();
        tokio::select! { biased;
            fatal = self.ended() => Err(fatal),
            _ = up.wait_for(Option::is_some) => Ok(()),
        }
    }

    /// Waits until the node must end, and says why.
    pub async fn ended(&self) -> Fatal {
        let mut fatal = self.fatal.clone();
        let ended = fatal
            .wait_for(Option::is_some)
            .await
            .ok()
            .and_then(|fatal| fatal.clone());
        match ended {
            Some(fatal) => fatal,
            None => std::future::pending().await,
        }
    }

    /// What this node knows of the cluster, to be asked from outside its runtime. It keeps what the
    /// node has in memory until it is dropped.
    pub fn look(&self) -> Look {
        Look(self.up.clone())
    }

    /// The cluster's metadata, as this node has it; `None` until it is a member.
    pub fn metadata(&self) -> Option<ClusterHandle> {
        Some(self.up.borrow().as_ref()?.handle.clone())
    }

    /// Hands a shard that this node leads to its replica on another; false if it does not lead it,
    /// or the other has none. The broker says what becomes of it.
    pub fn transfer(&self, shard: ShardId, to: NodeId) -> bool {
        let up = self.up.borrow().clone();
        up.is_some_and(|up| {
            let view = up.handle.view();
            let successor = view.borrow().shard(shard).and_then(|row| row.on(to));
            successor.is_some_and(|successor| up.broker.transfer(shard, successor))
        })
    }

    /// Stops in stages: not ready, leaderships handed over, sessions sent away, streams closed,
    /// groups stopped, log closed. Each stage has a deadline within `grace`. A node that is still
    /// starting goes no further and ends what it has begun.
    pub async fn shutdown(self, grace: Duration) {
        stop::stop(&self.shared, self.up, grace).await;
    }
}

/// Has the node take no more sessions than it has descriptors for.
fn fit_descriptors(config: &mut Config) {
    let Some(limit) = descriptor_limit() else {
        return;
    };
    let sessions = DescriptorBudget::of(limit).sessions;
    let most = &mut config.edge.max_sessions;
    if *most > sessions {
        tracing::warn!(
            open_files = limit,
            wanted = *most,
            sessions,
            "the limit on open files is too low for `edge.max_sessions`, so this node accepts fewer sessions. \
             Raise LimitNOFILE (systemd), `nofile` (containers) or `ulimit -n`"
        );
        *most = sessions;
    }
}

/// An eye on the cluster as one node sees it.
#[derive(Clone)]
pub struct Look(watch::Receiver<Option<Arc<up::Up>>>);

impl Look {
    /// The replicas of shards that run on the node.
    pub fn replicas(&self) -> Vec<fanfare_broker::ShardStatus> {
        let up = self.0.borrow().clone();
        up.map_or_else(Vec::new, |up| up.broker.status())
    }

    /// The view, and for each of its shards who leads it; `None` while the node is no member.
    pub(crate) fn view(&self) -> Option<(Arc<View>, Vec<ShardStatus>)> {
        let up = self.0.borrow().clone()?;
        let view = Arc::clone(&up.handle.view().borrow());
        let own: Vec<_> = up.broker.status().into_iter().map(told).collect();
        let shards = leaders(&up.handle, &own, &view);
        Some((view, shards))
    }
}

#[cfg(test)]
mod tests;
