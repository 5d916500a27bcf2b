//! `fanfare-measure`: measures memory, latency and recovery times of nodes that it starts.

use std::io::Write as _;

use clap::Parser;
use fanfare_tests::measure::{
    self, AbusePlan, AckPlan, CapacityPlan, CatchUpPlan, DialectsPlan, EdgesPlan, FailoverPlan,
    HeadersPlan, IdleClusterPlan, IdlePlan, InboxesPlan, MembersPlan, MovePlan, PatternsPlan,
    PositionsPlan, ReturnsPlan, StalledPlan, TopicsPlan,
};

/// Measure performance on this machine. Only a --release build gives meaningful figures.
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
    Topics(TopicsPlan),
    Failover(FailoverPlan),
    Positions(PositionsPlan),
    Members(MembersPlan),
    Edges(EdgesPlan),
    Inboxes(InboxesPlan),
    Capacity(CapacityPlan),
    Move(MovePlan),
    CatchUp(CatchUpPlan),
}

fn main() -> anyhow::Result<()> {
    let command = Command::parse();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?;
    let text = match command {
        Command::Idle(plan) => runtime.block_on(measure::idle(&plan))?,
        Command::Stalled(plan) => runtime.block_on(measure::stalled(&plan))?,
        Command::Headers(plan) => runtime.block_on(measure::headers(&plan))?,
        Command::Abuse(plan) => runtime.block_on(measure::abuse(&plan))?,
        Command::Returns(plan) => runtime.block_on(measure::returns(&plan))?,
        Command::Acks(plan) => runtime.block_on(measure::acks(&plan))?,
        Command::Patterns(plan) => runtime.block_on(measure::patterns(&plan))?,
        Command::Dialects(plan) => runtime.block_on(measure::dialects(&plan))?,
        Command::IdleCluster(plan) => runtime.block_on(measure::idle_cluster(&plan))?,
        Command::Topics(plan) => runtime.block_on(measure::topics(&plan))?,
        Command::Failover(plan) => runtime.block_on(measure::failover(&plan))?,
        Command::Members(plan) => runtime.block_on(measure::members(&plan))?,
        Command::Edges(plan) => runtime.block_on(measure::edges(&plan))?,
        Command::Inboxes(plan) => runtime.block_on(measure::inboxes(&plan))?,
        Command::Capacity(plan) => runtime.block_on(measure::capacity(&plan))?,
        Command::Move(plan) => runtime.block_on(measure::move_shard(&plan))?,
        Command::CatchUp(plan) => runtime.block_on(measure::catch_up(&plan))?,
        Command::Positions(plan) => measure::positions(&plan)?,
    };
    writeln!(std::io::stdout(), "{text}")?;
    Ok(())
}
