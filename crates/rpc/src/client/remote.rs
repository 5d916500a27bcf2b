//! The connections to one generation of another node, and requests that carry this node's identity.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::id::{Generation, NodeId};

use crate::identity::{Local, put_header};
use crate::pb::peer::bulk_client::BulkClient;
use crate::pb::peer::peer_client::PeerClient;
use crate::pb::peer::raft_client::RaftClient;

use super::channel::{Dialer, Lanes, MAX_MESSAGE};
use super::failure::{Failure, await_response};
use super::generations::Generations;
use super::lane::Connection;

/// The connection that a Raft call uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RaftLane {
    Control,
    Replication,
    Bulk,
}

/// One generation of a node at one address. Each append clones it, so its parts share one allocation.
#[derive(Clone)]
pub(super) struct Remote(Arc<Connections>);

pub(super) struct Connections {
    pub(super) node: NodeId,
    pub(super) generation: Generation,
    pub(super) lanes: Lanes,
    pub(super) local: Local,
    pub(super) dialer: Dialer,
    pub(super) generations: Generations,
}

impl Deref for Remote {
    type Target = Connections;

    fn deref(&self) -> &Connections {
        &self.0
    }
}

impl Remote {
    pub(super) fn new(connections: Connections) -> Self {
        Self(Arc::new(connections))
    }

    /// Builds a request with this node's identity header.
    pub(super) fn request<T>(&self, body: T) -> Result<tonic::Request<T>, Failure> {
        let header = self
            .local
            .header(self.node, self.generation)
            .ok_or(Failure::NoIdentity)?;
        let mut request = tonic::Request::new(body);
        put_header(request.metadata_mut(), header);
        Ok(request)
    }

    /// Builds a request with the identity header and a deadline for the other node.
    pub(super) fn request_with_timeout<T>(
        &self,
        body: T,
        within: Duration,
    ) -> Result<tonic::Request<T>, Failure> {
        let mut request = self.request(body)?;
        request.set_timeout(within);
        Ok(request)
    }

    /// Awaits a response for at most `within`. If the node refuses the call because it has
    /// restarted, records its new generation.
    pub(super) async fn await_response<T>(
        &self,
        within: Duration,
        call: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    ) -> Result<T, Failure> {
        let response = await_response(within, call).await;
        if let Err(Failure::Misdirected(refused)) = &response {
            self.generations
                .record_refusal(self.node, refused, &self.local);
        }
        response
    }

    /// Awaits the response headers of a link, which a serving node sends immediately.
    pub(super) async fn open<T>(
        &self,
        call: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    ) -> Result<T, Failure> {
        self.await_response(self.dialer.settings.short_timeout, call)
            .await
    }

    pub(super) fn links(&self) -> PeerClient<Connection> {
        PeerClient::new(self.lanes.links.connection()).max_decoding_message_size(MAX_MESSAGE)
    }

    pub(super) fn bulk(&self) -> BulkClient<Connection> {
        BulkClient::new(self.lanes.bulk.connection()).max_decoding_message_size(MAX_MESSAGE)
    }

    /// Returns the lane for heartbeats and votes. After the connection for appends has failed, they
    /// use that one, so that a node that cannot replicate neither stays leader nor is elected.
    pub(super) fn control_lane(&self) -> RaftLane {
        let settings = &self.dialer.settings;
        // Pings close a connection that is stuck again in half of this time.
        let period = (settings.keep_alive + settings.keep_alive_timeout) * 2;
        match self.lanes.replication_redials.any_within(period) {
            true => RaftLane::Replication,
            false => RaftLane::Control,
        }
    }

    pub(super) fn raft(&self, lane: RaftLane) -> RaftClient<Connection> {
        let lane = match lane {
            RaftLane::Control => &self.lanes.control,
            RaftLane::Replication => &self.lanes.replication,
            RaftLane::Bulk => &self.lanes.bulk,
        };
        RaftClient::new(lane.connection()).max_decoding_message_size(MAX_MESSAGE)
    }
}
