//! `fanfare-conform`: tests a client through its driver, with transcripts, forced disconnects from
//! real nodes, or random scenarios. Exits with 0 if everything passed, and 1 otherwise.

use std::process::ExitCode;

use clap::Parser as _;
use fanfare_tests::conform::{self, Plan};

fn main() -> anyhow::Result<ExitCode> {
    let plan = Plan::parse();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?;
    let passed = runtime.block_on(async {
        match (plan.reconnects, plan.seeds.clone()) {
            (Some(count), _) => conform::torture(&plan, count).await,
            (None, Some(seeds)) => conform::run_seeds(&plan, seeds).await,
            (None, None) => conform::play_all(&plan).await,
        }
    })?;
    Ok(if passed {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}
