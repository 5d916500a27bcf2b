//! Serves the calls of edge nodes on the peer listener of a storage node.

use std::future::ready;
use std::sync::Arc;

use fanfare_core::edge_nodes::{EdgeNode, EdgeReport, LINK_TIMEOUT};
use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use prost::Message as _;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tonic::{Request, Response, Status, Streaming};

use crate::convert::required;
use crate::edges::{EdgeHost, SharedCertificate};
use crate::identity::{Check, Local, Reason};
use crate::pb::peer as pb;
use crate::pb::peer::edges_server::{Edges, EdgesServer};
use crate::pb::v1::ClusterView;
use crate::proof::Proof;
use crate::public::ClusterStatus;

use super::call::Rpc;

/// The service for edge nodes.
pub struct EdgeService {
    /// This node's identity and view, against which every call is checked.
    pub local: Local,
    pub host: Arc<dyn EdgeHost>,
    /// Returns the status for operators, or `None` while this node is starting.
    pub status: Box<dyn Fn() -> Option<ClusterStatus> + Send + Sync>,
    /// Closes the links, which never end by themselves.
    pub close: CancellationToken,
}

impl EdgeService {
    /// Adds the service to the routes of the peer listener.
    #[must_use]
    pub fn add_to(self, routes: Routes) -> Routes {
        routes.add_service(EdgesServer::new(self))
    }

    fn verify<T>(&self, call: &Request<T>) -> Result<fanfare_core::id::NodeId, Status> {
        let sender = self.local.check(call.metadata(), Check::Exact);
        sender.map_err(|refused| *refused)
    }
}

#[tonic::async_trait]
impl Edges for EdgeService {
    type LinkStream = BoxStream<'static, Result<pb::StorageReport, Status>>;

    async fn link(&self, call: Request<Streaming<pb::EdgeReport>>) -> Rpc<Self::LinkStream> {
        let sender = self.verify(&call)?;
        let is_shared = call.extensions().get::<SharedCertificate>().is_some();
        let proof = call.extensions().get::<Proof>().cloned();
        let mut reports = call.into_inner();
        let first = tokio::time::timeout(LINK_TIMEOUT, reports.message()).await;
        let first =
            first.map_err(|_| Status::deadline_exceeded("the first report is missing"))??;
        let (node, first): (Option<EdgeNode>, EdgeReport) =
            required(first, "report")?.try_into()?;
        let node = required(node, "node")?;
        if node.id != sender || !is_shared && proof.is_some_and(|proof| !(proof.0)(&node.name)) {
            return Err(*self.local.refuse(Reason::SenderUnknown));
        }
        let reports = reports.scan((), |(), raw| {
            let decoded = raw.ok().and_then(|raw| raw.try_into().ok());
            ready(decoded.map(|(_, report): (Option<EdgeNode>, EdgeReport)| report))
        });
        let responses = self.host.link(node, first, reports.boxed());
        let responses = responses.take_until(self.close.clone().cancelled_owned());
        Ok(Response::new(responses.map(|r| Ok(r.into())).boxed()))
    }

    async fn update_view(&self, call: Request<pb::UpdateViewRequest>) -> Rpc<pb::ViewUpdate> {
        self.verify(&call)?;
        let pb::UpdateViewRequest { known } = call.into_inner();
        Ok(Response::new(self.host.view_update(known).into()))
    }

    async fn get_status(&self, call: Request<pb::GetStatusRequest>) -> Rpc<pb::GetStatusResponse> {
        self.verify(&call)?;
        let status = (self.status)().ok_or_else(|| Status::unavailable("the node is starting"))?;
        let cluster_view = ClusterView::from(status).encode_to_vec().into();
        Ok(Response::new(pb::GetStatusResponse { cluster_view }))
    }
}
