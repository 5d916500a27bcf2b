//! The `role` of a node.

use serde::{Deserialize, Serialize};

/// What a node does in its cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// It stores replicas, votes, and serves clients.
    #[default]
    Storage,
    /// It only serves clients, and has no data directory and no peer listener.
    Edge,
}
