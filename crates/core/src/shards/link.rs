//! The messages between edges and shard leaders, independent of the transport.
//!
//! The publish link carries drafts and their verdicts. The delivery link carries attachments and
//! runs.

use std::sync::Arc;
use std::time::Duration;

use crate::end::EndReason;
use crate::gap::{Policy, Since};
use crate::id::{NodeId, ShardId, Term};
use crate::message::{Draft, Message};
use crate::name::TopicName;
use crate::position::Position;
use crate::receipt::{Receipt, Refusal};

/// One draft, sent from an edge to a shard's leader.
///
/// The drafts of each publish stream and shard are grouped into numbered *runs*. The first
/// `Reroute` verdict closes a run, and the leader reroutes all later drafts of that run too. The
/// edge then opens the next run and resends all unanswered drafts in order. This preserves the
/// order of a stream across redirects (C3).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublishRequest {
    /// The sequence number of this request on the link, which its verdict repeats.
    pub seq: u64,
    /// Identifies the publish stream on the link. Drafts of one stream and shard arrive in order.
    pub stream: u64,
    /// The run of this stream and shard that the draft belongs to. It never decreases.
    pub run: u32,
    pub shard: ShardId,
    pub draft: Draft,
    /// The milliseconds that remained until the publisher's deadline when the request was sent.
    pub timeout_ms: u32,
    /// If true, the draft is refused when the previous one of its stream and topic was refused for
    /// a temporary reason (see [`Holds`](crate::holds::Holds)).
    pub in_order: bool,
}

/// The response to a [`PublishRequest`]. Responses for one stream and topic arrive in request
/// order, and others in any order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublishReply {
    pub seq: u64,
    pub verdict: Verdict,
}

/// The result of publishing a draft.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    Placed(Receipt),
    /// A final error. Its `outcome` says whether the draft may have been stored.
    Refused(Refusal),
    /// The draft was not proposed, because another node may lead. This attempt did not store it.
    Reroute(Redirect),
}

/// The current leader, as far as a node that is not the leader knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Redirect {
    pub leader: Option<NodeId>,
    pub term: Term,
}

/// Identifies an attachment, which is one topic on a delivery link. The edge chooses the IDs and
/// never reuses one on a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AttachId(pub u64);

/// A message from an edge on a delivery link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EdgeMessage {
    /// Starts these attachments.
    Attach(Vec<Attach>),
    /// Ends these attachments. The leader sends nothing more for them once it has received this.
    Detach(Vec<AttachId>),
    /// The edge has consumed this many bytes of runs, so the leader may send as many more.
    Credit(u64),
}

/// A request to follow a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attach {
    pub id: AttachId,
    pub shard: ShardId,
    pub topic: TopicName,
    /// The relay's last position, or `None` to start at the head.
    pub after: Option<Position>,
}

/// A message from a leader on a delivery link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaderMessage {
    Attached(Attached),
    /// A run, and the time on the leader's monotonic clock at which it was ready to send (0 if not
    /// reported). The time is only used to measure delivery latency.
    Run(AttachId, Run, Duration),
    /// The attachment has ended. The reason tells the edge how and where to attach again.
    Ended(AttachId, Ended),
    /// Sent every second for each shard with live attachments on this link: their count, and the
    /// wrapping sum of their [`digest_term`]s. After 3 s without a digest, or two mismatches in a
    /// row, the edge attaches all topics of the shard again.
    Digest {
        shard: ShardId,
        count: u64,
        sum: u64,
    },
}

/// The response to an [`Attach`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attached {
    pub id: AttachId,
    pub term: Term,
    pub head: Position,
    pub start: Position,
    pub exists: bool,
    pub policy: Policy,
    pub live: Live,
    /// The log index of the topic's last message deletion, or 0 if there was none (C36).
    pub last_deletion: u64,
    /// Set if the topic has ended, so that `head` is its last position (E1).
    pub end: Option<EndReason>,
}

