//! Identifiers of clusters, nodes, generations, shards, replicas and terms. The metadata group
//! assigns IDs and never reuses them. Only edge nodes choose their own.

use std::fmt;

macro_rules! number {
    ($($(#[$doc:meta])* $name:ident($int:ty))*) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub $int);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    )*};
}

number! {
    /// Identifies a node. It survives restarts and is never assigned to another node.
    NodeId(u64)
    /// Counts the starts of a node. Messages from or for an older generation are refused.
    Generation(u64)
    /// Identifies a shard: the topics that hash to it, and the Raft group that replicates them.
    ShardId(u32)
    /// Identifies one replica of one group, and is its Raft node ID. A shard that returns to a node
    /// gets a new one.
    ReplicaId(u64)
    /// A Raft term, which identifies a leadership.
    Term(u64)
}

impl NodeId {
    /// The lowest ID of an edge node, and the number of such IDs. They are far above those that the
    /// metadata group assigns, and are still exact as JSON numbers.
    const FIRST_EDGE: u64 = 1 << 40;

    /// Returns the ID of one run of an edge node, given a random number.
    #[must_use]
    pub fn for_edge(random: u64) -> Self {
        Self(Self::FIRST_EDGE + random % Self::FIRST_EDGE)
    }

    /// Returns true if this is the ID of an edge node.
    #[must_use]
    pub fn is_edge(self) -> bool {
        self.0 / Self::FIRST_EDGE == 1
    }
}

macro_rules! drawn {
    ($($(#[$doc:meta])* $name:ident)*) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub u128);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:032x}", self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }
    )*};
}

drawn! {
    /// Identifies a cluster. It is generated at bootstrap, from random bits and the time.
    ClusterId
    /// Identifies a data directory. It is generated randomly on first use.
    DiskId
}
