//! The cursors of webhooks and push notifications, and the snapshot records of the state in `outbound`.

use crate::fence::Fence;
use crate::hook::{HookId, HookTable};
use crate::name::TopicName;
use crate::position::Position;
use crate::presence::MemberId;
use crate::push::device::{Device, DeviceId};

/// The range of one topic's messages that a webhook has yet to receive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HookCursor {
    /// The hook has received all messages, or their gaps, up to and including this position.
    pub after: Position,
    /// A copy of the topic's head, so that using the cursor does not require loading the topic's row.
    pub head: Position,
    /// A lower bound on the wall-clock time at which the first undelivered message was published.
    pub oldest_wall_ms: u64,
}

impl HookCursor {
    /// Returns the number of undelivered messages. Epochs are ignored, because offsets continue
    /// across a repair.
    pub fn lag(&self) -> u64 {
        self.head.offset.0.saturating_sub(self.after.offset.0)
    }
}

/// The range of a topic's messages that has yet to be pushed to its devices. Devices that have
/// fallen further behind have their own cursors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PushCursor {
    /// The devices have everything up to and including this position.
    pub after: Position,
    pub head: Position,
    /// The progress of pushing the first undelivered message: the devices with IDs up to and including
    /// this ID have been sent that message.
    pub served: Option<DeviceId>,
}

/// Counts the undelivered messages for which a hook has no cursor, by cause, since the hook was created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Losses {
    /// The messages whose topic was deleted or forgotten.
    pub ended: u64,
    /// The messages that were lost because the hook had too many cursors, or because the shard had
    /// no room for a topic of presence events.
    pub over_limit: u64,
    /// The shard's epoch counter at its last repair, which has lost an unknown number of messages, or 0.
    /// Two restores of one snapshot have different counters, so a receiver can tell their gaps apart.
    /// Requires feature level 13.
    pub repaired: u64,
}

impl Losses {
    /// Returns the number of messages that are known to be lost, whatever the cause.
    pub fn total(self) -> u64 {
        self.ended.saturating_add(self.over_limit)
    }

    /// Returns true if a hook that knows of the losses `reported` must be sent a gap.
    pub fn exceeds(self, reported: Self) -> bool {
        self.total() > reported.total() || self.repaired > reported.repaired
    }
}

/// One snapshot record of the state of webhooks, push devices, presence events, the outbox or
/// topics' deadlines. [`Block::Outbound`](crate::shard::Block::Outbound) holds these records.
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
        /// The running time of the device's last registration.
        renewed_ms: u64,
        /// For each of the device's topics, the position up to which messages predate the registration.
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
    /// The key of an outbox row that was published, and its message's position. Keys are written
    /// oldest first.
    OutboxKey {
        key: [u8; 16],
        position: Position,
    },
    /// A device address that its push provider has reported as invalid. A snapshot lists these addresses
    /// oldest first, so that a restored replica knows which one to drop when it has too many.
    GoneAddress(DeviceId),
    /// A topic that is ended as abandoned at the running time `deadline_ms`, unless it gets a
    /// message first.
    OpenTopic {
        topic: TopicName,
        deadline_ms: u64,
    },
    /// Devices last renewed at or before the running time `through_ms` get no notifications. They
    /// were restored from a copy that may lack logouts after the wall-clock time `copied_ms`.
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
