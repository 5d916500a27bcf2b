//! `fanfare-measure`: measures memory, latency and recovery times of nodes that it starts.

use std::io::Write as _;

use clap::Parser;
use fanfare_tests::measure::{
    self, AbusePlan, AckPlan, FailoverPlan, HeadersPlan, HistoryPlan, IdleClusterPlan, IdlePlan,
    MembersPlan, PositionsPlan, ReturnsPlan, StalledPlan, TopicsPlan,
};

/// Measure performance on this machine. Only a --release build gives meaningful figures.
///
/// Examples:
///
///     fanfare-measure idle --subscribers 10000
///     fanfare-measure returns --tls
///     fanfare-measure acks --rate 1000
#[derive(Parser)]
#[command(name = "fanfare-measure", verbatim_doc_comment)]
enum Command {
    Idle(IdlePlan),
    Stalled(StalledPlan),
    Headers(HeadersPlan),
    Abuse(AbusePlan),
    Returns(ReturnsPlan),
    Acks(AckPlan),
    IdleCluster(IdleClusterPlan),
    Topics(TopicsPlan),
    Failover(FailoverPlan),
    Positions(PositionsPlan),
    History(HistoryPlan),
    Members(MembersPlan),
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let text = match Command::parse() {
        Command::Idle(plan) => measure::idle(&plan).await?,
        Command::Stalled(plan) => measure::stalled(&plan).await?,
        Command::Headers(plan) => measure::headers(&plan).await?,
        Command::Abuse(plan) => measure::abuse(&plan).await?,
        Command::Returns(plan) => measure::returns(&plan).await?,
        Command::Acks(plan) => measure::acks(&plan).await?,
        Command::IdleCluster(plan) => measure::idle_cluster(&plan).await?,
        Command::Topics(plan) => measure::topics(&plan).await?,
        Command::Failover(plan) => measure::failover(&plan).await?,
        Command::History(plan) => measure::history(&plan).await?,
        Command::Members(plan) => measure::members(&plan).await?,
        Command::Positions(plan) => measure::positions(&plan)?,
    };
    writeln!(std::io::stdout(), "{text}")?;
    Ok(())
}
