//! Runs a scripted scenario: a cluster under load, into which a test injects specific faults.

use std::env;
use std::ffi::OsString;
use std::path::PathBuf;
use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_checker::Report;

use crate::logs::{Logs, USUAL};
use crate::plan::Plan;
use crate::run::Load;
use crate::world::World;

/// Set in the child process that runs a scenario.
const TELLS: &str = "FANFARE_SIM_TELLS";
/// Overrides for the scenario's seed, its log file, and its log filter in `RUST_LOG` syntax.
const SEED: &str = "FANFARE_SIM_SEED";
const LOG: &str = "FANFARE_SIM_LOG";
const FILTER: &str = "FANFARE_SIM_FILTER";

/// Runs a scenario under the plan's load, heals all faults, waits, and checks the result. Panics
/// unless the report is clean.
pub fn story(plan: Plan, tell: impl FnOnce(&mut World) -> Result<()> + Send) {
    story_that(plan, tell, |_| Ok(()));
}

/// Like [`story`], with an additional check of the report.
pub fn story_that(
    plan: Plan,
    tell: impl FnOnce(&mut World) -> Result<()> + Send,
    want: impl FnOnce(&Report) -> Result<()> + Send,
) {
    if env::var_os(TELLS).is_none() {
        return tell_alone();
    }
    let text = |name| env::var_os(name).map(OsString::into_string);
    let seed = text(SEED).map(|seed| seed.expect("a number").parse().expect("a number"));
    let plan = Plan {
        seed: seed.unwrap_or(plan.seed),
        ..plan
    };
    let seed = plan.seed;
    crate::tame(seed);
    let filter = text(FILTER).map_or_else(|| USUAL.to_owned(), |it| it.expect("directives"));
    let file = env::var_os(LOG).map(PathBuf::from);
    let logs = Logs::begin(&filter, file.as_deref()).expect("logs can be written");
    // Use a new thread, because its first hash map draws the keys that order all its maps.
    let told = thread::scope(|scope| scope.spawn(|| told(plan, tell, want)).join());
    let (lines, digest) = logs.digest();
    println!("seed {seed}: {lines} log lines, digest {digest:016x}");
    match told {
        Ok(Ok(())) => {}
        Ok(Err(why)) => panic!("{}\n{why:#}", logs.last()),
        Err(_) => panic!("{}\nsomething panicked, see above", logs.last()),
    }
}

/// Reruns the calling test in its own process, where its seed determines all randomness regardless
/// of other tests.
fn tell_alone() {
    let test = thread::current();
    let test = test.name().expect("a test has a thread of its name");
    let own = env::current_exe().expect("this program has a path");
    let ran = Command::new(own)
        .args([test, "--exact", "--nocapture"])
        .env(TELLS, "1")
        .output()
        .expect("this program can be started");
    let said = String::from_utf8_lossy(&ran.stdout);
    let good = ran.status.success() && said.contains("1 passed");
    assert!(good, "{}\n{said}", String::from_utf8_lossy(&ran.stderr));
    println!("{said}");
}

fn told(
    plan: Plan,
    tell: impl FnOnce(&mut World) -> Result<()>,
    want: impl FnOnce(&Report) -> Result<()>,
) -> Result<()> {
    let mut world = World::new(plan);
    world.start().context("the cluster does not begin")?;
    let load = Load::begin(&mut world)?;
    world.pass(Duration::from_secs(2))?;
    tell(&mut world)?;
    crate::random_faults::heal(&mut world)?;
    let calm = world.plan.calm;
    world.pass(calm)?;
    let report = load.judge(world)?.report;
    ensure!(report.is_clean(), "{report}");
    ensure!(report.acked_durable > 0, "nothing was acked\n{report}");
    want(&report)
}
