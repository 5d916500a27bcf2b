//! `fanfare-conform`: tests a client through its driver, with transcripts, forced disconnects from
//! real nodes, or random scenarios. Exits with 0 if everything passed, and 1 otherwise.
//!
//! `clients/conformance` has the transcripts, and describes the drivers.

mod application;
mod batch;
mod door;
mod driver;
mod json;
mod link;
mod plan;
mod player;
mod random;
mod relay;
mod runs;
mod script;
mod socket;
mod spelling;
mod steps;
mod torture;
mod websocket;
mod witness;

use std::process::ExitCode;

use clap::Parser as _;

use plan::Plan;
use random::run_seeds;
use runs::play_all;
use torture::torture;

fn main() -> anyhow::Result<ExitCode> {
    let plan = Plan::parse();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?;
    let passed = runtime.block_on(async {
        match (plan.reconnects, plan.seeds.clone()) {
            (Some(count), _) => torture(&plan, count).await,
            (None, Some(seeds)) => run_seeds(&plan, seeds).await,
            (None, None) => play_all(&plan).await,
        }
    })?;
    Ok(if passed {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}
