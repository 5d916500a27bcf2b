//! The startup and shutdown of an edge node, which has no store, no broker and no peer listener.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use fanfare_cluster::{EdgeDeps, EdgeMember, EdgeSettings};
use fanfare_core::edge_nodes;
use fanfare_core::id::NodeId;
use fanfare_core::link::Redirect;
use fanfare_core::outage::Coverage;
use fanfare_core::view::{Addresses, View};
use fanfare_edge::Edge;
use fanfare_edge::config::Tokens;
use fanfare_host::Connector;
use fanfare_rpc::client::{ClientSettings, PeerClients};
use fanfare_rpc::identity::Local;
use fanfare_rpc::inspect::Inspected;
use futures_util::future::FutureExt as _;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use tokio::sync::SetOnce;

use super::base::NodeContext;
use super::client_services::ClientServices;
use super::early::Public;
use super::shared::LEVEL;
use super::stop::{ANNOUNCE_TIMEOUT, end_tasks, run_stage};
use super::{Mode, readiness, settings};
use crate::admin::RoleAdmin;
use crate::config::Config;
use crate::deferred_peer::DeferredPeer;
use crate::health::Condition;

/// The delay before the stream for operators' requests is reopened on a link that is still open.
const INSPECTION_RETRY: Duration = Duration::from_millis(500);

/// The state that the tasks of an edge node share.
pub(crate) struct EdgeNode {
    base: NodeContext,
    config: Config,
    member: EdgeMember,
    clients: PeerClients,
    /// Set once the node serves clients.
    serving: SetOnce<ClientServices>,
}

impl EdgeNode {
    /// Starts joining the cluster in the background, and serves the public ports afterwards.
    pub(crate) fn start(
        base: NodeContext,
        config: Config,
        tokens: Option<Tokens>,
        connector: Arc<dyn Connector>,
        addresses: Addresses,
        (public, mode): (Public, Mode),
    ) -> Arc<Self> {
        let (identity, identities) = tokio::sync::watch::channel(None);
        let (views, view) = tokio::sync::watch::channel(Arc::new(View::empty()));
        let local = Local {
            identity: identities,
            view,
        };
        // This peer never gets a broker, so it declines everything that needs a local replica.
        let own = Arc::new(DeferredPeer::default());
        let (tasks, timeouts) = (base.tracker.clone(), ClientSettings::default());
        let clients = PeerClients::new(own, local, connector, tasks, timeouts);
        let membership = EdgeSettings {
            cluster: config.cluster.clone(),
            node: edge_nodes::EdgeNode {
                id: NodeId::for_edge(base.rng.next_u64()),
                name: config.name.clone(),
                addresses,
                version: crate::VERSION.to_owned(),
                level: LEVEL,
            },
            seeds: config.seeds.clone(),
            is_open: config.insecure_open,
        };
        let deps = EdgeDeps {
            clock: Arc::clone(&base.clock),
            rng: Arc::clone(&base.rng),
            clients: clients.clone(),
            identity,
            views,
            access: settings::access(&config, tokens.as_ref()),
            key_digests: base.metrics.key_digests.clone(),
        };
        let member = EdgeMember::new(membership, deps);
        base.metrics.edge_nodes.role.set(1);
        base.health.set_edge_member(member.clone());
        base.health.complete(Condition::Recovered);
        let node = Arc::new(Self {
            base,
            config,
            member,
            clients,
            serving: SetOnce::new(),
        });
        let (running, joining) = (Arc::clone(&node), Arc::clone(&node));
        node.base.run(async move {
            let why = anyhow::Error::new(running.member.run().await);
            running
                .base
                .fail(why.context("the edge node cannot be part of its cluster"));
        });
        node.base.run(async move {
            if let Err(why) = joining.serve(tokens, &public, &mode).await {
                joining.base.fail(why);
            }
        });
        node
    }

    /// Waits until the node serves clients.
    pub(crate) async fn joined(&self) {
        self.serving.wait().await;
    }

