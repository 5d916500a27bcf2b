//! What protocol adapters need from the whole cluster: calls to every node, member lists with their
//! changes, events that are not stored, and announcements that end when their node dies.
//!
//! Nothing here checks rights, and nothing has a task or sends a request while it is unused.

mod announcements;
mod broadcast;
mod census;
mod keeper;
mod members;
mod observer;
#[cfg(test)]
mod tests;
mod watcher;

pub(crate) use announcements::Announcement;
pub(crate) use census::Topics;
pub(crate) use keeper::Announcer;
pub(crate) use members::{MAX_MEMBERS, Members};
pub(crate) use observer::Watch;
pub(crate) use watcher::Changes;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::id::NodeId;
use fanfare_core::keeper::Keeper;
use fanfare_core::receipt::Refusal;
use fanfare_edge::Edge;
use fanfare_host::Clock;
use fanfare_rpc::inspect::{AdapterRequest, Adapters, NodeResponse, Nodes};
use futures_util::future::{BoxFuture, FutureExt as _};
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::task::JoinHandle;

/// A larger response could break the stream that carries all requests to an edge node.
const MAX_RESPONSE_BYTES: usize = 16 << 20;
const TOO_LARGE: &str = "the result of one node has more than 16 MiB: narrow the request";

/// The part of an adapter that handles requests from the same adapter on any node. Requests and
/// responses travel as JSON, and must stay compatible between releases.
pub(crate) trait Service: Send + Sync + 'static {
    const NAME: &'static str;
    type Request: Serialize + DeserializeOwned + Send;
    type Response: Serialize + DeserializeOwned + Send;

    fn respond(
        &self,
        edge: &Edge,
        request: Self::Request,
    ) -> impl Future<Output = Self::Response> + Send;
}

type Handler =
    Arc<dyn Fn(Cluster, Arc<str>) -> BoxFuture<'static, serde_json::Result<String>> + Send + Sync>;

/// The adapters' access to all nodes. Clones share their state.
#[derive(Clone, Default)]
pub struct Cluster(Arc<Shared>);

#[derive(Default)]
struct Shared {
    node: OnceLock<Node>,
    handlers: Mutex<BTreeMap<&'static str, Handler>>,
    queues: Mutex<broadcast::NodeQueues>,
    observers: observer::Observers,
    announcer: OnceLock<Box<dyn Announcer>>,
    announced: Mutex<announcements::Announced>,
    keeper: Mutex<Keeper>,
}

/// This node, once it serves clients.
struct Node {
    edge: Edge,
    nodes: Arc<dyn Nodes>,
    version: &'static str,
    started: Duration,
    /// Distinguishes this process from earlier ones with the same node ID.
    run: u64,
}

impl Cluster {
    /// Connects the adapters to the other nodes, and returns the receiver for their requests.
    pub fn start(
        &self,
        edge: Edge,
        nodes: Arc<dyn Nodes>,
        version: &'static str,
    ) -> Weak<dyn Adapters> {
        let (started, run) = (edge.deps().clock.now(), edge.deps().rng.next_u64());
        self.0.node.get_or_init(|| Node {
            edge,
            nodes,
            version,
            started,
            run,
        });
        self.serve_census();
        self.serve_announcements();
        Arc::<Shared>::downgrade(&self.0)
    }

    pub(crate) fn register<S: Service>(&self, service: S) {
        let service = Arc::new(service);
        self.serve(S::NAME, move |cluster, request| {
            let service = Arc::clone(&service);
            async move { service.respond(cluster.edge(), request).await }
        });
    }

    /// Returns the responses of all nodes that have the service and respond in time.
    pub(crate) async fn ask<S: Service>(
        &self,
        request: S::Request,
    ) -> Result<Vec<S::Response>, Refusal> {
        let responses = self.call_all(encode(S::NAME, &request));
        Ok(responses
            .await?
            .into_iter()
            .map(|(_, _, response)| response)
            .collect())
    }

