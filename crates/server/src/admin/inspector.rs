//! Sends the requests of operators and protocol adapters to every node, and responds for this one.
//!
//! Storage nodes are called directly. Each lists its edge nodes in its response, and the first that
//! reaches an edge node passes the request on to it.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use fanfare_core::id::NodeId;
use fanfare_edge::Roster;
use fanfare_host::{Clock, within};
use fanfare_rpc::client::PeerClients;
use fanfare_rpc::inspect::{
    AdapterRequest, Adapters, AppliedRules, InspectResponse, Inspected, KnownNode, NodeReport,
    NodeRequest, NodeResponse, Nodes, Responses,
};
use fanfare_rpc::roster::NodeCounts;
use fanfare_rpc::server::Inspection;
use futures_util::future::{BoxFuture, FutureExt as _};
use futures_util::stream::{FuturesUnordered, StreamExt as _};

use super::storage::alive;
use super::{RoleAdmin, VIEW_TIMEOUT, wait_for_version};
use crate::health::Health;
use crate::metrics::Metrics;

/// The timeout for a node that seems to be down. It is still asked, because it may just be back.
const SUSPECT_TIMEOUT: Duration = Duration::from_millis(500);
/// The interval at which replicas are checked while a caller waits for new rules.
const RULES_INTERVAL: Duration = Duration::from_millis(20);
/// How long a request waits for the other nodes.
pub(super) const TIMEOUT: Duration = Duration::from_secs(3);

/// This node's access to the sessions, traces and metrics of all nodes.
pub(crate) struct Inspector {
    pub(crate) id: NodeId,
    pub(crate) role: RoleAdmin,
    pub(crate) peers: PeerClients,
    pub(crate) inspection: Inspection,
    pub(crate) roster: Roster,
    /// Set once the node serves clients. The adapters own this inspector.
    pub(crate) adapters: OnceLock<Weak<dyn Adapters>>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) health: Health,
    pub(crate) clock: Arc<dyn Clock>,
}

impl Inspector {
    /// Sends each node its request. A node that does not respond within `timeout` has failed.
    pub(super) async fn ask_all(
        &self,
        timeout: Duration,
        request: impl Fn(NodeId) -> NodeRequest,
    ) -> Responses {
        let deadline = self.clock.now() + timeout;
        let direct = self.direct_nodes();
        let mut responses = Responses::new();
        let mut asked: BTreeSet<NodeId> = direct.iter().map(|node| node.id).collect();
        let mut calls = FuturesUnordered::new();
        for node in direct {
            calls.push(self.ask(node.id, request(node.id), node, deadline));
        }
        while let Some((node, InspectResponse { response, edges })) = calls.next().await {
            for edge in edges {
                if !edge.alive {
                    let failed = NodeResponse::Failed("no storage node reaches it".to_owned());
                    responses.entry(edge.id).or_insert((edge.name, failed));
                } else if asked.insert(edge.id) {
                    calls.push(self.ask(node.id, request(edge.id), edge, deadline));
                }
            }
            responses.insert(node.id, (node.name, response));
        }
        responses
    }

    /// Sends a request to one storage node, which may be this one.
    pub(super) async fn ask_one(
        &self,
        id: NodeId,
        timeout: Duration,
        request: NodeRequest,
    ) -> NodeResponse {
        let node = KnownNode {
            id,
            name: String::new(),
            alive: true,
        };
        let (_, asked) = self
            .ask(id, request, node, self.clock.now() + timeout)
            .await;
        asked.response
    }

    async fn ask(
        &self,
        through: NodeId,
        request: NodeRequest,
        node: KnownNode,
        deadline: Duration,
    ) -> (KnownNode, InspectResponse) {
        let edge = Some(node.id).filter(|id| *id != through);
        let timeout = match node.alive {
            true => deadline.saturating_sub(self.clock.now()),
            false => SUSPECT_TIMEOUT,
        };
        if through != self.id {
            return (
                node,
                self.peers.inspect(through, edge, &request, timeout).await,
            );
        }
        let response = within(
            &*self.clock,
            timeout,
            self.inspection.inspect(edge, request),
        )
        .await;
        let late = || NodeResponse::Failed("it did not respond in time".to_owned()).into();
        (node, response.unwrap_or_else(late))
    }

    /// Returns this node and the storage nodes.
    fn direct_nodes(&self) -> Vec<KnownNode> {
        let (alive, own) = match &self.role {
            RoleAdmin::Storage(storage) => (alive(&storage.handle), None),
            RoleAdmin::Edge(member) => {
                let open = member
                    .links()
                    .borrow()
                    .open()
                    .map(|(node, _)| node)
                    .collect();
                (open, Some((self.id, member.status().node.name)))
            }
        };
        let view = Arc::clone(&self.role.metadata().view().borrow());
        let storage = view.member_nodes().map(|node| (node.id, node.name.clone()));
        let known = |(id, name)| KnownNode {
            id,
            name,
            alive: id == self.id || alive.contains(&id),
        };
        storage.chain(own).map(known).collect()
    }

