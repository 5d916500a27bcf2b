//! Chaos tests: three storage nodes of the production image, each with its own disk and networks, and
//! in some runs two edge nodes, under faults injected through the kernel. The checker verifies what
//! the clients observed.

mod attack;
mod clock;
mod cluster;
mod disks;
mod docker;
mod edges;
mod fault;
mod fault_effects;
mod http_publisher;
mod inside;
mod life;
mod links;
mod members;
mod network;
mod outcome;
mod plan;
mod report;
mod sampler;
mod schedule;
mod screen;
mod storage;
mod supervise;
mod traffic;

pub use inside::inside;
pub use plan::Plan;
pub use supervise::supervise;
