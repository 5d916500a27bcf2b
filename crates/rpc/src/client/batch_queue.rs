//! The queue of Raft calls for their stream.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::batch::Outbox;
use crate::pb::peer as pb;
use crate::raft::RaftError;

/// The response to a call. `None` means that the other node does not support the stream.
pub(super) type BatchedResult = Option<Result<Bytes, RaftError>>;

/// A pending call and its reply channel.
pub(super) struct QueuedCall {
    pub(super) call: pb::RaftCall,
    pub(super) answer: oneshot::Sender<BatchedResult>,
}

/// The calls to one generation of a node. Clones share the same queue.
#[derive(Clone, Default)]
pub(crate) struct BatchQueue(pub(super) Arc<Inner>);

#[derive(Default)]
pub(super) struct Inner {
    /// The latest stream. Its outbox closes when it ends.
    pub(super) stream: Mutex<Option<OpenStream>>,
    /// Set if this generation of the node does not support the stream.
    pub(super) unsupported: AtomicBool,
}

pub(super) struct OpenStream {
    pub(super) calls: Arc<Outbox<QueuedCall>>,
    /// Dropping this ends the stream.
    pub(super) _in_use: oneshot::Sender<()>,
}
