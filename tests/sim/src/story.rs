//! Runs a scripted scenario: a cluster under load, into which a test injects specific faults.

use std::env;
use std::ffi::OsString;
use std::path::PathBuf;
use std::process::Command;
use std::thread;

use anyhow::{Result, ensure};
use fanfare_checker::Report;

use crate::logs::{DEFAULT, Logs};
use crate::plan::Plan;
use crate::run;
use crate::world::World;

/// Set in the child process that runs a scenario.
const CHILD: &str = "FANFARE_SIM_CHILD";
/// Overrides for the scenario's seed, its log file, and its log filter in `RUST_LOG` syntax.
const SEED: &str = "FANFARE_SIM_SEED";
const LOG: &str = "FANFARE_SIM_LOG";
const FILTER: &str = "FANFARE_SIM_FILTER";

/// Runs a scenario under the plan's load, heals all faults, waits, and checks the result. Panics
/// unless the report is clean.
pub fn story(plan: Plan, script: impl FnOnce(&mut World) -> Result<()> + Send) {
    story_that(plan, script, |_| Ok(()));
}

/// Like [`story`], with an additional check of the report.
pub fn story_that(
    plan: Plan,
    script: impl FnOnce(&mut World) -> Result<()> + Send,
    want: impl FnOnce(&Report) -> Result<()> + Send,
) {
    seeded(plan.seed, |seed| {
        run_script(Plan { seed, ..plan }, script, want)
    });
}

/// Runs a scenario in a process whose randomness follows from a seed. Panics if it fails.
pub fn seeded(default_seed: u64, scenario: impl FnOnce(u64) -> Result<()> + Send) {
    if env::var_os(CHILD).is_none() {
        return rerun_alone();
    }
    let text = |name| env::var_os(name).map(OsString::into_string);
    let seed = text(SEED).map(|seed| seed.expect("a number").parse().expect("a number"));
    let seed = seed.unwrap_or(default_seed);
    crate::seed_process(seed);
    let filter = text(FILTER).map_or_else(|| DEFAULT.to_owned(), |it| it.expect("directives"));
    let file = env::var_os(LOG).map(PathBuf::from);
    let logs = Logs::begin(&filter, file.as_deref()).expect("logs can be written");
    // Use a new thread, because its first hash map draws the keys that order all its maps.
    let result = thread::scope(|scope| scope.spawn(|| scenario(seed)).join());
    let (lines, digest) = logs.digest();
    println!("seed {seed}: {lines} log lines, digest {digest:016x}");
    match result {
        Ok(Ok(())) => {}
        Ok(Err(why)) => panic!("{}\n{why:#}", logs.last()),
        Err(_) => panic!("{}\nsomething panicked, see above", logs.last()),
    }
}

/// Reruns the calling test in its own process, where its seed determines all randomness regardless
/// of other tests.
fn rerun_alone() {
    let test = thread::current();
    let test = test.name().expect("a test has a thread of its name");
    let own = env::current_exe().expect("this program has a path");
    // With more threads the test harness waits with a timeout, which spins on the simulated clock.
    let ran = Command::new(own)
        .args([test, "--exact", "--nocapture", "--test-threads=1"])
        .env(CHILD, "1")
        .output()
        .expect("this program can be started");
    let stdout = String::from_utf8_lossy(&ran.stdout);
    let good = ran.status.success() && stdout.contains("1 passed");
    assert!(good, "{}\n{stdout}", String::from_utf8_lossy(&ran.stderr));
    println!("{stdout}");
}

fn run_script(
    plan: Plan,
    script: impl FnOnce(&mut World) -> Result<()>,
    want: impl FnOnce(&Report) -> Result<()>,
) -> Result<()> {
    let (mut world, load) = run::start(plan)?;
    script(&mut world)?;
    crate::random_faults::heal(&mut world)?;
    world.pass(world.plan.settle)?;
    let report = load.finish(world)?.report;
    ensure!(report.is_clean(), "{report}");
    ensure!(report.acked_durable > 0, "nothing was acked\n{report}");
    want(&report)
}
