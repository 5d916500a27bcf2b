//! Stored cursors, the rows in which a snapshot has them and the related state, and their hashes.

use crate::device::{Device, DeviceId};
use crate::fence::Fence;
use crate::hook::{HookId, HookTable};
use crate::name::TopicName;
use crate::position::Position;
use crate::presence::MemberId;
use crate::shard::Digest;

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
    /// Their topic was deleted or forgotten.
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

/// A row of [`Block::Offline`](crate::shard::Block::Offline).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OfflineRow {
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
}

impl OfflineRow {
    pub(super) fn is_cursor(&self) -> bool {
        matches!(
            self,
            Self::HookCursor { .. } | Self::PushCursor { .. } | Self::DeviceCursor { .. }
        )
    }

    /// Returns the bytes that the row counts towards the size of its block.
    pub(in crate::shard) fn cost(&self) -> u64 {
        let Self::Device { device, .. } = self else {
            return 256;
        };
        device.cost().max(256)
    }
}

impl Digest {
    pub(in crate::shard) fn offline_row(&mut self, row: &OfflineRow) {
        match row {
            OfflineRow::Hooks(table) => {
                self.number(1);
                self.hooks(table);
            }
            OfflineRow::HookCounts {
                hook,
                missed,
                lost,
                reported,
            } => {
                self.numbers([2, hook.0, *missed, lost.ended, lost.over_limit]);
                self.numbers([reported.ended, reported.over_limit]);
            }
            OfflineRow::HookCursor {
                hook,
                topic,
                cursor,
            } => {
                self.cursor(3, topic, cursor.after);
                self.position(cursor.head);
                self.numbers([hook.0, cursor.oldest_wall_ms]);
            }
            OfflineRow::Device {
                device,
                renewed_ms,
                since,
            } => {
                let (kind, parts) = device.address.parts();
                self.numbers([4, *renewed_ms, kind.into(), device.topics.len() as u64]);
                self.text(&device.subject);
                parts.iter().for_each(|part| self.bytes(part));
                (device.topics.iter()).for_each(|topic| self.text(topic.as_str()));
                since.iter().for_each(|since| self.position(*since));
                // A device of feature level 10 has no time, and keeps its hash.
                if device.registered_ms > 0 {
                    self.number(device.registered_ms);
                }
            }
            OfflineRow::PushCursor { topic, cursor } => {
                self.cursor(5, topic, cursor.after);
                self.position(cursor.head);
                self.bytes(cursor.served.as_ref().map_or(&[], |id| &id.0[..]));
            }
            OfflineRow::DeviceCursor {
                topic,
                device,
                after,
                is_retried,
            } => {
                self.cursor(6, topic, *after);
                self.number((*is_retried).into());
                self.bytes(&device.0);
            }
            OfflineRow::Room { room, member } => {
                self.number(7);
                self.text(room.as_str());
                self.text(member.as_ref().map_or("", MemberId::as_str));
            }
            OfflineRow::Fence(fence) => self.numbers([8, fence.term.0, fence.round]),
            OfflineRow::OutboxKey { key, position } => {
                self.number(9);
                self.bytes(key);
                self.position(*position);
            }
            OfflineRow::GoneAddress(device) => {
                self.number(10);
                self.bytes(&device.0);
            }
        }
    }

    pub(super) fn hooks(&mut self, table: &HookTable) {
        self.numbers([table.version, table.rows.len() as u64]);
        for (id, filter) in &table.rows {
            let (topics, presence) = (&filter.topics, &filter.presence);
            self.numbers([id.0, topics.len() as u64, presence.len() as u64]);
            (topics.iter().chain(presence)).for_each(|pattern| self.text(pattern.as_str()));
        }
    }

    fn cursor(&mut self, kind: u64, topic: &TopicName, after: Position) {
        self.number(kind);
        self.text(topic.as_str());
        self.position(after);
    }

    fn numbers<const N: usize>(&mut self, numbers: [u64; N]) {
        numbers.into_iter().for_each(|number| self.number(number));
    }
}
