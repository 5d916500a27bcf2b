//! Measurements on one node and on three, each compared with a baseline from the same run: idle
//! session memory, delivery cost and durable ack latency.

mod abuse;
mod acks;
mod fanout;
mod headers;
mod healthy;
mod history;
mod idle;
mod members;
mod positions;
mod proc;
mod returns;
mod scale;
mod sends;
mod stalled;
mod transfers;

pub use abuse::{AbusePlan, abuse};
pub use acks::{AckPlan, acks};
pub use fanout::{FanoutPlan, fanout};
pub use headers::{HeadersPlan, headers};
pub use history::{HistoryPlan, history};
pub use idle::{IdlePlan, idle};
pub use members::{MembersPlan, members};
pub use positions::{PositionsPlan, positions};
pub(crate) use proc::resident;
pub use returns::{ReturnsPlan, returns};
pub use scale::{FailoverPlan, IdleClusterPlan, TopicsPlan, failover, idle_cluster, topics};
pub use sends::serve as bare_sends;
pub use stalled::{StalledPlan, stalled};
pub use transfers::{TransferPlan, transfers};
