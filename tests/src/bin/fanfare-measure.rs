//! `fanfare-measure`: measures idle session memory, delivery cost and durable ack latency, each
//! compared with a baseline from the same run.

use std::io::Write as _;

use clap::Parser;
use fanfare_tests::measure::{
    self, AbusePlan, AckPlan, FailoverPlan, FanoutPlan, HeadersPlan, HistoryPlan, IdleClusterPlan,
    IdlePlan, MembersPlan, PositionsPlan, ReturnsPlan, StalledPlan, TopicsPlan, TransferPlan,
};

/// Measure performance on this machine. Only a --release build gives meaningful figures.
///
/// Examples:
///
///     fanfare-measure idle --subscribers 10000
///     taskset -c 1 fanfare-measure fanout --in-flight 32
///     fanfare-measure acks --rate 1000
#[derive(Parser)]
#[command(name = "fanfare-measure", verbatim_doc_comment)]
enum Command {
    Idle(IdlePlan),
    Stalled(StalledPlan),
    Headers(HeadersPlan),
    Abuse(AbusePlan),
    Returns(ReturnsPlan),
    Fanout(FanoutPlan),
    Acks(AckPlan),
    Transfers(TransferPlan),
    IdleCluster(IdleClusterPlan),
    Topics(TopicsPlan),
    Failover(FailoverPlan),
    Positions(PositionsPlan),
    History(HistoryPlan),
    Members(MembersPlan),
    /// The baseline for `fanout`, which runs as a separate process.
    #[command(hide = true)]
    BareSends {
        sockets: usize,
        rounds: usize,
        bytes: usize,
    },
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
        Command::Fanout(plan) => runtime.block_on(measure::fanout(&plan))?,
        Command::Acks(plan) => runtime.block_on(measure::acks(&plan))?,
        Command::IdleCluster(plan) => runtime.block_on(measure::idle_cluster(&plan))?,
        Command::Topics(plan) => runtime.block_on(measure::topics(&plan))?,
        Command::Failover(plan) => runtime.block_on(measure::failover(&plan))?,
        Command::History(plan) => runtime.block_on(measure::history(&plan))?,
        Command::Members(plan) => runtime.block_on(measure::members(&plan))?,
        Command::Positions(plan) => measure::positions(&plan)?,
        // The nodes of this measurement have their own runtimes.
        Command::Transfers(plan) => measure::transfers(&plan)?,
        Command::BareSends {
            sockets,
            rounds,
            bytes,
        } => {
            return measure::bare_sends(sockets, rounds, bytes);
        }
    };
    writeln!(std::io::stdout(), "{text}")?;
    Ok(())
}
