//! Conversions for hooks, devices, their cursors, presence events, the keys of the outbox, and open
//! topics.

use std::sync::Arc;

use bytes::Bytes;
use fanfare_core::fence::Fence;
use fanfare_core::hook::{
    Hook, HookChange, HookFilter, HookFormat, HookId, HookTable, Hooks, OldSecret, Rotation, Stamp,
};
use fanfare_core::presence::Member;
use fanfare_core::push::device::{
    Device, DeviceChange, DeviceFilter, DeviceId, PushAddress, WebAddress,
};
use fanfare_core::shard::{
    Advance, Announcement, HookCursor, Losses, OutboundRow, PushCursor, RoomChange,
};

use crate::convert::wire::{Required, Wire, wire, wire_inner, wire_oneof};
use crate::convert::{Malformed, required};
use crate::pb::stored::{
    self as pb, advance, device, device_change, hook, offline_row, room_change,
};

wire! {
    Hooks = pb::Hooks { version, rows }
    (HookId, Hook) as (id, hook) = pb::hooks::Row { id, hook in Required }
    Hook = pb::Hook {
        name, url, filter in Required, format in Required, batch, parallel, paused, secret, old_secrets, revision, made, changed
    }
    Stamp = pb::HookStamp { wall_ms, by }
    HookFilter = pb::HookFilter { topics, presence, ends }
    OldSecret = hook::OldSecret { secret, until_ms }
    HookChange = pb::HookChange { url, batch, parallel, paused, rotate, stamp, if_revision }
    Rotation = pb::hook_change::Rotation { secret, wall_ms }
    HookTable = pb::HookTable { version, rows }
    (HookId, HookFilter) as (id, filter) = pb::hook_table::Row { id, filter in Required }

    Device = pb::Device { subject, topics, address in Required, registered_ms }
    DeviceFilter = pb::DeviceFilter { subject, device, topics, before_ms }
    WebAddress = device::Web { endpoint, p256dh, auth, origin }
    DeviceChange as change = pb::DeviceChange { change in Required }
    Vec<DeviceChange> as changes = pb::shard_entry::SetDevices { changes }

    Advance as step = pb::Advance { step in Required }
    Vec<Advance> as steps = pb::shard_entry::Advances { steps }
    Losses = pb::Losses { ended, over_limit, repaired }
    HookCursor = pb::HookCursor { after, head, oldest_wall_ms }
    PushCursor = pb::PushCursor { after, head, served }

    Announcement = pb::Announcement { events, changes, is_refused }
    RoomChange as change = pb::RoomChange { change in Required }
    Member = room_change::Member { id, data }

    Fence = pb::Fence { term, round }
    OutboundRow as row = pb::OfflineRow { row in Required }
    Vec<OutboundRow> as rows = pb::block::Offline { rows }
}

wire_inner! {
    required: HookChange = pb::HookChange, Device = pb::Device, Losses = pb::Losses,
    HookCursor = pb::HookCursor, PushCursor = pb::PushCursor, DeviceFilter = pb::DeviceFilter
}

wire_oneof! {
    HookFormat = hook::Format { fields { pusher: Pusher { app_id } } flags { Standard } }
    PushAddress = device::Address {
        values { Web = Web, FcmToken = FcmToken, FcmInstallation = FcmInstallation, Apns = Apns }
    }
    DeviceChange = device_change::Change {
        fields {
            revoke: Revoke { subject, patterns }
            prune: Prune { filter, after, through }
            silence: Silence { seconds }
        }
        values { Set = Set, Remove = Remove, Gone = Gone }
        flags { Release }
    }
    Advance = advance::Step {
        fields {
            hook: Hook { hook, topic, to, missed, wall_ms }
            reported: Reported { hook, losses }
            push: Push { topic, to, served }
            device: Device { topic, device, to, is_retried }
            rejoin: Rejoin { topic, device }
        }
    }
    RoomChange = room_change::Change { values { Joined = Joined, Left = Left } flags { Occupied, Vacated } }
    OutboundRow = offline_row::Row {
        fields {
            hook_counts: HookCounts { hook, missed, lost, reported }
            hook_cursor: HookCursor { hook, topic, cursor }
            device: Device { device, renewed_ms, since }
            push_cursor: PushCursor { topic, cursor }
            device_cursor: DeviceCursor { topic, device, after, is_retried }
            room: Room { room, member }
            outbox_key: OutboxKey { key, position }
            open_topic: OpenTopic { topic, deadline_ms }
            silence: Silence { through_ms, copied_ms }
        }
        values { Hooks = Hooks, Fence = Fence, GoneAddress = GoneAddress }
    }
}

impl<const N: usize> Wire<Bytes> for [u8; N] {
    fn to_wire(&self) -> Bytes {
        Bytes::copy_from_slice(self)
    }

    fn from_wire(raw: Bytes) -> Result<Self, Malformed> {
        Self::try_from(&raw[..]).map_err(|_| Malformed::new("", format!("must have {N} bytes")))
    }
}

impl Wire<Bytes> for DeviceId {
    fn to_wire(&self) -> Bytes {
        self.0.to_wire()
    }

    fn from_wire(raw: Bytes) -> Result<Self, Malformed> {
        Wire::from_wire(raw).map(Self)
    }
}

impl Wire<Option<pb::Hook>> for Box<Hook> {
    fn to_wire(&self) -> Option<pb::Hook> {
        Some((&**self).into())
    }

    fn from_wire(raw: Option<pb::Hook>) -> Result<Self, Malformed> {
        required(raw, "")?.try_into().map(Self::new)
    }
}

impl Wire<Option<pb::Hooks>> for Arc<Hooks> {
    /// A view that never had a hook keeps the encoding of earlier levels.
    fn to_wire(&self) -> Option<pb::Hooks> {
        (**self != *Hooks::NONE).then(|| (&**self).into())
    }

    fn from_wire(raw: Option<pb::Hooks>) -> Result<Self, Malformed> {
        raw.unwrap_or_default().try_into().map(Self::new)
    }
}
