//! A load test: gRPC publishers on all nodes, subscribers on every transport, kills or planned
//! operations during the run, and a check of everything that the clients observed.

mod book;
mod data;
mod endpoints;
pub(crate) mod finals;
mod gate;
mod operate;
mod operation;
pub(crate) mod pauses;
pub(crate) mod people;
mod plan;
mod promises;
pub(crate) mod publisher;
mod report;
mod run;
pub(crate) mod sight;
pub(crate) mod subscriber;
mod traffic;
mod upgrade;

pub use book::Book;
pub use data::{DataReport, Restart, Sample};
pub use endpoints::Endpoints;
pub use operation::{Operation, Operations};
pub use pauses::{Pauses, Table, Window};
pub use plan::Plan;
pub use report::Outcome;
pub use run::run;
pub use traffic::Traffic;
