//! `fanfare-measure`: measures memory, latency and recovery times of nodes that it starts.
//!
//! Where a measurement needs well-behaved load, it runs the engine of `fanfare bench` or the
//! recording clients of the load test.

mod abuse;
mod acks;
mod dialects;
mod edges;
mod headers;
mod idle;
mod idle_cluster;
mod inboxes;
mod members;
mod patterns;
mod returns;
mod stalled;
mod testbed;

use std::io::Write as _;

use clap::Parser;

use abuse::{AbusePlan, abuse};
use acks::{AckPlan, acks};
use dialects::{DialectsPlan, dialects};
use edges::{EdgesPlan, edges};
use headers::{HeadersPlan, headers};
use idle::{IdlePlan, idle};
use idle_cluster::{IdleClusterPlan, idle_cluster};
use inboxes::{
    CapacityPlan, CatchUpPlan, InboxesPlan, MovePlan, capacity, catch_up, inboxes, move_shard,
};
use members::{MembersPlan, members};
use patterns::{PatternsPlan, patterns};
use returns::{ReturnsPlan, returns};
use stalled::{StalledPlan, stalled};

/// Measure performance on this machine. Build it with --profile dist for meaningful figures.
///
/// Examples:
///
///     fanfare-measure idle --subscribers 10000
///     fanfare-measure returns --tls
///     fanfare-measure acks --rate 1000
///     fanfare-measure capacity --scale 0.1
#[derive(Parser)]
#[command(name = "fanfare-measure", verbatim_doc_comment)]
enum Command {
    Idle(IdlePlan),
    Stalled(StalledPlan),
    Headers(HeadersPlan),
    Abuse(AbusePlan),
    Returns(ReturnsPlan),
    Acks(AckPlan),
    Patterns(PatternsPlan),
    Dialects(DialectsPlan),
    IdleCluster(IdleClusterPlan),
    Members(MembersPlan),
    Edges(EdgesPlan),
    Inboxes(InboxesPlan),
    Capacity(CapacityPlan),
    Move(MovePlan),
    CatchUp(CatchUpPlan),
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let text = match Command::parse() {
        Command::Idle(plan) => idle(&plan).await?,
        Command::Stalled(plan) => stalled(&plan).await?,
        Command::Headers(plan) => headers(&plan).await?,
        Command::Abuse(plan) => abuse(&plan).await?,
        Command::Returns(plan) => returns(&plan).await?,
        Command::Acks(plan) => acks(&plan).await?,
        Command::Patterns(plan) => patterns(&plan).await?,
        Command::Dialects(plan) => dialects(&plan).await?,
        Command::IdleCluster(plan) => idle_cluster(&plan).await?,
        Command::Members(plan) => members(&plan).await?,
        Command::Edges(plan) => edges(&plan).await?,
        Command::Inboxes(plan) => inboxes(&plan).await?,
        Command::Capacity(plan) => capacity(&plan).await?,
        Command::Move(plan) => move_shard(&plan).await?,
        Command::CatchUp(plan) => catch_up(&plan).await?,
    };
    writeln!(std::io::stdout(), "{text}")?;
    Ok(())
}
