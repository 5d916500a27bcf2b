//! A load test: gRPC publishers on all nodes, subscribers on every transport, kills or planned
//! operations during the run, and a check of everything that the clients observed.

pub mod clients;
mod gaps;
mod operate;
mod operation;
pub mod pauses;
mod plan;
mod report;
mod run;
pub mod status;
mod traffic;
pub mod users;

pub use operate::Operator;
pub use operation::{Operation, Operations};
pub use pauses::{Pauses, Table, Window};
pub use plan::Plan;
pub use report::Outcome;
pub use run::{run, run_on};
pub use traffic::Traffic;

/// Prints a line to stderr. Progress output is optional, so a closed stderr is ignored.
pub fn print_progress(line: impl std::fmt::Display) {
    use std::io::Write as _;
    drop(writeln!(std::io::stderr(), "{line}"));
}
