//! Stored cursors, and the rows in which a snapshot has them and the related state.

use crate::fence::Fence;
use crate::hook::{HookId, HookTable};
use crate::name::TopicName;
use crate::position::Position;
use crate::presence::MemberId;
use crate::push::device::{Device, DeviceId};

/// The backlog of one hook in one topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HookCursor {
    /// The hook has everything up to and including this position.
    pub after: Position,
    /// A copy of the topic's head, whose row may be on disk.
    pub head: Position,
    /// The wall-clock time of the first message of the backlog, or of an earlier one.
    pub oldest_wall_ms: u64,
}

impl HookCursor {
    /// Returns the number of messages in the backlog. Offsets continue across a repair.
    pub fn lag(&self) -> u64 {
        self.head.offset.0.saturating_sub(self.after.offset.0)
    }
}

/// The backlog of a topic's devices, except for those that have their own cursors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PushCursor {
    /// The devices have everything up to and including this position.
    pub after: Position,
    pub head: Position,
    /// The devices up to and including this one also have the next message.
    pub served: Option<DeviceId>,
}

/// The numbers of messages that a hook has lost without a cursor, since it was created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Losses {
    /// The messages whose topic was deleted or forgotten.
    pub ended: u64,
    /// The hook had too many cursors, or the shard had no room for a topic of presence events.
    pub over_limit: u64,
}

impl Losses {
    /// Returns the sum of both kinds.
    pub fn total(self) -> u64 {
        self.ended.saturating_add(self.over_limit)
    }
}

/// A row of [`Block::Outbound`](crate::shard::Block::Outbound).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OutboundRow {
    Hooks(HookTable),
    HookCounts {
        hook: HookId,
        missed: u64,
        lost: Losses,
        reported: Losses,
    },
    HookCursor {
        hook: HookId,
        topic: TopicName,
        cursor: HookCursor,
    },
    Device {
        device: Device,
        /// The running time of its last registration.
        renewed_ms: u64,
        /// For each of its topics, the position up to which messages predate the registration.
        since: Vec<Position>,
    },
    PushCursor {
        topic: TopicName,
        cursor: PushCursor,
    },
    DeviceCursor {
        topic: TopicName,
        device: DeviceId,
        after: Position,
        is_retried: bool,
    },
    /// An occupied room, or one of its announced members.
    Room {
        room: TopicName,
        member: Option<MemberId>,
    },
    Fence(Fence),
    /// The key of a published row of the outbox. The oldest comes first.
    OutboxKey {
        key: [u8; 16],
        position: Position,
    },
    /// An address that its provider no longer knows. The oldest comes first.
    GoneAddress(DeviceId),
    /// A topic that is abandoned from this running time on, unless it gets a message.
    OpenTopic {
        topic: TopicName,
        deadline_ms: u64,
    },
    /// The devices that were last renewed up to a running time are from a copy of a wall-clock time.
    Silence {
        through_ms: u64,
        copied_ms: u64,
    },
}

impl OutboundRow {
    pub(super) fn is_cursor(&self) -> bool {
        matches!(
            self,
            Self::HookCursor { .. } | Self::PushCursor { .. } | Self::DeviceCursor { .. }
        )
    }

    /// Returns the bytes that the row counts towards the size of its block.
    pub(super) fn cost(&self) -> u64 {
        let Self::Device { device, .. } = self else {
            return 256;
        };
        device.cost().max(256)
    }
}