    /// Like [`ask`](Self::ask), but returns `None` unless every storage node responds.
    pub(crate) async fn ask_every<S: Service>(
        &self,
        request: S::Request,
    ) -> Option<Vec<S::Response>> {
        let nodes = &self.node().nodes;
        let request = encode(S::NAME, &request);
        let responses = nodes.call_all(request).await;
        let has_failed = |id| {
            matches!(
                responses.get(&id),
                None | Some((_, NodeResponse::Failed(_)))
            )
        };
        let storage = nodes.direct();
        if storage.iter().any(|node| has_failed(node.id)) {
            return None;
        }
        Some(
            responses
                .values()
                .filter_map(|(_, response)| decode(response))
                .collect(),
        )
    }

    fn serve<Q, F>(
        &self,
        service: &'static str,
        respond: impl Fn(Self, Q) -> F + Send + Sync + 'static,
    ) where
        Q: DeserializeOwned,
        F: Future<Output: Serialize> + Send + 'static,
    {
        let handler: Handler = Arc::new(move |cluster, body| {
            let response = serde_json::from_str(&body).map(|request| respond(cluster, request));
            async move { serde_json::to_string(&response?.await) }.boxed()
        });
        self.0.handlers.lock().insert(service, handler);
    }

    /// Returns the ID, name and response of each node that responds.
    async fn call_all<R: DeserializeOwned>(
        &self,
        request: AdapterRequest,
    ) -> Result<Vec<(NodeId, String, R)>, Refusal> {
        let mut responses = Vec::new();
        for (id, (name, response)) in self.node().nodes.call_all(request).await {
            if let NodeResponse::Failed(why) = &response {
                if why == TOO_LARGE {
                    return Err(Refusal::new(Code::LimitExceeded, TOO_LARGE));
                }
                tracing::debug!(
                    node = name,
                    why,
                    "a node is missing from the result of a request"
                );
            }
            responses.extend(decode(&response).map(|response| (id, name, response)));
        }
        if responses.is_empty() {
            return Err(Refusal::new(Code::NotReady, "no node responded in time").retry_after(500));
        }
        Ok(responses)
    }

    /// Runs a task until it completes or the node stops.
    pub(crate) fn spawn(
        &self,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> JoinHandle<Option<()>> {
        let deps = self.edge().deps();
        deps.tracker
            .spawn(deps.stop.clone().run_until_cancelled_owned(task.boxed()))
    }

    fn node(&self) -> &Node {
        self.0
            .node
            .get()
            .expect("the node serves no request before it has started")
    }

    fn edge(&self) -> &Edge {
        &self.node().edge
    }

    fn clock(&self) -> &dyn Clock {
        &*self.edge().deps().clock
    }
}

impl Adapters for Shared {
    fn respond(self: Arc<Self>, requests: Vec<AdapterRequest>) -> BoxFuture<'static, NodeResponse> {
        async move {
            let mut response = NodeResponse::Done;
            for AdapterRequest { service, body } in requests {
                // A node on which an adapter is off has none of its sessions.
                let Some(handler) = self.handlers.lock().get(service.as_str()).cloned() else {
                    continue;
                };
                response = match handler(Cluster(Arc::clone(&self)), body).await {
                    Ok(body) if body.len() <= MAX_RESPONSE_BYTES => NodeResponse::Adapter(body),
                    Ok(_) => NodeResponse::Failed(TOO_LARGE.to_owned()),
                    Err(error) => NodeResponse::Failed(error.to_string()),
                };
                tokio::task::consume_budget().await;
            }
            response
        }
        .boxed()
    }
}

fn encode(service: &str, request: &impl Serialize) -> AdapterRequest {
    let body = serde_json::to_string(request).expect("requests consist of plain JSON values");
    AdapterRequest {
        service: service.to_owned(),
        body: body.into(),
    }
}

fn decode<R: DeserializeOwned>(response: &NodeResponse) -> Option<R> {
    let NodeResponse::Adapter(body) = response else {
        return None;
    };
    serde_json::from_str(body).ok()
}
