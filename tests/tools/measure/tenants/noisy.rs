//! The latency of well-behaved tenants while another one ignores every refusal for its rate.

use std::cell::Cell;
use std::fmt::Write as _;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use fanfare_bench as bench;
use fanfare_tests::load::print_progress;
use fanfare_tests::process::Processes;
use futures_util::future::try_join_all;
use serde_json::json;
use tokio::sync::oneshot;

use super::put_quota;
use crate::stream::Stream;
use crate::testbed::{bench_plan, median, ms, run_bench, start_three};

/// What the noisy tenant offers in each phase, in multiples of its rate.
const FACTORS: [u32; 3] = [0, 1, 10];
const TICK: Duration = Duration::from_millis(2);

/// Latency of other tenants on three processes, while one offers ten times its rate to every node.
#[derive(Clone, Debug, clap::Args)]
pub struct NoisyTenantPlan {
    /// The noisy tenant's quota, in messages a second through each node.
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u32).range(1..))]
    pub rate: u32,
    /// Messages a second of the others.
    #[arg(long, default_value_t = 500)]
    pub others: u32,
    /// Seconds of each phase.
    #[arg(long, default_value_t = 5)]
    pub seconds: u64,
    /// Rounds of the phases. The medians are reported, because one stall of the disk decides a p99.
    #[arg(long, default_value_t = 9, value_parser = clap::value_parser!(u8).range(1..))]
    pub rounds: u8,
}

/// The responses to the noisy tenant.
#[derive(Default)]
struct Counts {
    acked: Cell<u64>,
    refused: Cell<u64>,
}

/// The others' p99 in one phase, and the noisy tenant's responses a second.
struct Phase {
    ack_ms: f64,
    delivery_ms: f64,
    acked: f64,
    refused: f64,
}

/// Runs the measurement and returns its report.
pub async fn noisy_tenant(plan: &NoisyTenantPlan) -> Result<String> {
    let dir = tempfile::tempdir()?;
    let cluster = start_three(dir.path(), None).await?;
    let ample = json!({ "bytes": "10GiB", "topics": 10_000, "rate": 10 * plan.others + 1 });
    put_quota(&cluster, "*.*.>", &ample).await?;
    put_quota(&cluster, "t.noisy.>", &json!({ "rate": plan.rate })).await?;
    let mut phases = FACTORS.map(|_| Vec::new());
    for _ in 0..plan.rounds {
        for (factor, rounds) in FACTORS.into_iter().zip(&mut phases) {
            rounds.push(Box::pin(measure(plan, &cluster, factor)).await?);
        }
    }
    let mut text =
        "goal: at 10 times its rate, the others' p99 is at most 1.5 times as high".to_owned();
    let of = |rounds: &[Phase], figure: fn(&Phase) -> f64| {
        median(&Vec::from_iter(rounds.iter().map(figure)))
    };
    for (factor, rounds) in FACTORS.into_iter().zip(&phases) {
        let ack = of(rounds, |phase| phase.ack_ms);
        let delivery = of(rounds, |phase| phase.delivery_ms);
        write!(
            text,
            "\n{factor} times its rate ({:.0} acked and {:.0} refused a second): p99 of an ack {ack:.1} ms \
             ({:.2} times), of a delivery {delivery:.1} ms ({:.2} times)",
            of(rounds, |phase| phase.acked),
            of(rounds, |phase| phase.refused),
            ack / of(&phases[0], |phase| phase.ack_ms),
            delivery / of(&phases[0], |phase| phase.delivery_ms),
        )?;
    }
    Ok(text)
}

async fn measure(plan: &NoisyTenantPlan, cluster: &Processes, factor: u32) -> Result<Phase> {
    let (began, cpu) = (Instant::now(), cluster.cpu()?);
    let load = bench::Plan {
        subscribers: 20,
        ..bench_plan(&cluster.nodes, plan.others.into(), plan.seconds)
    };
    let nodes = cluster.nodes.iter();
    let addresses = Vec::from_iter(nodes.map(|process| process.node.grpc.clone()));
    let (rate, (stop, stopped)) = (factor * plan.rate, oneshot::channel());
    let noisy = std::thread::spawn(move || offer_to_all(&addresses, rate, stopped));
    let outcome = run_bench(load, |_| {}).await?;
    drop(stop);
    let counts = noisy.join().ok().context("the noisy tenant panicked")??;
    let seconds = began.elapsed().as_secs_f64();
    let phase = Phase {
        ack_ms: ms(outcome.published.acked.latency.p99),
        delivery_ms: ms(outcome.delivered.all.latency.p99),
        acked: counts.acked.get() as f64 / seconds,
        refused: counts.refused.get() as f64 / seconds,
    };
    let cores = cluster.cpu()?.saturating_sub(cpu).as_secs_f64() / seconds;
    print_progress(format!(
        "{factor} times its rate: p99 of an ack {:.1} ms; the nodes use {cores:.2} cores",
        phase.ack_ms
    ));
    Ok(phase)
}

/// Runs the noisy tenant's client on this thread. A real one has its own machine, so the thread runs
/// only on an idle CPU, and only the work that it causes in the nodes delays the others.
fn offer_to_all(addresses: &[String], rate: u32, stopped: oneshot::Receiver<()>) -> Result<Counts> {
    let thread = std::fs::read_link("/proc/thread-self")?;
    let id = thread.file_name().context("the ID of this thread")?;
    let mut chrt = Command::new("chrt");
    let output = chrt.args(["--idle", "--pid", "0"]).arg(id).output();
    ensure!(
        output.context("running chrt")?.status.success(),
        "chrt failed"
    );
    let counts = Counts::default();
    let offers = addresses.iter().map(|node| offer(node, rate, &counts));
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_all().build()?.block_on(async {
        tokio::select! {
            _ = stopped => Ok(()),
            ended = try_join_all(offers) => bail!("the noisy tenant has ended: {ended:?}"),
        }
    })?;
    Ok(counts)
}

/// Sends `rate` messages a second to one node for ever, whatever becomes of them.
async fn offer(address: &str, rate: u32, counts: &Counts) -> Result<()> {
    let mut stream = Stream::open(address).await?;
    let (began, mut ticks, mut sent) = (Instant::now(), tokio::time::interval(TICK), 0);
    loop {
        tokio::select! {
            _ = ticks.tick(), if rate > 0 => {
                let due = (began.elapsed().as_secs_f64() * f64::from(rate)) as u64;
                while sent < due {
                    sent += 1;
                    stream.send(sent, format!("t.noisy.{}", sent % 100))?;
                }
            }
            response = stream.receive() => {
                let count = if response?.1.is_none() { &counts.acked } else { &counts.refused };
                count.set(count.get() + 1);
            }
        }
    }
}
