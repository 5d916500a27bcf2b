//! The cluster as a whole: the view, with its placement and credentials, and the health of nodes.

pub mod clocks;
pub mod credential;
pub mod edge_nodes;
pub mod failures;
pub mod fitness;
pub mod grant;
pub mod lost_shard;
pub mod old_cluster;
pub mod outage;
pub mod pause;
pub mod placement;
pub mod readiness;
pub mod repair;
pub mod replica_lag;
pub mod restore;
pub mod view;
pub mod zone;
