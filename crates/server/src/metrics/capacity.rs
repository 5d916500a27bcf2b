//! Gauges for the size of the cluster and for how much of the history budget is in use.

use fanfare_broker::ShardStatus;
use fanfare_core::id::NodeId;
use fanfare_core::view::{NodeState, View};
use fanfare_core::{budget, level};
use fanfare_host::Gauge;

use super::{Row, Value, metric_rows};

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
    /// Updates the gauges from the shards that this node leads. `budget` is assumed for nodes that
    /// have not reported theirs.
    pub(crate) fn update(&self, view: &View, node: NodeId, held: &[ShardStatus], budget: u64) {
        let members = view.nodes.values();
        let members = members.filter(|node| node.state != NodeState::Gone);
        self.nodes.set(members.count() as u64);
        let led = held.iter().filter(|row| row.leads);
        let usage = led.map(|row| budget::Usage {
            shard: row.shard,
            memory: match view.level >= level::ON_DISK {
                // The write buffer is flushed when it grows, so it never causes a trim.
                true => row.ephemeral_bytes,
                false => row.bytes + row.ephemeral_bytes,
            },
            disk: row.disk_bytes + row.bytes,
        });
        let (bytes, share) = budget::fullest(view, node, usage, budget).unwrap_or_default();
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
