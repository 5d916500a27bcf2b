//! What the cluster records about a node: its addresses, its membership and the state of its disk.

/// The addresses of a node, each as `HOST:PORT`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Addresses {
    pub peer: String,
    pub edge: String,
    pub grpc: String,
    pub ops: String,
}

/// A node's membership state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum NodeState {
    /// It is a regular member.
    Active,
    /// It gives up every leadership that it can, and accepts no new sessions.
    Draining,
    /// It was removed, and its ID is never reused.
    Gone,
}

/// The state of a node's disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum StoreState {
    ReadWrite,
    /// The node came back with an empty or different disk, and counts in no quorum until it is
    /// replaced.
    DataLoss,
    Gone,
}
