//! The messages that a shard's leader actor receives.

use fanfare_consensus::{HandOverError, ProposeError};
use fanfare_core::attach::LinkId;
use fanfare_core::id::ReplicaId;
use fanfare_core::link::AttachId;
use fanfare_core::name::TopicName;
use fanfare_core::remnant::Remnant;
use fanfare_core::shard::Outcome;
use fanfare_host::Panicked;
use ractor::{ActorId, ActorRef};

use crate::pending::Pending;
use crate::publish::Work;
use crate::rounds::Turn;

pub(crate) type ShardRef = ActorRef<Msg>;

pub(crate) enum Msg {
    Ask(Pending),
    /// Drafts that have arrived together, in order.
    Drafts(Vec<Work>),
    /// A draft that the topic's actor could not accept.
    Returned(Box<Work>),
    /// The turn that the actor has asked for, in which it proposes its batches.
    Turn(Turn),
    /// A batch may have its result.
    Settled,
    Detach(LinkId, Vec<(TopicName, AttachId)>),
    /// Applied entries have affected watched topics.
    Changes,
    /// The periodic tick, four times a second.
    Tick,
    /// Time has passed for the drafts that wait for room.
    RetryHeld,
    /// A maintenance proposal has finished.
    MaintenanceDone(Result<Outcome, ProposeError>),
    /// A topic's actor is idle.
    TopicIdle(Idle),
    /// Hands the leadership over once nothing is pending.
    Transfer(ReplicaId),
    /// The successor was asked to take over, or the request could not be sent.
    HandedOver(Result<(), HandOverError>),
    /// One of the leadership's tasks has panicked.
    Failed(Panicked),
    /// The leadership has ended. The actor answers all requests, ends all attachments and stops.
    StepDown,
}

/// A report that a topic's actor is idle.
pub(crate) struct Idle {
    pub(crate) topic: TopicName,
    /// The reporting actor. It may report twice, and by the second report the topic may have a new
    /// actor with the same counts.
    pub(crate) actor: ActorId,
    /// The number of messages that the actor had received. `placed` counts the fast-path drafts.
    pub(crate) received: u64,
    pub(crate) placed: u64,
    /// The point at which the ephemeral stream resumes.
    pub(crate) resume_at: Option<Remnant>,
}
