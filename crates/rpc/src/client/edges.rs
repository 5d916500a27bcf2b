//! The calls of an edge node to a storage node. They share the connection of its other links.

use std::future::ready;

use fanfare_core::edge_nodes::{EdgeNode, EdgeReport, LinkError, ViewUpdate};
use fanfare_core::id::NodeId;
use futures_util::future::{BoxFuture, FutureExt as _};
use futures_util::stream::{self, BoxStream, StreamExt as _};
use prost::Message as _;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::callback::Callback;
use crate::convert::Malformed;
use crate::convert::edges::relayed_status;
use crate::edges::StorageReport;
use crate::pb::peer as pb;
use crate::pb::peer::edges_client::EdgesClient;
use crate::pb::v1::ClusterView;
use crate::public::ClusterStatus;

use super::channel::MAX_MESSAGE;
use super::failure::Failure;
use super::lane::Connection;
use super::pool::PeerClients;
use super::remote::Remote;

type Call<'a, T> = BoxFuture<'a, Result<T, LinkError>>;

impl From<Failure> for LinkError {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::NotSent(why) | Failure::Refused(why) => Self::Unreachable(why),
            Failure::NoIdentity
            | Failure::Misdirected(_)
            | Failure::NoAnswer(_)
            | Failure::Timeout => Self::Unreachable(failure.to_string()),
        }
    }
}

impl From<Malformed> for LinkError {
    fn from(bad: Malformed) -> Self {
        Failure::from(bad).into()
    }
}

impl PeerClients {
    fn storage(&self, node: NodeId) -> Result<(Remote, EdgesClient<Connection>), LinkError> {
        let remote = self.at(node).and_then(|at| self.remote_at(&at));
        let remote =
            remote.ok_or_else(|| LinkError::Unreachable("it has no address".to_owned()))?;
        let client = EdgesClient::new(remote.lanes.links.connection());
        Ok((remote, client.max_decoding_message_size(MAX_MESSAGE)))
    }

    /// Opens the link of this edge node to `storage`. It closes when `reports` is dropped, and the
    /// result ends when it breaks.
    pub fn edge_link(
        &self,
        storage: NodeId,
        (node, first): (EdgeNode, EdgeReport),
        reports: mpsc::Receiver<EdgeReport>,
    ) -> Call<'_, BoxStream<'static, StorageReport>> {
        let own = node.id;
        let later = ReceiverStream::new(reports).map(|report| (None, report));
        let reports = stream::iter([(Some(node), first)]).chain(later);
        let reports = reports.map(pb::EdgeReport::from);
        async move {
            let (remote, mut client) = self.storage(storage)?;
            let (mut request, mut is_unsupported) = (remote.request(reports)?, false);
            Callback::put(request.metadata_mut(), &self.view().borrow(), own, storage);
            let call = client.link(request).inspect(|response| {
                let code = response.as_ref().err().map(tonic::Status::code);
                is_unsupported = code == Some(tonic::Code::Unimplemented);
            });
            match remote.open(call).await {
                Ok(incoming) => {
                    let decode = |(): &mut (), raw: Result<pb::StorageReport, _>| {
                        ready(raw.ok().and_then(|raw| raw.try_into().ok()))
                    };
                    Ok(incoming.scan((), decode).boxed())
                }
                Err(_) if is_unsupported => Err(LinkError::Unsupported),
                Err(failure) => Err(failure.into()),
            }
        }
        .boxed()
    }

    /// Asks `storage` for what brings version `known` of the view up to date. Returns `None` if the
    /// response cannot be decoded.
    pub fn view_update(&self, storage: NodeId, known: u64) -> Call<'_, Option<ViewUpdate>> {
        async move {
            let (remote, mut client) = self.storage(storage)?;
            let call = client.update_view(remote.request(pb::UpdateViewRequest { known })?);
            let within = remote.dialer.settings.long_timeout;
            Ok(remote.await_response(within, call).await?.try_into().ok())
        }
        .boxed()
    }

    /// Returns the status of the cluster as `storage` sees it, for the edge node `own` to pass on.
    pub fn cluster_status(&self, storage: NodeId, own: NodeId) -> Call<'_, ClusterStatus> {
        async move {
            let (remote, mut client) = self.storage(storage)?;
            let call = client.get_status(remote.request(pb::GetStatusRequest {})?);
            let pb::GetStatusResponse { cluster_view } = remote.open(call).await?;
            let raw = ClusterView::decode(cluster_view);
            let raw = raw.map_err(|bad| Malformed::new("cluster_view", bad.to_string()))?;
            let view = remote.local.view.borrow().clone();
            Ok(relayed_status(raw.try_into()?, view, own))
        }
        .boxed()
    }
}
