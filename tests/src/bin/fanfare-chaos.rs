//! `fanfare-chaos`: runs a cluster in containers under load and faults. The supervisor executes
//! this binary again, in new namespaces, for each run.

use std::io::Read as _;
use std::process::ExitCode;

use clap::Parser as _;
use fanfare_tests::chaos::{self, Plan};

fn main() -> anyhow::Result<ExitCode> {
    let plan = Plan::parse();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?;
    let code = match &plan.scratch {
        None => runtime.block_on(chaos::supervise(&plan))?,
        Some(scratch) => {
            std::thread::spawn(exit_when_stdin_closes);
            runtime.block_on(chaos::inside(&plan, scratch))?
        }
    };
    Ok(ExitCode::from(code))
}

/// Ends the run when the supervisor closes standard input or exits.
fn exit_when_stdin_closes() {
    // A read error also ends the run.
    while matches!(std::io::stdin().read(&mut [0]), Ok(1..)) {}
    std::process::exit(130);
}