/// Whether runs follow an [`Attached`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Live {
    /// The run, which may be empty, takes the edge from its `after` to the head. Further runs
    /// follow.
    Yes(Run),
    /// No runs follow, because the edge is too far behind or its position is not in this stream. It
    /// must read pages up to the head, or skip to the head, and attach again.
    No,
}

/// Contiguous messages of one topic. `messages[0]` directly follows `after`, unless `after` is in
/// an older stream and the message is the first of a new one (C27).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Run {
    pub after: Position,
    pub messages: Vec<Arc<Message>>,
}

impl Run {
    /// Maximum number of messages in a run that is delivered to sessions.
    pub const MAX_MESSAGES: usize = 256;
    /// Maximum size of a run in bytes, unless it is a single message.
    pub const MAX_BYTES: u64 = 64 << 10;

    /// Returns the position of the last message, or `after` if the run is empty.
    pub fn end(&self) -> Position {
        self.messages
            .last()
            .map_or(self.after, |message| message.position)
    }

    /// Returns the bytes that the run counts against a budget.
    pub fn cost(&self) -> u64 {
        self.messages
            .iter()
            .map(|message| message.content.cost())
            .sum()
    }
}

/// Why an attachment ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ended {
    /// This node no longer leads the shard.
    NotLeader(Redirect),
    /// The link is out of credit and too much is queued. The edge reads pages and then attaches
    /// again.
    Lagging,
    /// The topic was deleted or its stream ended. The edge attaches again to find out what replaced
    /// it.
    StreamEnded,
    /// The topic does not exist, and `create = explicit`.
    TopicNotFound,
    /// This node has no room for more attachments.
    Overloaded,
}

/// A request for the position at which a subscriber starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResumeRequest {
    pub topic: TopicName,
    pub since: Since,
    /// True for a poll. While the topic does not exist, a poll's counter advances at most once an
    /// hour (C27).
    pub poll: bool,
    /// If set, the response must have a head at or above this position (C23).
    pub min_position: Option<Position>,
}

/// Why a node did not serve a read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadError {
    /// This node is not the leader, so the request must go there.
    Reroute(Redirect),
    /// An error that is passed to the client unchanged.
    Refused(Refusal),
}

/// A request for a page of history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PageRequest {
    pub shard: ShardId,
    pub topic: TopicName,
    pub after: Position,
    /// The maximum number of messages and bytes. The byte limit always allows one message.
    pub limit: u32,
    pub bytes: u64,
    /// If true, only the shard's leader may respond. This is needed for ephemeral topics and for
    /// positions ahead of a replica.
    pub leader: bool,
}

/// The accumulator for a [`LeaderMessage::Digest`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Digest {
    pub(crate) count: u64,
    pub(crate) sum: u64,
}

impl Digest {
    /// Adds a live attachment of the topic with this hash, which has been sent everything up to
    /// `at`.
    pub(crate) fn add(&mut self, topic: u64, at: Position) {
        self.count += 1;
        self.sum = self.sum.wrapping_add(digest_term(topic, at));
    }

    pub(crate) fn remove(&mut self, topic: u64, at: Position) {
        self.count -= 1;
        self.sum = self.sum.wrapping_sub(digest_term(topic, at));
    }
}

/// Returns one attachment's contribution to a [`LeaderMessage::Digest`]: the xxh3-64 of the topic
/// hash, epoch and offset, each as a big-endian u64.
pub fn digest_term(topic_hash: u64, head: Position) -> u64 {
    let mut bytes = [0_u8; 24];
    bytes[..8].copy_from_slice(&topic_hash.to_be_bytes());
    bytes[8..16].copy_from_slice(&head.epoch.0.to_be_bytes());
    bytes[16..].copy_from_slice(&head.offset.0.to_be_bytes());
    xxhash_rust::xxh3::xxh3_64(&bytes)
}
