//! A day in production, compressed into two hours: a secured cluster under a mixed load, whose
//! retention, values, tokens and scrubs last a minute. The checkers must find nothing, and no node may grow.

mod cycles;
mod rounds;
mod samples;
mod tiers;
mod values;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_client::{Admin, Machine};
use fanfare_tests::certificates::Certificates;
use fanfare_tests::load::print_progress;
use fanfare_tests::operator::run_with_timeout;
use fanfare_tests::process::{Process, Processes, binary};
use fanfare_workload::actions::ActionLoad;
use fanfare_workload::tenants::put_quotas;
use tokio_util::sync::CancellationToken;

use crate::secured::{Issuer, require_tokens, tls_machine};
use crate::testbed::{SHARDS, TIMEOUT, endpoints, ensure_descriptors};

/// The retention of messages, the lifetime of values and tokens, and the interval between scrubs.
const CYCLE: Duration = Duration::from_secs(60);
/// A run must see one cycle of each kind in this many seconds, which makes 50 in two hours.
const SECONDS_PER_CYCLE: u64 = 144;
const STORAGE_NODES: usize = 3;
const MAX_PROBLEMS: usize = 100;

/// These buffers take hours to fill at their default sizes, which would look like a leak.
const SMALL_BUFFERS: [(&str, &str); 4] = [
    ("FANFARE_EDGE__TAIL_BYTES", "8MiB"),
    ("FANFARE_HISTORY__BUDGET", "64MiB"),
    ("FANFARE_LOG__SEGMENT", "4MiB"),
    ("FANFARE_TRACE__BUFFER", "1MiB"),
];

/// The counters that must stay at 0 on every node.
const FAILURES: [&str; 4] = [
    "fanfare_actor_restarts_total",
    "fanfare_history_bad_blocks_total",
    "fanfare_panics_total",
    "fanfare_replicas_diverged_total",
];

/// Hours of mixed load on three storage nodes and an edge node, with tokens and TLS.
///
/// Fails if a checker finds anything, or if a node needs over 10 % more memory, disk, descriptors,
/// threads or time for an ack in the last quarter of the run than in the second.
#[derive(Clone, Debug, clap::Args)]
pub struct SoakPlan {
    /// Duration of the load. Buffers are still filling in a short run, so expect it to report growth.
    #[arg(long, default_value_t = 7_200, value_parser = clap::value_parser!(u64).range(300..))]
    pub seconds: u64,
    /// Topics that exist throughout the run.
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(3_000..=900_000))]
    pub topics: u32,
    /// A new directory for the samples, the logs and the data. Default: a temporary one, which is kept.
    #[arg(long)]
    pub dir: Option<PathBuf>,
}

/// The cluster, and what the run has seen so far.
struct Soak {
    dir: PathBuf,
    length: Duration,
    /// The storage nodes, and then the edge node.
    cluster: Processes,
    certificates: Certificates,
    /// It uses TLS, and renews the backend's tokens.
    machine: Machine,
    /// Everything that is counted must happen at least once.
    counts: RefCell<BTreeMap<&'static str, u64>>,
    problems: RefCell<Vec<String>>,
}

/// Runs the soak and returns its report. Fails with the report if there was a problem.
pub async fn soak(plan: &SoakPlan) -> Result<String> {
    ensure_descriptors(2_000)?;
    let soak = Box::pin(Soak::start(plan)).await?;
    Box::pin(soak.put_rules()).await?;
    print_progress(format!("creating {} topics", plan.topics));
    let [busy, large, quiet] = soak.tiers(plan.topics as usize);
    let created = CancellationToken::new();
    // The quiet topics take long to create, so the rest waits for them.
    let rest = async {
        created.cancelled().await;
        let checked = async {
            tokio::try_join!(
                Box::pin(soak.run_tier(busy, CancellationToken::new())),
                Box::pin(soak.run_tier(large, CancellationToken::new())),
                Box::pin(soak.run_rounds()),
                Box::pin(soak.sample()),
            )
        };
        tokio::select! {
            results = checked => results.map(|(_, _, _, table)| table),
            () = Box::pin(soak.run_cycles()) => unreachable!("the cycles are endless"),
        }
    };
    let quiet = Box::pin(soak.run_tier(quiet, created.clone()));
    let ((), table) = tokio::try_join!(quiet, Box::pin(rest))?;
    soak.check_counts().await?;
    let (dir, counts) = (soak.dir.display(), soak.show_counts());
    let text = format!("{table}\n{counts}\nthe samples and the logs are in {dir}");
    let problems = soak.problems.take();
    ensure!(problems.is_empty(), "{}\n{text}", problems.join("\n"));
    Ok(text)
}

