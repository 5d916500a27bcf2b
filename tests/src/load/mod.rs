//! A load test: gRPC publishers on all nodes, subscribers on every transport, kills or planned
//! operations during the run, and a check of everything that the clients observed.

pub mod clients;
mod gaps;
mod gate;
mod operate;
mod operation;
pub mod pauses;
mod plan;
mod promises;
mod report;
mod run;
pub mod status;
mod traffic;
mod upgrade;
pub mod users;

pub use operation::{Operation, Operations};
pub use pauses::{Pauses, Table, Window};
pub use plan::Plan;
pub use report::Outcome;
pub use run::run;
pub use traffic::Traffic;

/// Prints a line to stderr. Progress output is optional, so a closed stderr is ignored.
pub fn print_progress(line: impl std::fmt::Display) {
    use std::io::Write as _;
    drop(writeln!(std::io::stderr(), "{line}"));
}
