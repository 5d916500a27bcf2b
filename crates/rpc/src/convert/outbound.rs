//! Conversions for the calls about hooks and devices between nodes.

use fanfare_core::id::ShardId;
use fanfare_core::link::ReadError;
use fanfare_core::outbound::call::{
    BlockedTopic, Call, DeviceStatus, HookLoss, HookStatus, OutboundStatus, ProviderFailure, Reply,
};
use fanfare_core::push::device::Provider;

use super::wire::{Required, wire, wire_names, wire_oneof};
use crate::pb::peer::{self as pb, delivery_call, delivery_reply, delivery_result};

wire! {
    (ShardId, Call) as (shard, call) = pb::DeliveryCall { shard, call in Required }
    Result<Reply, ReadError> as result = pb::DeliveryResult { result in Required }
    Reply = pb::DeliveryReply { devices, status, superseded_by, previous_owner, is_gone, through, is_narrowed }
    DeviceStatus = delivery_reply::Device { id, provider, topics, last_error, subject, registered_ms }
    OutboundStatus = delivery_reply::Status { hooks_version, hooks, providers, devices, silent, copied_ms }
    HookStatus = delivery_reply::Hook { id, lag, missed, oldest_ms, failing_ms, last_error, blocked, blocked_topics, loss }
    BlockedTopic = delivery_reply::BlockedTopic { topic, position, failing_ms, error }
    HookLoss = delivery_reply::HookLoss { missed, topic }
    ProviderFailure = delivery_reply::ProviderFailure { provider, failing_ms, last_error }
}

wire_oneof! {
    Call = delivery_call::Call {
        fields {
            register: Register { device, issued_ms, granted, stamp }
            remove: Remove { device, stamp, is_gone }
            revoke: Revoke { subject, patterns, revoked_ms }
            seen: Seen { subject, topic, position }
            find: Find { filter, after }
            prune: Prune { filter, after, through }
        }
        values { Devices = Devices }
        flags { Status, Release }
    }
    Result<Reply, ReadError> = delivery_result::Result { values { Ok = Reply, Err = None } }
}

wire_names! { Provider = delivery_reply::Provider { Web, Fcm, Apns } }