    /// Waits briefly until this node and its replicas use a version of the rules.
    async fn await_rules(&self, version: u64) -> AppliedRules {
        let deadline = self.clock.now() + VIEW_TIMEOUT;
        loop {
            let view = Arc::clone(&self.role.metadata().view().borrow());
            let replicas = view.shards.iter().filter_map(|shard| match &self.role {
                RoleAdmin::Storage(storage) => {
                    Some((shard.id, storage.broker.rules_version(shard.id)?))
                }
                RoleAdmin::Edge(_) => None,
            });
            let (current, behind): (Vec<_>, Vec<_>) =
                replicas.partition(|(_, applied)| *applied >= version);
            let is_done = behind.is_empty() && view.rules.version >= version;
            if is_done || self.clock.now() >= deadline {
                let shards = current.into_iter().map(|(shard, _)| shard).collect();
                return AppliedRules { shards };
            }
            self.clock.sleep(RULES_INTERVAL).await;
        }
    }

    /// Waits briefly until this node has a version of the view.
    async fn await_view(&self, version: u64) -> NodeResponse {
        let views = self.role.metadata().view();
        wait_for_version(views.clone(), version).await;
        if views.borrow().version >= version {
            return NodeResponse::Done;
        }
        NodeResponse::Failed("it is behind the cluster".to_owned())
    }

    /// Returns the numbers that this node's `/metrics` shows.
    pub(super) fn counts(&self) -> NodeCounts {
        NodeCounts {
            node: self.id,
            at: self.clock.now(),
            values: self.metrics.numbers().into_iter().collect(),
        }
    }
}

impl Nodes for Inspector {
    fn direct(&self) -> Vec<KnownNode> {
        self.direct_nodes()
    }

    fn call(
        &self,
        through: NodeId,
        node: KnownNode,
        requests: Vec<AdapterRequest>,
    ) -> BoxFuture<'_, InspectResponse> {
        let (request, deadline) = (NodeRequest::Adapters(requests), self.clock.now() + TIMEOUT);
        async move { self.ask(through, request, node, deadline).await.1 }.boxed()
    }

    fn call_all(&self, request: AdapterRequest) -> BoxFuture<'_, Responses> {
        let request = move |_| NodeRequest::Adapters(vec![request.clone()]);
        self.ask_all(TIMEOUT, request).boxed()
    }
}

impl Inspected for Inspector {
    fn respond(&self, request: NodeRequest) -> BoxFuture<'_, NodeResponse> {
        let roster = &self.roster;
        async move {
            match request {
                NodeRequest::Sessions(query) => NodeResponse::Sessions(roster.search(&query).await),
                NodeRequest::Disconnect(target) => {
                    NodeResponse::Disconnected(roster.disconnect(&target))
                }
                NodeRequest::Trace { subject, after } => {
                    NodeResponse::Trace(roster.trace(&subject, after))
                }
                NodeRequest::EraseTrace(subject) => {
                    roster.erase_trace(&subject);
                    roster.drop_cached_messages().await;
                    NodeResponse::Done
                }
                NodeRequest::AwaitRules(version) => {
                    NodeResponse::Rules(self.await_rules(version).await)
                }
                NodeRequest::AwaitView(version) => self.await_view(version).await,
                NodeRequest::Adapters(requests) => {
                    match self.adapters.get().and_then(Weak::upgrade) {
                        Some(adapters) => adapters.respond(requests).await,
                        None => NodeResponse::Failed("it is starting".to_owned()),
                    }
                }
                NodeRequest::Outbox => NodeResponse::Outbox(self.role.outbox_report().await),
                NodeRequest::ClaimOutbox {
                    held_at,
                    from_any_owner,
                } => self.role.claim_outbox(held_at, from_any_owner).await,
                NodeRequest::ConfirmShard(shard) => self.role.confirm_shard(shard).await,
                NodeRequest::Pin(request) => self.role.pin(request).await,
                NodeRequest::ReadPin(request) => self.role.read_pin(request).await,
                NodeRequest::ReleasePin(request) => self.role.release_pin(request),
                NodeRequest::Load(request) => self.role.load(request).await,
                NodeRequest::Report => NodeResponse::Report(NodeReport {
                    counts: self.counts(),
                    not_ready: self.health.explain().err(),
                    remarks: self.health.remarks(),
                }),
            }
        }
        .boxed()
    }

    fn edges(&self) -> Vec<KnownNode> {
        let RoleAdmin::Storage(storage) = &self.role else {
            return Vec::new();
        };
        let edges = storage.handle.edge_nodes().into_iter();
        edges
            .map(|edge| KnownNode {
                id: edge.node.id,
                name: edge.node.name,
                alive: edge.alive,
            })
            .collect()
    }
}
