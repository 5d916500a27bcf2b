//! Divides the file descriptors of the process among clients, peers, operators and the disk.

use fanfare_host::descriptor_limit;

/// Maximum and minimum number of descriptors that sessions may not use.
const MAX_RESERVED: u64 = 4_096;
const MIN_RESERVED: u64 = 128;
/// Minimum number of descriptors kept for the log, snapshots and outgoing connections. A node that
/// cannot open a log file has to stop.
const MIN_INTERNAL: u64 = 40;
/// Maximum number of connections from other nodes, and from operators.
const MAX_PEERS: u64 = 1_024;
const MAX_OPERATORS: u64 = 256;
/// The connections of one edge node: for its links, for history, and for proposals.
const PER_EDGE: u64 = 3;
/// From this limit on, more descriptors are reserved for edge nodes. The default of
/// `edge.max_sessions` still fits then.
const MANY_EDGES_FROM: u64 = 131_072;
const MANY_EDGES: u64 = 1_024;

/// The number of descriptors that each kind of connection may use, so that a flood on one port
/// cannot starve the other ports or the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DescriptorBudget {
    pub(crate) sessions: usize,
    /// Client connections. They exceed `sessions` because some clients only poll, publish or are
    /// about to be refused.
    pub(crate) connections: usize,
    pub(crate) peers: usize,
    pub(crate) operators: usize,
    /// Connections to webhooks and push providers. Further ones count as `connections`.
    pub(crate) outbound: usize,
    /// The number of edge nodes whose connections fit into `peers`, next to those of storage nodes.
    pub(crate) edges: usize,
}

impl DescriptorBudget {
    /// Returns the budget for this process's descriptor limit, or an unlimited one if it is
    /// unknown.
    pub(crate) fn for_process() -> Self {
        Self::new(descriptor_limit().unwrap_or(u64::MAX))
    }

    /// Divides `descriptors` among the kinds of connection.
    pub(crate) fn new(descriptors: u64) -> Self {
        let more_edges = MANY_EDGES * u64::from(descriptors >= MANY_EDGES_FROM);
        let descriptors = descriptors - more_edges * PER_EDGE;
        let reserved = MAX_RESERVED
            .min((descriptors / 4).max(MIN_RESERVED))
            .min(descriptors / 2);
        let (peers, operators) = (
            MAX_PEERS.min(reserved / 3),
            MAX_OPERATORS.min(reserved / 16),
        );
        let internal = MIN_INTERNAL.max(reserved / 4);
        let count = |left: u64| usize::try_from(left).unwrap_or(usize::MAX).max(1);
        Self {
            sessions: count(descriptors - reserved),
            connections: count(descriptors.saturating_sub(peers + operators + internal)),
            peers: count(peers + more_edges * PER_EDGE),
            edges: count(peers / (PER_EDGE + 1) + more_edges),
            operators: count(operators),
            outbound: count(internal / 8),
        }
    }
}

#[cfg(test)]
mod tests;
