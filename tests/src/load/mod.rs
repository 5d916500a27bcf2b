//! A load test: gRPC publishers on all nodes, subscribers on every transport, kills or planned
//! operations during the run, and a check of everything that the clients observed.

pub(crate) mod clients;
mod data;
mod gaps;
mod gate;
mod operate;
mod operation;
pub(crate) mod pauses;
mod plan;
mod promises;
mod reopen;
mod report;
pub(crate) mod restart;
mod run;
pub(crate) mod status;
mod traffic;
mod upgrade;
pub(crate) mod users;

pub(crate) use data::mib;
pub(crate) use fanfare_bench::histogram;
pub use operation::{Operation, Operations};
pub use pauses::{Pauses, Table, Window};
pub use plan::Plan;
pub use reopen::reopen;
pub use report::Outcome;
pub use run::run;
pub use traffic::Traffic;

/// Prints a line to stderr. Progress output is optional, so a closed stderr is ignored.
pub(crate) fn print_progress(line: impl std::fmt::Display) {
    use std::io::Write as _;
    drop(writeln!(std::io::stderr(), "{line}"));
}
