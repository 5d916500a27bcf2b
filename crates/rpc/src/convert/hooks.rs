//! Conversions for webhooks and devices in the admin API.

use fanfare_core::delivery::call::BlockedTopic;
use fanfare_core::hook::Stamp;
use fanfare_core::hook::retention::HookRetention;

use super::wire::{Millis, Unindexed, wire, wire_names};
use crate::hooks::{
    DevicePage, DeviceQuery, DeviceRow, HookList, HookRow, HookSecret, HookState, HookUpdate,
    NewHook,
};
use crate::pb::v1 as pb;

wire! {
    NewHook = pb::CreateHookRequest { name, url, topics in Unindexed, presence in Unindexed, batch, parallel }
    HookUpdate = pb::UpdateHookRequest { name, url, batch, parallel, paused }
    HookSecret = pb::HookSecret { name, secret, retention }
    HookRetention as { pattern, presence, ephemeral, age: age_ms, count, bytes } = pb::HookRetention {
        pattern, presence, ephemeral, age_ms in Millis, count, bytes
    }
    HookList = pb::ListHooksResponse { hooks, missing_shards }
    HookRow = pb::Hook { name, url, topics, presence, batch, parallel, state, lag, oldest_ms, missed, last_error, blocked, blocked_topics, made, changed }
    Stamp = pb::HookStamp { wall_ms, by }
    BlockedTopic = pb::BlockedTopic { topic, position, failing_ms, error }
    DeviceRow = pb::PushDevice { id, kind, topics, last_error, subject, registered_ms }
    DeviceQuery = pb::DeviceQuery { subject, device, topics in Unindexed, before_ms, page_token }
    DevicePage = pb::DevicePage { devices, next_page_token }
    Vec<DeviceRow> as devices = pb::ListDevicesResponse { devices }
}

wire_names! {
    HookState = pb::HookState { Ok, Paused, Failing }
}
