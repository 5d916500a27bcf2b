//! `fanfare-load`: puts load on three processes, optionally kills them, and runs the checker. Exits
//! with 0 if nothing was lost, duplicated, reordered or left undelivered, 1 otherwise, and 2 if
//! presence was simulated but too little of it could be verified.

mod reopen;

use std::io::Write as _;
use std::process::ExitCode;

use clap::Parser as _;
use fanfare_tests::load::{self, Plan};

#[tokio::main]
async fn main() -> anyhow::Result<ExitCode> {
    let plan = Plan::parse();
    if let Some(old) = &plan.stored_by {
        let text = Box::pin(reopen::reopen(&plan, old)).await?;
        writeln!(std::io::stdout(), "{text}")?;
        return Ok(ExitCode::SUCCESS);
    }
    let outcome = Box::pin(load::run(&plan)).await?;
    let text = if plan.json {
        outcome.json().to_string()
    } else {
        outcome.to_string()
    };
    writeln!(std::io::stdout(), "{text}")?;
    Ok(match (outcome.is_clean(), outcome.unverified) {
        (false, _) => ExitCode::FAILURE,
        (true, Some(_)) => ExitCode::from(2),
        (true, None) => ExitCode::SUCCESS,
    })
}
