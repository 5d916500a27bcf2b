//! Passes operators' requests to other nodes, and receives them on an edge node.

use std::time::Duration;

use fanfare_core::edge_nodes::LinkError;
use fanfare_core::id::NodeId;
use futures_util::TryStreamExt as _;
use futures_util::future::{BoxFuture, FutureExt as _};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::channel::MAX_MESSAGE;
use super::failure::Failure;
use super::lane::Connection;
use super::pool::PeerClients;
use super::remote::Remote;
use crate::convert::wire::Wire as _;
use crate::inspect::{InspectResponse, Inspected, MAX_FORWARDED, NodeRequest, NodeResponse};
use crate::pb::peer as pb;
use crate::pb::peer::inspection_client::InspectionClient;

impl PeerClients {
    /// With `is_bulk`, the client uses the connection for large transfers, where it delays no message.
    fn inspection(
        &self,
        node: NodeId,
        is_bulk: bool,
    ) -> Result<(Remote, InspectionClient<Connection>), Failure> {
        let remote = self.at(node).and_then(|at| self.remote_at(&at));
        let remote = remote.ok_or_else(|| Failure::NotSent("it has no address".to_owned()))?;
        let lanes = &remote.lanes;
        let lane = if is_bulk { &lanes.bulk } else { &lanes.links };
        let client = InspectionClient::new(lane.connection());
        Ok((remote, client.max_decoding_message_size(MAX_MESSAGE)))
    }

    /// Sends a request to a storage node, or through it to `edge`.
    pub fn inspect(
        &self,
        storage: NodeId,
        edge: Option<NodeId>,
        request: &NodeRequest,
        within: Duration,
    ) -> BoxFuture<'_, InspectResponse> {
        let is_bulk = matches!(request, NodeRequest::ReadPin(_) | NodeRequest::Load(_));
        let (request, edge) = (request.to_wire(), edge.map(|edge| edge.0));
        let call = async move {
            let (remote, mut client) = self.inspection(storage, is_bulk)?;
            let call = client.inspect(remote.request(pb::InspectRequest { request, edge })?);
            Ok(remote.await_response(within, call).await?.try_into()?)
        };
        let failed = |failure: Failure| NodeResponse::Failed(explain(&failure)).into();
        call.map(move |result: Result<InspectResponse, Failure>| result.unwrap_or_else(failed))
            .boxed()
    }

    /// Responds to the requests that `storage` passes to this edge node, until their stream ends.
    pub fn listen_for_inspections<'a>(
        &'a self,
        storage: NodeId,
        node: &'a dyn Inspected,
    ) -> BoxFuture<'a, Result<(), LinkError>> {
        async move {
            let (remote, mut client) = self.inspection(storage, false)?;
            let (responses, outgoing) = mpsc::channel(1);
            let call = client.listen(remote.request(ReceiverStream::new(outgoing))?);
            let (requests, responses) = (remote.open(call).await?, &responses);
            let respond = move |pb::ForwardedRequest { id, request }| async move {
                let response = match NodeRequest::from_wire(request) {
                    Ok(request) => node.respond(request).await,
                    Err(bad) => NodeResponse::Failed(bad.to_string()),
                };
                let response = Some(response.into());
                let sent = responses.send(pb::ForwardedResponse { id, response }).await;
                sent.map_err(|_| tonic::Status::cancelled("the stream has ended"))
            };
            let served = requests.try_for_each_concurrent(MAX_FORWARDED, respond);
            Ok(served.await.map_err(Failure::from)?)
        }
        .boxed()
    }
}

fn explain(failure: &Failure) -> String {
    match failure {
        Failure::NoAnswer(why) if why.starts_with(tonic::Code::Unimplemented.description()) => {
            "it runs an older release: try again once it is upgraded".to_owned()
        }
        Failure::NotSent(why) | Failure::Refused(why) => format!("it cannot be reached: {why}"),
        Failure::NoAnswer(why) => format!("the request failed: {why}"),
        Failure::Timeout => "it did not respond in time".to_owned(),
        Failure::NoIdentity | Failure::Misdirected(_) => "it is starting".to_owned(),
    }
}
