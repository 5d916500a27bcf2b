//! `fanfare-load`: puts load on three processes, optionally kills them, and runs the checker. Exits
//! with 0 if nothing was lost, duplicated, reordered or left undelivered, 1 otherwise, and 2 if
//! presence was simulated but too little of it could be verified.

mod actions;
mod args;
mod disk_loss;
mod gate;
mod promises;
mod reopen;
mod secured;
mod upgrade;

use std::io::Write as _;
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Result, bail};
use clap::Parser as _;
use fanfare_tests::load::{self, Operation, Operator};
use fanfare_tests::process::{Process, Processes};
use fanfare_tests::tunnel::Tunnel;

use args::Args;

#[tokio::main]
async fn main() -> Result<ExitCode> {
    let args = Args::parse();
    let own = tempfile::tempdir()?;
    let dir = args.plan.dir.as_deref().unwrap_or(own.path());
    if let Some(old) = &args.stored_by {
        let text = Box::pin(reopen::reopen(&args.plan, dir, old)).await?;
        writeln!(std::io::stdout(), "{text}")?;
        return Ok(ExitCode::SUCCESS);
    }
    let (cluster, _tunnels) = start(&args, dir).await?;
    let upgrade = async |operator: &mut Operator<'_>| upgrade::upgrade(operator, &args).await;
    let outcome = match args.lose_disks {
        Some(way) => Box::pin(disk_loss::drill(&args.plan, cluster, dir, way)).await?,
        None => Box::pin(load::run_on(&args.plan, cluster, upgrade)).await?,
    };
    let text = if args.json {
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

/// Starts the cluster and returns it with the tunnels that must stay open.
async fn start(args: &Args, dir: &Path) -> Result<(Processes, Vec<Tunnel>)> {
    let plan = &args.plan;
    if !args.tls {
        let old = |node: &mut Process| node.runs(args.old_binary.clone());
        let cluster = Processes::start_with(plan.nodes, dir, plan.shards, old).await?;
        return Ok((cluster, Vec::new()));
    }
    let mut operations = plan.operations.iter().flat_map(|list| &list.0);
    if let Some(other) = operations.find(|o| !matches!(o, Operation::Transfer | Operation::Restart))
    {
        bail!("--tls is for transfer and restart, not for {other}");
    }
    secured::start(plan.nodes, dir, plan.shards).await
}