    /// Waits until the cluster has admitted the node, and then serves until the node stops.
    async fn serve(
        &self,
        tokens: Option<Tokens>,
        public: &Public,
        mode: &Mode,
    ) -> anyhow::Result<()> {
        let (base, member) = (&self.base, &self.member);
        tokio::select! { biased;
            () = base.leave.cancelled() => return Ok(()),
            () = member.joined() => {}
        }
        let role = RoleAdmin::Edge(member.clone());
        let services =
            ClientServices::build(base, &self.config, tokens, &self.clients, role).await?;
        if base.leave.is_cancelled() {
            return Ok(());
        }
        services.serve(public, mode);
        let (edge, grpc) = (Arc::clone(&services.edge), services.grpc_health.clone());
        let inspector = Arc::clone(&services.admin.inspector);
        base.health.complete(Condition::Accepting);
        base.health.complete(Condition::Member);
        tracing::info!(node = %member.id(), "this edge node has joined the cluster");
        // Only this function sets it.
        drop(self.serving.set(services));
        let (views, links) = (member.view(), member.links());
        let facts = || {
            let view = Arc::clone(&views.borrow());
            let ahead = member.status().clock_ahead_ms.unwrap_or_default();
            base.metrics.gauges.clock_off.set(ahead.unsigned_abs());
            base.metrics.gauges.shards.set(view.shards.len() as u64);
            base.metrics.gauges.update_zones(&view);
            let links = links.borrow().clone();
            let input = links.readiness(&view);
            edge.set_coverage(Coverage {
                here: links.leaders(),
                elsewhere: input.served_elsewhere(input.others.len(), view.member_nodes().count()),
            });
            input
        };
        let drain = async {
            member.drain_requested().await;
            tracing::info!("an operator is draining this node: clients are moved to other nodes");
            self.drain(self.config.shutdown.grace).await;
        };
        let check = readiness::check(base, self.config.raft.election, &grpc, facts, |_| {});
        let inspections = self.serve_inspections(&*inspector);
        tokio::join!(self.follow_leaders(&edge), inspections, check, drain);
        Ok(())
    }

    /// Listens for operators' requests at each storage node that this node has a link to.
    async fn serve_inspections(&self, inspected: &dyn Inspected) {
        let listen = |node: NodeId| async move {
            let mut links = self.member.links();
            let closed = async { drop(links.wait_for(|links| !links.is_open(node)).await) };
            let stream = async {
                let ended = self.clients.listen_for_inspections(node, inspected).await;
                tracing::debug!(%node, ?ended, "the stream for operators' requests has ended");
                self.base.clock.sleep(INSPECTION_RETRY).await;
            };
            tokio::select! { biased; () = closed => {}, () = stream => {} }
            node
        };
        let mut links = self.member.links();
        let (mut listening, mut streams) = (BTreeSet::new(), FuturesUnordered::new());
        loop {
            for (node, _) in links.borrow_and_update().open() {
                if listening.insert(node) {
                    streams.push(listen(node));
                }
            }
            tokio::select! { biased;
                Some(node) = streams.next() => drop(listening.remove(&node)),
                changed = links.changed() => if changed.is_err() { return },
            }
        }
    }

    /// Tells the edge which nodes lead, because it has no replica that would know.
    async fn follow_leaders(&self, edge: &Edge) {
        let mut changes = self.member.links();
        loop {
            let links = changes.borrow_and_update().clone();
            let open = links.open().count() as u64;
            self.base.metrics.edge_nodes.storage_links.set(open);
            for (shard, (term, node)) in links.leaders() {
                let leader = Some(node);
                edge.directory().learn(shard, Redirect { leader, term });
            }
            if changes.changed().await.is_err() {
                return;
            }
        }
    }

    /// Makes the node unready, and moves its clients to other nodes within `grace`.
    async fn drain(&self, grace: Duration) {
        self.base.health.drain();
        self.member.announce_drain();
        if let Some(services) = self.serving.get() {
            services.grpc_health.set(false).await;
            services.edge.drain(grace.mul_f64(0.8)).await;
        }
    }

    /// Stops the node in stages, each with a deadline.
    pub(crate) async fn stop(&self, grace: Duration) {
        let (base, clock) = (&self.base, &*self.base.clock);
        base.leave.cancel();
        let moved = self.drain(grace).boxed();
        run_stage(clock, "moving clients to other nodes", grace, moved).await;
        let left = self.member.leave().boxed();
        run_stage(clock, "notifying the cluster", ANNOUNCE_TIMEOUT, left).await;
        base.close.cancel();
        base.connections.close();
        base.tracker.close();
        end_tasks(base, &self.clients).await;
        tracing::info!("stopped");
    }
}
