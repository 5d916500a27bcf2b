//! The Tokio runtime of a command. Dropping a runtime normally waits for its blocking tasks. This
//! one does not, so that the process exits even if a disk or a read from stdin hangs.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use tokio::runtime::Builder;

/// Runs a command to completion, and abandons any tasks that are still running.
pub fn run<T>(builder: &mut Builder, command: impl Future<Output = T>) -> io::Result<T> {
    let runtime = builder.enable_all().build()?;
    let ended = catch_unwind(AssertUnwindSafe(|| runtime.block_on(command)));
    runtime.shutdown_background();
    Ok(ended.unwrap_or_else(|why| resume_unwind(why)))
}
