//! Conversions for the call with which a node asks a shard's leader what tenants use.

use fanfare_core::id::ShardId;
use fanfare_core::link::ReadError;
use fanfare_core::name::TopicName;
use fanfare_core::usage::{Usage, UsageRequest, UsageStep};

use super::wire::{Required, wire, wire_oneof};
use crate::pb::peer::{self as pb, usage_response};

wire! {
    (ShardId, UsageRequest) as (shard, UsageRequest { pattern, after, max_tenants, exact })
        = pb::UsageRequest { shard, pattern, after, max_tenants, exact }
    (TopicName, Usage) as (tenant, Usage { bytes, topics, published })
        = pb::TenantUsage { tenant, bytes, topics, published }
    UsageStep = pb::UsageStep { tenants, next }
    Result<UsageStep, ReadError> as result = pb::UsageResponse { result in Required }
}

wire_oneof! {
    Result<UsageStep, ReadError> = usage_response::Result { values { Ok = Step, Err = None } }
}
