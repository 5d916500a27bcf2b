//! The queue of Raft calls for the task that owns their stream.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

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
#[derive(Clone, Debug, Default)]
pub(crate) struct BatchQueue(pub(super) Arc<Inner>);

#[derive(Debug, Default)]
pub(super) struct Inner {
    /// The channel to the task that owns the stream. It closes when that task ends.
    pub(super) queue: Mutex<Option<mpsc::Sender<QueuedCall>>>,
    /// Set if this generation of the node does not support the stream.
    pub(super) unsupported: AtomicBool,
}
