//! Gauges for the size of the cluster and for how much of the history budget is in use.

use bytesize::ByteSize;
use fanfare_broker::ShardStatus;
use fanfare_core::id::NodeId;
use fanfare_core::view::{NodeState, View};
use fanfare_core::{budget, level};
use fanfare_host::Gauge;

use super::pools::is_history_full;
use super::{Row, Value, metric_rows};
use crate::remarks::Remarks;

/// Updated periodically, and read at each scrape.
#[derive(Debug, Default)]
pub(crate) struct CapacityGauges {
    /// Nodes that belong to the cluster.
    nodes: Gauge,
    /// The retained bytes of the shard that is closest to its share of `history.disk` or of
    /// `history.budget`, and that share.
    fullest: Gauge,
    share: Gauge,
    /// How often another process has used this node's name.
    pub(crate) duplicate_names: Gauge,
}

impl CapacityGauges {
    /// Updates the gauges and the remark from the shards that this node leads. `budget` is assumed
    /// for nodes that have not reported theirs.
    pub(crate) fn update(
        &self,
        view: &View,
        node: NodeId,
        held: &[ShardStatus],
        budget: u64,
        remarks: &Remarks,
    ) {
        let members = view.nodes.values();
        let members = members.filter(|node| node.state != NodeState::Gone);
        self.nodes.set(members.count() as u64);
        let led = held.iter().filter(|row| row.leads);
        let usage = |row: &ShardStatus| budget::Usage {
            shard: row.shard,
            memory: match view.level >= level::ON_DISK {
                // The write buffer is flushed when it grows, so it never causes a trim.
                true => row.ephemeral_bytes,
                false => row.bytes + row.ephemeral_bytes,
            },
            disk: row.disk_bytes + row.bytes,
        };
        // A shard that is full of protected bytes has a remark of its own.
        let trimming = led
            .clone()
            .filter(|row| !row.pools.iter().any(is_history_full));
        let trimming = trimming.map(usage);
        remarks.set("above its share", excess_remark(view, node, trimming));
        let (bytes, share) =
            budget::fullest(view, node, led.map(usage), budget).unwrap_or_default();
        self.fullest.set(bytes);
        self.share.set(share);
    }

    pub(super) fn rows(&self) -> Vec<Row> {
        metric_rows!(self, Self {
            nodes: Gauge "nodes", "Storage nodes that belong to the cluster; 0 on an edge node";
            fullest: Gauge "history_shard_bytes",
                "Bytes retained by the shard led here that is closest to its share of disk or of memory";
            share: Gauge "history_share_bytes", "Maximum bytes that this shard may retain: beyond it, its \
                                                 messages are dropped early";
            duplicate_names: Counter "namesakes", "Times that another process used this node's name, and was refused";
        })
    }
}

/// Describes the shard that is furthest above its share of the disk. Its write buffer causes no trim
/// until it is flushed, so nothing else warns of that loss.
fn excess_remark(
    view: &View,
    node: NodeId,
    shards: impl Iterator<Item = budget::Usage>,
) -> Option<String> {
    let on_disk = shards.map(|used| budget::Usage { memory: 0, ..used });
    let fullest = budget::fullest(view, node, on_disk, u64::MAX);
    let (bytes, share) = fullest.filter(|(bytes, share)| bytes > share)?;
    Some(format!(
        "one of its shards has {} in files and its write buffer, {}% of its share of `history.disk`. \
         If its messages still exceed that after the next flush, the oldest are trimmed. Raise \
         `history.disk` on all nodes, add a node, or retain less",
        ByteSize(bytes),
        bytes.saturating_mul(100) / share.max(1)
    ))
}

#[test]
fn a_shard_above_its_share_of_the_disk_is_a_remark() {
    let mut view = fanfare_core::testing::cluster_at(level::KNOWN, 1, 1);
    for node in view.nodes.values_mut() {
        node.history_disk = 4 << 20;
    }
    let remark = |disk| {
        let (shard, memory) = (view.shards[0].id, 1 << 40);
        let used = budget::Usage {
            shard,
            memory,
            disk,
        };
        excess_remark(&view, NodeId(1), std::iter::once(used))
    };
    assert_eq!(remark(4 << 20), None);
    assert!(remark(11 << 20).unwrap().contains("275% of its share"));
}
