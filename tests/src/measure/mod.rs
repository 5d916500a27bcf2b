//! Measurements on one node and on three. Where a measurement needs well-behaved load, it runs the
//! engine of `fanfare bench` or the recording clients of the load test.

mod abuse;
mod acks;
mod dialects;
mod edges;
mod headers;
mod idle;
mod inboxes;
mod members;
mod patterns;
mod positions;
mod returns;
mod scale;
mod stalled;
mod testbed;

pub use abuse::{AbusePlan, abuse};
pub use acks::{AckPlan, acks};
pub use dialects::{DialectsPlan, dialects};
pub use edges::{EdgesPlan, edges};
pub use headers::{HeadersPlan, headers};
pub use idle::{IdlePlan, idle};
pub use inboxes::{
    CapacityPlan, CatchUpPlan, InboxesPlan, MovePlan, capacity, catch_up, inboxes, move_shard,
};
pub use members::{MembersPlan, members};
pub use patterns::{PatternsPlan, patterns};
pub use positions::{PositionsPlan, positions};
pub use returns::{ReturnsPlan, returns};
pub use scale::{FailoverPlan, IdleClusterPlan, TopicsPlan, failover, idle_cluster, topics};
pub use stalled::{StalledPlan, stalled};
