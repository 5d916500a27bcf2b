//! A load test: gRPC publishers on all nodes, subscribers on every transport, kills or planned
//! operations during the run, and a check of everything that the clients observed.

pub(crate) mod clients;
mod data;
mod gate;
mod operate;
mod operation;
pub(crate) mod pauses;
mod plan;
mod promises;
mod report;
mod run;
pub(crate) mod status;
mod traffic;
mod upgrade;
pub(crate) mod users;

pub use data::{DataReport, Restart, Sample};
pub use operation::{Operation, Operations};
pub use pauses::{Pauses, Table, Window};
pub use plan::Plan;
pub use report::Outcome;
pub(crate) use report::histogram;
pub use run::run;
pub use traffic::Traffic;
