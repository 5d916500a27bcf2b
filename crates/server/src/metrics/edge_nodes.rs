//! Gauges for the links between edge nodes and storage nodes.

use fanfare_host::Gauge;

use super::{Row, Value, metric_rows};

/// Updated periodically, and read at each scrape.
#[derive(Debug, Default)]
pub(crate) struct EdgeNodeGauges {
    /// 1 on an edge node.
    pub(crate) role: Gauge,
    /// On a storage node: the connected edge nodes, and the links that were refused.
    pub(crate) connected: Gauge,
    pub(crate) refused: Gauge,
    /// On an edge node: its open links.
    pub(crate) storage_links: Gauge,
}

impl EdgeNodeGauges {
    pub(super) fn rows(&self) -> Vec<Row> {
        metric_rows!(self, Self {
            role: Gauge "edge_role", "1 on an edge node, 0 on a storage node";
            connected: Gauge "edge_nodes", "Edge nodes that are connected to this storage node";
            refused: Counter "edge_nodes_refused",
                "Times that an edge node was refused, because of its name or `peer.max_edges`";
            storage_links: Gauge "storage_links", "Storage nodes that this edge node is connected to";
        })
    }
}
