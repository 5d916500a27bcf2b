//! The randomized test: for each seed a scenario of calls, token changes and faults, against three real nodes.

mod backend;
mod issuer;
mod journal;
mod lines;
mod names;
mod payload;
mod planner;
mod run;
mod scenario;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use futures_util::future::try_join_all;
use parking_lot::Mutex;

use super::plan::Plan;
use super::relay::Relay;
use super::runs::print_line;
use crate::application::Totals;
use backend::Backend;
use names::Names;
use run::{Finished, RunContext, run};
use scenario::Scenario;

const TRANSPORTS: [&str; 6] = ["ws", "sse", "poll", "shortpoll", "tail", "grpc"];
/// The first runs start this far apart, so that their drivers do not all load at once.
const STAGGER: Duration = Duration::from_millis(400);
/// A failure shows at most this many verdicts.
const MAX_SHOWN_VERDICTS: usize = 5;

/// The results of all runs so far.
#[derive(Default)]
struct Summary {
    totals: Totals,
    /// For each transport, how many seeds passed, and which ones failed.
    seeds: BTreeMap<String, (u64, Vec<u64>)>,
}

/// Runs the scenarios of these seeds. Returns whether all passed.
pub async fn run_seeds(plan: &Plan, seeds: RangeInclusive<u64>) -> Result<bool> {
    if let Some(unknown) = plan
        .over
        .iter()
        .find(|name| !TRANSPORTS.contains(&name.as_str()))
    {
        bail!(
            "--over {unknown}: the transports are {}",
            TRANSPORTS.join(", ")
        );
    }
    let scratch = tempfile::tempdir()?;
    let dir = plan.keep.as_deref().unwrap_or(scratch.path());
    ensure!(
        !dir.join("n1").exists(),
        "--keep {}: it holds an earlier run, so choose a new directory",
        dir.display()
    );
    let began = Instant::now();
    let backend = Arc::new(Backend::start(dir).await?);
    let runs = seeds.flat_map(|seed| {
        let turn = seed % plan.over.len() as u64;
        let chosen = (0..)
            .zip(&plan.over)
            .filter(move |(index, _)| !plan.once || *index == turn);
        chosen.map(move |(_, over)| (seed, over.as_str()))
    });
    let (runs, summary) = (Mutex::new(runs), Mutex::default());
    let next = || runs.lock().next();
    let workers = (0..u32::try_from(plan.at_once.max(1))?).map(|number| {
        let (backend, summary, next) = (&backend, &summary, &next);
        async move {
            tokio::time::sleep(STAGGER * number).await;
            work(plan, dir, backend, next, summary).await
        }
    });
    try_join_all(workers).await?;
    let Summary { totals, seeds } = summary.into_inner();
    print_line(totals.to_string().trim_end())?;
    for (over, (passed, failed)) in &seeds {
        let failed = failed.iter().map(|seed| format!(", seed {seed} failed"));
        print_line(&format!(
            "{over}: {passed} seeds passed{}",
            failed.collect::<String>()
        ))?;
    }
    let passed: u64 = seeds.values().map(|(passed, _)| passed).sum();
    let failed: u64 = seeds.values().map(|(_, failed)| failed.len() as u64).sum();
    print_line(&format!(
        "{passed} of {} runs passed in {} s",
        passed + failed,
        began.elapsed().as_secs()
    ))?;
    Ok(passed > 0 && failed == 0)
}

/// Executes runs one at a time, behind a relay of its own.
async fn work<'a>(
    plan: &Plan,
    dir: &Path,
    backend: &Arc<Backend>,
    next: impl Fn() -> Option<(u64, &'a str)>,
    summary: &Mutex<Summary>,
) -> Result<()> {
    let edges = backend.nodes.iter().map(|node| node.edge.clone());
    let ports: Vec<String> = edges
        .chain(backend.nodes.iter().map(|node| node.grpc.clone()))
        .collect();
    let relay = Relay::open(&ports).await?;
    while let Some((seed, over)) = next() {
        let names = Names(format!("{over}{seed}"));
        let slack = Duration::from_secs(plan.slack);
        let context = RunContext {
            driver: &plan.driver,
            over,
            slack,
            backend,
            relay: &relay,
        };
        let began = Instant::now();
        let finished = run(&context, &Scenario::of(seed, &names), &names).await?;
        if plan.keep.is_some() {
            let log = finished.journal.whole() + &finished.errors;
            std::fs::write(dir.join(format!("seed-{seed}-{over}.log")), log)?;
        }
        let failure = explain(&finished)?;
        let label = format!("seed {seed} [{over}]");
        print_line(&match &failure {
            None => format!("ok      {label}: {} s", began.elapsed().as_secs()),
            Some(why) => {
                let driver = plan.driver.replace('\'', r"'\''");
                format!(
                    "FAILED  {label}: {why}To repeat it: fanfare-conform --driver '{driver}' --seeds {seed} --over {over}\n"
                )
            }
        })?;
        let mut summary = summary.lock();
        summary.totals.add(&finished.report.totals);
        let (passed, failed) = summary.seeds.entry(over.to_owned()).or_default();
        match failure {
            None => *passed += 1,
            Some(_) => failed.push(seed),
        }
    }
    Ok(())
}

/// Why a run failed, with the part of its log that shows it. Returns `None` if it passed.
fn explain(finished: &Finished) -> Result<Option<String>> {
    let Finished {
        report,
        error,
        journal,
        errors,
    } = finished;
    let mut text = String::new();
    for violation in report.violations.iter().take(MAX_SHOWN_VERDICTS) {
        writeln!(text, "{violation}")?;
    }
    if let Some(error) = error {
        writeln!(text, "{error:#}")?;
    }
    if text.is_empty() {
        let Some(missing) = report.totals.lacks() else {
            return Ok(None);
        };
        writeln!(text, "it had no {missing}, so it proves nothing")?;
    }
    text += &journal.excerpt(
        report
            .violations
            .first()
            .map_or("client", |first| &first.subject),
    );
    if !errors.is_empty() {
        writeln!(text, "The driver's standard error:\n{errors}")?;
    }
    Ok(Some(text))
}
