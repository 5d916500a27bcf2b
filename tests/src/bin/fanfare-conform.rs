//! `fanfare-conform`: transcripts played to a client's driver, real nodes that it is cut off from, or random
//! scenarios. Exit code 0 if all was as it must be, 1 otherwise.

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