impl Soak {
    async fn start(plan: &SoakPlan) -> Result<Self> {
        let dir = match &plan.dir {
            Some(dir) => dir.clone(),
            None => tempfile::tempdir()?.keep(),
        };
        std::fs::create_dir_all(&dir)
            .with_context(|| format!("cannot create the directory {}", dir.display()))?;
        let is_empty = std::fs::read_dir(&dir)?.next().is_none();
        ensure!(is_empty, "{} is not empty: name a new --dir", dir.display());
        print_progress(format!("starting the nodes in {}", dir.display()));
        let names = ["n1", "n2", "n3", "e1"];
        let certificates = Certificates::make(&dir.join("certificates"), &names)?;
        let prepare = |node: &mut Process| {
            certificates.secure(node);
            require_tokens(node);
            node.envs(SMALL_BUFFERS);
            node.env(
                "FANFARE_HISTORY__SCRUB_EVERY",
                format!("{}s", CYCLE.as_secs()),
            );
        };
        let mut cluster = Processes::start_with(STORAGE_NODES, &dir, SHARDS, prepare).await?;
        let mut edge = cluster.edge(names[STORAGE_NODES])?;
        prepare(&mut edge);
        edge.start_ready().await?;
        cluster.nodes.push(edge);
        let machine = Machine {
            tokens: Arc::new(Issuer::backend(CYCLE)),
            ..tls_machine(&certificates, &cluster)?
        };
        Ok(Self {
            dir,
            length: Duration::from_secs(plan.seconds),
            cluster,
            certificates,
            machine,
            counts: RefCell::default(),
            problems: RefCell::default(),
        })
    }

    async fn put_rules(&self) -> Result<()> {
        let admin = Admin::new(self.machine.clone(), &endpoints(&self.cluster));
        Box::pin(ActionLoad::put_rules(&admin)).await?;
        Box::pin(put_quotas(&admin)).await?;
        self.fanfare("quota set t.*.> --bytes 256MiB --topics 1000000 --rate 1000")
            .await?;
        let age = format!("{}s", CYCLE.as_secs());
        for pattern in ["t.probe.>", "tenant.>", "feed.>", "run.*", "board.*"] {
            let rules = format!("--retain-age {age} --forget-after {age}");
            self.fanfare(&format!("topic set {pattern} {rules}"))
                .await?;
        }
        let rules = format!("--state shared --value-age {age} --retain-age {age}");
        self.fanfare(&format!("topic set {} {rules}", values::PATTERN))
            .await?;
        Ok(Box::pin(admin.await_rules()).await?)
    }

    /// Runs a command in the run's directory, as an operator would.
    async fn fanfare(&self, line: &str) -> Result<()> {
        let first = &self.cluster.nodes[0];
        let mut command = Command::new(std::path::absolute(binary()?)?);
        command.args(line.split(' ')).current_dir(&self.dir);
        command.env("FANFARE_URL", format!("https://{}", first.node.edge));
        command.env("FANFARE_GRPC", format!("https://{}", first.node.grpc));
        command.env("FANFARE_OPS", format!("http://{}", first.ops));
        command.env("FANFARE_CA", std::path::absolute(self.certificates.ca())?);
        command.env("FANFARE_TOKEN", Issuer::backend(TIMEOUT).sign());
        let output = run_with_timeout(command, &format!("fanfare {line}"), TIMEOUT).await?;
        output.done().map(drop)
    }

    fn count(&self, name: &'static str, more: u64) {
        *self.counts.borrow_mut().entry(name).or_default() += more;
    }

    fn show_counts(&self) -> String {
        let counts = self.counts.borrow();
        let counts = counts.iter().map(|(name, count)| format!("{count} {name}"));
        Vec::from_iter(counts).join(", ")
    }

    /// Records why the run fails. It continues, because the other results are still of use.
    fn problem(&self, text: String) {
        let mut problems = self.problems.borrow_mut();
        if problems.len() < MAX_PROBLEMS {
            print_progress(format!("PROBLEM: {text}"));
            problems.push(text);
        }
    }

    /// Reports what has failed inside the nodes, and what the run has not exercised enough.
    async fn check_counts(&self) -> Result<()> {
        for node in &self.cluster.nodes {
            let refusals = node.metric(r#"fanfare_quota_refusals_total{limit="bytes"}"#);
            self.count("refusals for a quota", refusals.await? as u64);
            for name in FAILURES {
                let value = node.metric(name).await?;
                if value > 0.0 {
                    self.problem(format!("{name} is {value} on {}", node.name));
                }
            }
        }
        let cycles = self.length.as_secs() / SECONDS_PER_CYCLE;
        for (name, count) in self.counts.borrow().iter() {
            let wanted = if cycles::NAMES.contains(name) {
                cycles
            } else {
                1
            };
            if *count < wanted {
                self.problem(format!("there were only {count} {name}, of {wanted}"));
            }
        }
        Ok(())
    }
}
