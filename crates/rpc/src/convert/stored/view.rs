//! Conversions for the view. Its commands are in `view_command`.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use fanfare_core::id::{ClusterId, NodeId, ShardId};
use fanfare_core::quota::{Quota, QuotaTable};
use fanfare_core::restore::Source;
use fanfare_core::view::{
    Addresses, Hold, Node, NodeState, Recreated, Repaired, Replica, ShardRow, StoreState, View,
};

use crate::convert::Malformed;
use crate::convert::wire::{Required, Wire, wire, wire_inner, wire_names};
use crate::pb::stored as pb;

wire! {
    View = pb::View {
        version, nodes, cluster, level, departing, missed, given_up, meta, shards, rules in Required, credentials, payload_limit,
        next_node, next_replica, hooks, quotas, lineage, predecessor, last_snapshot_ms, verified_snapshot_ms, repositories,
        hold, held_at, copy_of
    }
    (NodeId, Option<NodeId>) as (node, successor) = pb::Departing { node, successor }
    (ShardId, Vec<Replica>) as (shard, replicas) = pb::GivenUp { shard, replicas }
    Addresses = pb::Addresses { peer, edge, grpc, ops }
    Node = pb::Node {
        id, name, generation, level, disk, store, state, addresses, zone, history_budget, history_disk
    }
    Hold = pb::Hold { snapshot_ms, missing, unloaded, is_scratch }
    (ShardId, u64) as (shard, seconds) = pb::MissingShard { shard, seconds }
    Replica = pb::Replica { id, node }
    Repaired = pb::Repaired { from, to, recreated }
    Recreated = pb::Recreated { seconds, is_loaded }
    (ShardId, NodeId) as (shard, node) = pb::ShardHome { shard, node }
    ShardRow = pb::ShardRow { id, replicas, leaving, preferred, begun, repaired }
    Source = pb::RestoreSource { view, snapshot_ms, shard_bytes, only }
}

wire_names! {
    StoreState = pb::StoreState { ReadWrite, DataLoss, Gone }
    NodeState = pb::NodeState { Active, Draining, Gone }
}

wire_inner! { default: Addresses = pb::Addresses }

impl Wire<Bytes> for Option<ClusterId> {
    fn to_wire(&self) -> Bytes {
        self.map_or_else(Bytes::new, |id| id.to_wire())
    }

    fn from_wire(raw: Bytes) -> Result<Self, Malformed> {
        (!raw.is_empty())
            .then(|| ClusterId::from_wire(raw))
            .transpose()
    }
}

impl Wire<Vec<pb::Node>> for BTreeMap<NodeId, Node> {
    fn to_wire(&self) -> Vec<pb::Node> {
        self.values().map(Wire::to_wire).collect()
    }

    fn from_wire(raw: Vec<pb::Node>) -> Result<Self, Malformed> {
        let nodes = Vec::<Node>::from_wire(raw)?;
        Ok(nodes.into_iter().map(|node| (node.id, node)).collect())
    }
}

impl Wire<Vec<pb::Quota>> for Arc<QuotaTable> {
    fn to_wire(&self) -> Vec<pb::Quota> {
        self.rows().into_iter().map(pb::Quota::from).collect()
    }

    fn from_wire(raw: Vec<pb::Quota>) -> Result<Self, Malformed> {
        let rows = Vec::<Quota>::from_wire(raw)?;
        Ok(Self::new(rows.into_iter().collect()))
    }
}
