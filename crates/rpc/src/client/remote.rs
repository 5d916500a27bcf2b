//! One start of another node: its connections, and calls with this node's header.

use std::time::Duration;

use fanfare_core::id::{Generation, NodeId};

use crate::identity::{Local, put_header};
use crate::pb::peer::bulk_client::BulkClient;
use crate::pb::peer::peer_client::PeerClient;
use crate::pb::peer::raft_client::RaftClient;

use super::channel::{Dialer, Lanes, MAX_MESSAGE};
use super::failure::{Failure, answer};
use super::lane::Connection;
use super::starts::Starts;

/// One start of one node at one address.
#[derive(Clone)]
pub(super) struct Remote {
    pub(super) node: NodeId,
    pub(super) generation: Generation,
    pub(super) lanes: Lanes,
    pub(super) local: Local,
    pub(super) dialer: Dialer,
    pub(super) starts: Starts,
}

impl Remote {
    pub(super) fn node(&self) -> NodeId {
        self.node
    }

    /// A call with this node's header.
    pub(super) fn request<T>(&self, body: T) -> Result<tonic::Request<T>, Failure> {
        let header = self
            .local
            .header(self.node, self.generation)
            .ok_or(Failure::NoIdentity)?;
        let mut request = tonic::Request::new(body);
        put_header(request.metadata_mut(), header);
        Ok(request)
    }

    /// The same, with a deadline that the other node is told.
    pub(super) fn question<T>(
        &self,
        body: T,
        within: Duration,
    ) -> Result<tonic::Request<T>, Failure> {
        let mut request = self.request(body)?;
        request.set_timeout(within);
        Ok(request)
    }

    /// The other node's answer, within `within`. If it refuses because it has started again, that
    /// is remembered.
    pub(super) async fn answer<T>(
        &self,
        within: Duration,
        call: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    ) -> Result<T, Failure> {
        let answered = answer(within, call).await;
        if let Err(Failure::Misdirected(refused)) = &answered {
            self.starts.told(self.node, refused, &self.local);
        }
        answered
    }

    /// Opens a link: what a node that serves it answers at once.
    pub(super) async fn open<T>(
        &self,
        call: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    ) -> Result<T, Failure> {
        self.answer(self.dialer.settings.question, call).await
    }

    pub(super) fn links(&self) -> PeerClient<Connection> {
        PeerClient::new(self.lanes.links.connection()).max_decoding_message_size(MAX_MESSAGE)
    }

    pub(super) fn bulk(&self) -> BulkClient<Connection> {
        BulkClient::new(self.lanes.bulk.connection()).max_decoding_message_size(MAX_MESSAGE)
    }

    /// Calls of raft. `bulk`: over the connection of large transfers.
    pub(super) fn raft(&self, bulk: bool) -> RaftClient<Connection> {
        let lane = match bulk {
            true => &self.lanes.bulk,
            false => &self.lanes.raft,
        };
        RaftClient::new(lane.connection()).max_decoding_message_size(MAX_MESSAGE)
    }
}
