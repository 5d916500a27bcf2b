//! Samples what each node uses, writes that to `samples.csv`, and compares the last quarter of the run
//! with the second. The first quarter is left out, because buffers and caches fill in it.

use std::cell::RefCell;
use std::fs::{self, File};
use std::io::Write as _;
use std::time::Duration;

use anyhow::{Context as _, Result};
use fanfare_bench::{Latency, histogram, record_latency};
use fanfare_client::{Draft, PublishOptions, Publisher, Via};
use fanfare_tests::files;
use fanfare_tests::load::print_progress;
use fanfare_tests::process::Process;
use futures_util::future::try_join_all;
use hdrhistogram::Histogram;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::Soak;
use crate::testbed::{mib, ms};

const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
const SAMPLES_PER_PROGRESS: u64 = 12;
const PROBE_INTERVAL: Duration = Duration::from_millis(200);
/// The probes use this many topics, so that they reach every shard.
const PROBE_TOPICS: u64 = 64;
const MAX_GROWTH: f64 = 0.1;
const FIGURES: [&str; 5] = ["memory_mib", "disk_mib", "descriptors", "threads", "p99_ms"];

/// All of [`FIGURES`] but the last.
type Resources = [f64; 4];

/// The samples of one node in one quarter of the run.
struct Quarter {
    sums: Resources,
    samples: u32,
    acks: Histogram<u64>,
}

impl Quarter {
    fn new() -> Self {
        Self {
            sums: [0.0; 4],
            samples: 0,
            acks: histogram(),
        }
    }

    fn add(&mut self, used: Resources, acks: &Histogram<u64>) {
        for (sum, value) in self.sums.iter_mut().zip(used) {
            *sum += value;
        }
        self.samples += 1;
        self.acks += acks;
    }

    /// Returns the mean of each resource, and the p99 of all acks.
    fn figures(&self) -> [f64; 5] {
        let [memory, disk, descriptors, threads] =
            self.sums.map(|sum| sum / f64::from(self.samples));
        [memory, disk, descriptors, threads, p99(&self.acks)]
    }
}

fn p99(acks: &Histogram<u64>) -> f64 {
    ms(Latency::of(acks).p99)
}

fn resources(node: &Process) -> Result<Resources> {
    let pid = node.pid().context("not running")?;
    let count =
        |what: &str| fs::read_dir(format!("/proc/{pid}/{what}")).map(|all| all.count() as f64);
    let disk = files::size(&files::all(&node.data())?)?;
    Ok([
        mib(node.resident()?),
        mib(disk),
        count("fd")?,
        count("task")?,
    ])
}

impl Soak {
    /// Samples for the length of the run, and returns the comparison as a table.
    pub(super) async fn sample(&self) -> Result<String> {
        let nodes = &self.cluster.nodes;
        let acks = Vec::from_iter(nodes.iter().map(|_| RefCell::new(histogram())));
        let probes = nodes.iter().zip(&acks);
        let probes = probes.map(|(node, acks)| Box::pin(self.probe(node, acks)));
        tokio::select! {
            table = self.record_samples(&acks) => table,
            failed = try_join_all(probes) => Err(failed.expect_err("the probes are endless")),
        }
    }

    /// Measures acks through one node. The buckets of its own histogram are too wide for a change of 10 %.
    async fn probe(&self, node: &Process, acks: &RefCell<Histogram<u64>>) -> Result<()> {
        let options = PublishOptions {
            via: Via::Http,
            ..PublishOptions::default()
        };
        let publisher =
            Publisher::start(self.machine.clone(), node.node.endpoints("http"), options);
        let (mut tick, mut n) = (interval(PROBE_INTERVAL), 0);
        loop {
            let due = tick.tick().await;
            n = (n + 1) % PROBE_TOPICS;
            let draft = Draft::new(
                format!("t.probe.{n}").parse()?,
                "text/plain".parse()?,
                "probe",
            );
            if let Err(why) = Box::pin(publisher.publish(draft)).await {
                self.problem(format!("a message through {}: {why}", node.name));
            }
            record_latency(&mut acks.borrow_mut(), due.elapsed());
        }
    }

    async fn record_samples(&self, acks: &[RefCell<Histogram<u64>>]) -> Result<String> {
        let nodes = &self.cluster.nodes;
        let mut file = File::create(self.dir.join("samples.csv"))?;
        writeln!(file, "second,node,{}", FIGURES.join(","))?;
        let four = || std::array::from_fn(|_| Quarter::new());
        let mut quarters: Vec<[Quarter; 4]> = nodes.iter().map(|_| four()).collect();
        let (began, cpu_before) = (Instant::now(), self.cpu()?);
        let cores = || anyhow::Ok((self.cpu()? - cpu_before).div_duration_f64(began.elapsed()));
        let mut tick = interval(SAMPLE_INTERVAL);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        for turn in 1_u64.. {
            tick.tick().await;
            let (second, length) = (began.elapsed().as_secs(), self.length.as_secs());
            if second >= length {
                break;
            }
            let mut memory = Vec::new();
            for ((node, acks), quarters) in nodes.iter().zip(acks).zip(&mut quarters) {
                let used =
                    resources(node).with_context(|| format!("{}:\n{}", node.name, node.tail()))?;
                let acks = acks.replace(histogram());
                let columns = used.map(|value| format!("{value:.2}")).join(",");
                writeln!(file, "{second},{},{columns},{:.2}", node.name, p99(&acks))?;
                quarters[(second * 4 / length) as usize].add(used, &acks);
                memory.push(used[0]);
            }
            if turn.is_multiple_of(SAMPLES_PER_PROGRESS) {
                let (cores, counts) = (cores()?, self.show_counts());
                print_progress(format!(
                    "{second:>4}/{length} s   {cores:.2} cores   {memory:.0?} MiB   {counts}"
                ));
            }
        }
        let table = self.compare(&quarters);
        Ok(format!(
            "{table}\nthe nodes and the clients used {:.2} cores",
            cores()?
        ))
    }

    /// Returns the CPU time of the nodes and of this process.
    fn cpu(&self) -> Result<Duration> {
        Ok(self.cluster.cpu()? + fanfare_bench::cpu(std::process::id())?)
    }

    fn compare(&self, quarters: &[[Quarter; 4]]) -> String {
        let mut rows = vec!["node figure       second quarter  last quarter  change".to_owned()];
        for (Process { name, .. }, [_, second, _, last]) in self.cluster.nodes.iter().zip(quarters)
        {
            let pairs = second.figures().into_iter().zip(last.figures());
            for (figure, (before, after)) in FIGURES.into_iter().zip(pairs) {
                // An edge node uses no disk.
                let growth = if after > 0.0 {
                    after / before - 1.0
                } else {
                    0.0
                };
                let percent = growth * 100.0;
                rows.push(format!(
                    "{name:<4} {figure:<12} {before:>14.2} {after:>13.2} {percent:>+5.1} %"
                ));
                if growth > MAX_GROWTH {
                    self.problem(format!("{figure} of {name} has grown by {percent:.1} %"));
                }
            }
        }
        rows.join("\n")
    }
}
