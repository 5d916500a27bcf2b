//! What the actor of a leadership over a shard is told.

use fanfare_consensus::{HandOverError, LogPosition, ProposeError};
use fanfare_core::attach::LinkId;
use fanfare_core::id::ReplicaId;
use fanfare_core::leader::BatchId;
use fanfare_core::link::AttachId;
use fanfare_core::name::TopicName;
use fanfare_core::shard::Outcome;
use fanfare_core::trace::Trace;
use fanfare_host::Panicked;
use ractor::{ActorId, ActorRef};

use crate::pending::Pending;
use crate::publish::Work;

pub(crate) type ShardRef = ActorRef<Msg>;

pub(crate) type BatchResult = Result<(LogPosition, Outcome), ProposeError>;

pub(crate) enum Msg {
    Ask(Pending),
    /// A draft that its topic's actor could not take.
    Returned(Box<Work>),
    /// The result of a batch.
    Settled(BatchId, BatchResult),
    Detach(LinkId, Vec<(TopicName, AttachId)>),
    /// Apply has news of watched topics.
    News,
    /// A quarter of a second has passed.
    Tick,
    /// A proposal of the shard's own has ended.
    MaintenanceDone(Result<Outcome, ProposeError>),
    /// A topic's actor has nothing to do.
    TopicIdle(Idle),
    /// Hand the leadership over, once nothing is pending.
    Transfer(ReplicaId),
    /// The successor was asked to take over, or nothing was sent.
    HandedOver(Result<(), HandOverError>),
    /// A task of the leadership's own has panicked.
    Failed(Panicked),
    /// The leadership is over: answer all, end all, stop.
    StepDown,
}

/// A topic's actor has nothing to do.
pub(crate) struct Idle {
    pub(crate) topic: TopicName,
    /// It may say so twice, and by the second time the topic may have another actor, with the same counts.
    pub(crate) actor: ActorId,
    /// Messages it had by then, and drafts that came without it.
    pub(crate) received: u64,
    pub(crate) placed: u64,
    /// Where its ephemeral stream goes on.
    pub(crate) resume_at: Option<Trace>,
}
