//! A short run of each common load, so that two binaries can be compared on all of them. It is also
//! most of what `deploy/optimize` records for the compiler.

use std::time::Duration;

use anyhow::{Context as _, Result};
use fanfare_bench::{Pace, Plan};
use fanfare_client::{Class, RuleLayer, Transport, Via};
use fanfare_tests::load::{print_progress, status};
use fanfare_tests::process::{Process, Processes};
use fanfare_tests::wire::session::TRANSPORTS;

use crate::testbed::{SHARDS, TIMEOUT, endpoints, ensure_descriptors, run_bench};

const SUBSCRIBERS: usize = 300;

/// CPU time of a delivery under each common load, on all transports.
#[derive(Clone, Debug, clap::Args)]
pub struct LoadsPlan {
    /// Storage nodes. Ephemeral topics are measured only on a single node.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..))]
    pub nodes: u8,
    /// Duration of each load.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..))]
    pub seconds: u64,
}

/// The name of a load, and how it differs from messages of 128 B over gRPC, each to one WebSocket.
type Load = (&'static str, fn(&mut Plan));

const LOADS: [Load; 8] = [
    ("a low rate", |plan| plan.pace = Pace::Rate(200.0)),
    ("short polls", |plan| {
        (plan.pace, plan.topics, plan.subscribers) = (Pace::Rate(10.0), 4, 100);
        (plan.transports, plan.poll_every) = (vec![Transport::Poll], Duration::from_millis(1));
    }),
    ("reconnecting subscribers", |plan| {
        (plan.pace, plan.topics) = (Pace::Rate(100.0), 10);
        (plan.transports, plan.drop_every) = (TRANSPORTS.to_vec(), Some(Duration::from_secs(1)));
    }),
    ("fan-out", |plan| {
        (plan.pace, plan.topics) = (Pace::Rate(100.0), 1);
        (plan.via, plan.transports) = (vec![Via::Ws], TRANSPORTS.to_vec());
    }),
    ("ephemeral topics", |plan| {
        (plan.via, plan.publishers) = (vec![Via::Grpc, Via::Http, Via::Ws], 24);
        plan.rules = Some(RuleLayer {
            class: Some(Class::Ephemeral),
            ..RuleLayer::default()
        });
    }),
    ("HTTP workers", |plan| {
        (plan.via, plan.publishers, plan.pace) = (vec![Via::Http], 32, Pace::InFlight(32));
        plan.payload = (128, 2 << 10);
    }),
    ("large messages", |plan| plan.payload = (4 << 10, 32 << 10)),
    ("full load", |plan| plan.pace = Pace::InFlight(1_024)),
];

/// Runs the measurement and returns its report. Fails if a message is missing.
pub async fn loads(plan: &LoadsPlan) -> Result<String> {
    ensure_descriptors(2 * SUBSCRIBERS)?;
    let dir = tempfile::tempdir()?;
    let cluster = Processes::start_with(plan.nodes.into(), dir.path(), SHARDS, |_| {}).await?;
    status::until_stable(&cluster, TIMEOUT).await?;
    let mut lines = Vec::new();
    for (name, adjust) in LOADS {
        let mut load = Plan {
            pace: Pace::InFlight(96),
            topics: SUBSCRIBERS,
            keep_topics: true,
            subscribers: SUBSCRIBERS,
            warmup: Duration::from_secs(1),
            time: Duration::from_secs(plan.seconds),
            servers: cluster.nodes.iter().filter_map(Process::pid).collect(),
            ..Plan::new(endpoints(&cluster))
        };
        adjust(&mut load);
        // A new cluster balances its leaders, which ends ephemeral streams with a gap.
        let class = load.rules.as_ref().and_then(|rules| rules.class);
        if plan.nodes > 1 && class == Some(Class::Ephemeral) {
            continue;
        }
        print_progress(format!("measuring {name}"));
        let outcome = run_bench(load, |_| {}).await.context(name)?;
        let cpu = outcome.cpu_per_delivery();
        let cpu = cpu.with_context(|| format!("{name}: nothing was delivered"))?;
        lines.push(format!(
            "{name}: {:.0} messages a second, and {cpu:.1?} of the nodes' CPU for each delivery",
            outcome.published.acked.rate
        ));
    }
    Ok(lines.join("\n"))
}
