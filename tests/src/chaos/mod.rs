//! A cluster in containers under attack: three nodes of the image that is deployed, on disks and
//! networks of their own, with faults of the machine's kernel, judged by what clients were told.

mod attack;
mod clock;
mod cluster;
mod disks;
mod docker;
mod fault;
mod hand;
mod inside;
mod life;
mod links;
mod members;
mod network;
mod outcome;
mod plan;
mod report;
mod schedule;
mod scout;
mod screen;
mod storage;
mod supervise;
mod traffic;
mod troubles;

pub use inside::inside;
pub use plan::Plan;
pub use supervise::supervise;
