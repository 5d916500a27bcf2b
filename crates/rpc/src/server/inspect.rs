//! Serves the operators' requests that other nodes pass on, and forwards those for edge nodes.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use fanfare_core::id::NodeId;
use futures_util::stream::{self, BoxStream, StreamExt as _};
use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tonic::{Request, Response, Status, Streaming};

use super::call::Rpc;
use crate::client::MAX_MESSAGE;
use crate::convert::required;
use crate::convert::wire::Wire as _;
use crate::identity::{Check, Local, Reason};
use crate::inspect::{InspectResponse, Inspected, MAX_FORWARDED, NodeRequest, NodeResponse};
use crate::pb::peer as pb;
use crate::pb::peer::inspection_server::{self, InspectionServer};

/// How long a request waits for an edge node that has just connected to open its stream.
const LISTEN_TIMEOUT: Duration = Duration::from_secs(1);

type Forward = (NodeRequest, oneshot::Sender<NodeResponse>);

/// Routes requests to this node and to its edge nodes. Clones share their state.
#[derive(Clone, Default)]
pub struct Inspection {
    /// The peer listener opens before the node has sessions, and must not keep them alive.
    node: Arc<OnceLock<Weak<dyn Inspected>>>,
    edges: watch::Sender<BTreeMap<NodeId, mpsc::Sender<Forward>>>,
}

impl Inspection {
    /// Begins to respond for this node.
    pub fn start(&self, node: &Arc<dyn Inspected>) {
        self.node.get_or_init(|| Arc::downgrade(node));
    }

    /// Adds the service to the routes of the peer listener. `close` ends its streams.
    #[must_use]
    pub fn add_to(&self, routes: Routes, local: Local, close: CancellationToken) -> Routes {
        let inspection = self.clone();
        let server = InspectionServer::new(Service {
            inspection,
            local,
            close,
        });
        routes.add_service(server.max_decoding_message_size(MAX_MESSAGE))
    }

    /// Carries out a request on this node, or on `edge`. The caller must apply a timeout.
    pub async fn inspect(&self, edge: Option<NodeId>, request: NodeRequest) -> InspectResponse {
        let failed = |why: &str| NodeResponse::Failed(why.to_owned());
        match (edge, self.node.get().and_then(Weak::upgrade)) {
            (Some(edge), _) => self
                .forward(edge, request)
                .await
                .unwrap_or_else(failed)
                .into(),
            (None, None) => failed("it is starting").into(),
            (None, Some(node)) => InspectResponse {
                response: node.respond(request).await,
                edges: node.edges(),
            },
        }
    }

    async fn forward(
        &self,
        edge: NodeId,
        request: NodeRequest,
    ) -> Result<NodeResponse, &'static str> {
        const LOST: &str = "its connection was lost";
        let mut edges = self.edges.subscribe();
        let listening = async {
            let open = edges.wait_for(|all| all.get(&edge).is_some_and(|queue| !queue.is_closed()));
            open.await.ok()?.get(&edge).cloned()
        };
        let queue = tokio::time::timeout(LISTEN_TIMEOUT, listening)
            .await
            .ok()
            .flatten();
        let queue = queue.ok_or("it is reconnecting or runs an older release: try again later")?;
        let (reply, response) = oneshot::channel();
        queue.send((request, reply)).await.map_err(|_| LOST)?;
        response.await.map_err(|_| LOST)
    }
}

struct Service {
    inspection: Inspection,
    local: Local,
    close: CancellationToken,
}

#[tonic::async_trait]
impl inspection_server::Inspection for Service {
    async fn inspect(&self, call: Request<pb::InspectRequest>) -> Rpc<pb::InspectResponse> {
        let sender = self.local.check(call.metadata(), Check::Exact);
        sender.map_err(|refused| *refused)?;
        let pb::InspectRequest { request, edge } = call.into_inner();
        let request = NodeRequest::from_wire(request)?;
        let response = self.inspection.inspect(edge.map(NodeId), request).await;
        Ok(Response::new(response.into()))
    }

    type ListenStream = BoxStream<'static, Result<pb::ForwardedRequest, Status>>;

    async fn listen(
        &self,
        call: Request<Streaming<pb::ForwardedResponse>>,
    ) -> Rpc<Self::ListenStream> {
        let sender = self.local.check(call.metadata(), Check::Exact);
        let sender = sender.map_err(|refused| *refused)?;
        if !sender.is_edge() {
            return Err(*self.local.refuse(Reason::SenderUnknown));
        }
        let (queue, requests) = mpsc::channel(1);
        self.inspection.edges.send_modify(|edges| {
            edges.retain(|_, queue| !queue.is_closed());
            edges.insert(sender, queue);
        });
        let listener = Listener {
            requests,
            responses: call.into_inner(),
            pending: BTreeMap::new(),
            last_id: 0,
        };
        let next = async |mut listener: Listener| Some((Ok(listener.next().await?), listener));
        let requests = stream::unfold(listener, next);
        Ok(Response::new(
            requests
                .take_until(self.close.clone().cancelled_owned())
                .boxed(),
        ))
    }
}

/// The stream of one edge node. It has no task or timer, so it costs no CPU time while it is idle.
struct Listener {
    requests: mpsc::Receiver<Forward>,
    responses: Streaming<pb::ForwardedResponse>,
    pending: BTreeMap<u64, oneshot::Sender<NodeResponse>>,
    last_id: u64,
}

impl Listener {
    /// Passes responses on until there is a request to send. Returns `None` at the stream's end.
    async fn next(&mut self) -> Option<pb::ForwardedRequest> {
        loop {
            tokio::select! { biased;
                raw = self.responses.next() => {
                    let pb::ForwardedResponse { id, response } = raw?.ok()?;
                    let response = required(response, "response").and_then(NodeResponse::try_from);
                    let response = response.unwrap_or_else(|bad| NodeResponse::Failed(bad.to_string()));
                    // The caller may have timed out.
                    drop(self.pending.remove(&id)?.send(response));
                }
                forward = self.requests.recv(), if self.pending.len() < MAX_FORWARDED => {
                    let (request, reply) = forward?;
                    self.last_id += 1;
                    self.pending.insert(self.last_id, reply);
                    return Some(pb::ForwardedRequest { id: self.last_id, request: request.to_wire() });
                }
            }
        }
    }
}
