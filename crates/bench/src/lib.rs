//! The load generator behind `fanfare bench`.
//!
//! It runs publishers and subscribers that follow the protocol, verifies every delivery as it
//! arrives, and measures latency from each message's scheduled send time. It prints nothing and
//! parses no flags.

mod gathering;
mod latency;
mod limits;
mod outcome;
mod payload;
mod plan;
mod publishing;
mod run;
mod shared;
mod show;
mod subscribing;
mod usage;

pub use latency::{Latency, histogram, record_latency};
pub use limits::{Limits, fdatasync};
pub use outcome::{Delivered, Gaps, Outcome, Published, Rate, ResourceUsage};
pub use payload::MIN_PAYLOAD_BYTES;
pub use plan::{Pace, Plan};
pub use run::{BenchError, run};
pub use shared::{Phase, Progress};
pub use usage::{cpu, resident};
