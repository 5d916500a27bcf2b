//! Conversions for the call with which a node has a shard's leader delete the topics of a tenant.

use fanfare_core::erasure::{EraseRequest, EraseStep, Occupancy};
use fanfare_core::id::ShardId;
use fanfare_core::link::ReadError;

use super::wire::{Required, wire, wire_oneof};
use crate::pb::peer::{self as pb, erase_response};

wire! {
    (ShardId, EraseRequest) as (shard, EraseRequest { tenant, events, after })
        = pb::EraseRequest { shard, tenant, events, after }
    Occupancy = pb::Occupancy { is_occupied, has_departures, has_backlog }
    EraseStep = pb::EraseStep { deleted, next, rooms in Required }
    Result<EraseStep, ReadError> as result = pb::EraseResponse { result in Required }
}

wire_oneof! {
    Result<EraseStep, ReadError> = erase_response::Result { values { Ok = Step, Err = None } }
}
