//! Shared test helpers: a minimal state machine, an in-memory network and an in-process cluster.

mod cases;
mod clock;
mod cluster;
mod counter;
mod power;

pub(crate) use cases::{endings, setting};
pub(crate) use clock::{ManualClock, TestClock};
pub(crate) use cluster::{Cluster, DIR, GROUP, SOON, options};
pub(crate) use counter::{Counter, Numbers, PANIC};
