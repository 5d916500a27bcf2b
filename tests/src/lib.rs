//! The harness for integration tests: independent protocol clients, nodes as processes, and helpers
//! that wait for conditions.

pub mod certificates;
pub mod cluster;
pub mod files;
pub mod load;
pub mod operator;
pub mod port;
pub mod process;
pub mod tunnel;
pub mod wait;

pub use fanfare_workload::wire;
