//! The transport that the user of this crate provides. It carries opaque message bodies between
//! replica ids.

use bytes::Bytes;
use fanfare_core::id::ReplicaId;
use futures_util::future::BoxFuture;
use tokio::sync::mpsc;

use crate::{GroupId, Malformed};

/// The channel for the responses of a pipeline or a snapshot transfer.
pub(crate) type Responses = mpsc::Sender<Result<Bytes, TransportError>>;

/// The kinds of Raft request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// Appends and heartbeats.
    Append,
    Vote,
    PreVote,
    /// A leadership transfer.
    Transfer,
    /// A snapshot, which is sent in chunks. As a single call, it is the request for one.
    Snapshot,
    /// A request for data from the files of a state machine. The response may have a few MiB.
    Fetch,
}

/// One Raft request from one replica to another.
#[derive(Clone, Debug)]
pub struct Call {
    pub route: Route,
    pub kind: Kind,
    pub body: Bytes,
}

/// The transport to other replicas.
///
/// An implementation finds the node that hosts `route.to` and delivers the body to its
/// [`RaftServer::serve`](crate::RaftServer::serve). An error means that there was no response, and
/// Raft retries by itself.
pub trait Transport: Send + Sync + 'static {
    /// Sends one request and returns its response.
    fn call(&self, call: Call) -> BoxFuture<'static, Result<Bytes, TransportError>>;

    /// Sends a heartbeat, which is a small append without entries.
    ///
    /// The leaders on a node send their heartbeats at the same time, so a transport may batch those
    /// for the same node, but none may wait for another's response. The caller drops the future on
    /// timeout.
    fn heartbeat(
        &self,
        route: Route,
        body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let kind = Kind::Append;
        self.call(Call { route, kind, body })
    }

    /// Sends a small append. A transport may batch it with those of other groups for the same node,
    /// as it does heartbeats, but must not let it delay a heartbeat. A route has at most one in
    /// flight, and the caller drops the future on timeout.
    fn append(
        &self,
        route: Route,
        body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let kind = Kind::Append;
        self.call(Call { route, kind, body })
    }

    /// Opens a pipeline of appends on `route`, and returns the responses in request order.
    ///
    /// The receiving node passes it to
    /// [`RaftServer::serve_appends`](crate::RaftServer::serve_appends). At most 8 requests of up to
    /// about 4 MiB, or 32 small ones, are in flight. An error or the end of the responses ends the
    /// pipeline, and dropping the response channel must end it on both nodes.
    fn appends(
        &self,
        route: Route,
        bodies: mpsc::Receiver<Bytes>,
    ) -> mpsc::Receiver<Result<Bytes, TransportError>>;

    /// Sends the chunks of a snapshot on `route`. This is like [`appends`](Self::appends), but uses
    /// the connection for bulk transfers, and the last chunk can get several responses.
    ///
    /// The receiving node passes it to
    /// [`RaftServer::serve_snapshot`](crate::RaftServer::serve_snapshot). At most 5 messages of
    /// slightly over 512 KiB are in flight. The default implementation rejects the snapshot.
    fn snapshot(
        &self,
        route: Route,
        bodies: mpsc::Receiver<Bytes>,
    ) -> mpsc::Receiver<Result<Bytes, TransportError>> {
        drop((route, bodies));
        let (responses, refused) = mpsc::channel(1);
        let text = "checkpoints cannot be sent over this connection";
        // The channel is new and empty, so this cannot fail.
        drop(responses.try_send(Err(TransportError::Unreachable(text.to_owned()))));
        refused
    }
}

/// The group, sender and recipient of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Route {
    pub group: GroupId,
    pub from: ReplicaId,
    pub to: ReplicaId,
}

/// The reason why a request got no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransportError {
    #[error("the node of replica {0} is not known")]
    NoAddress(ReplicaId),
    #[error("the replica is not on the called node")]
    NotHere,
    #[error("no connection: {0}")]
    Unreachable(String),
    /// The node's host refused the connection, as it does once the node's process has exited.
    #[error("no connection: {0}")]
    Refused(String),
    #[error("no answer in time")]
    Timeout,
}

impl From<Malformed> for TransportError {
    fn from(error: Malformed) -> Self {
        Self::Unreachable(error.to_string())
    }
}
