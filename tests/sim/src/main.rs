//! `fanfare-sim` runs seeds, each in its own process, and prints their results and how to reproduce
//! a failure.

use std::path::PathBuf;
use std::process::{Command, ExitCode};
use std::sync::atomic::{AtomicU64, Ordering};

use fanfare_sim::history::{Activity, History};
use fanfare_sim::logs::{DEFAULT, Logs};
use fanfare_sim::plan::Plan;
use fanfare_sim::run::run;
use parking_lot::Mutex;

const USAGE: &str = "fanfare-sim SEED [--log FILE] [--filter DIRECTIVES] | --count N [--jobs J]

Simulates the run that the seed determines, and verifies it. Exits with 0 if there is no violation.
  --log FILE     write all log lines to this file
  --filter F     log filter, in RUST_LOG syntax
  --count N      run N seeds starting at SEED, each in its own process
  --jobs J       run J seeds in parallel; default 1";

struct Args {
    seed: u64,
    log: Option<PathBuf>,
    filter: String,
    count: Option<u64>,
    jobs: usize,
}

fn args() -> Option<Args> {
    let mut given = std::env::args().skip(1);
    let mut args = Args {
        seed: given.next()?.parse().ok()?,
        log: None,
        filter: DEFAULT.to_owned(),
        count: None,
        jobs: 1,
    };
    while let Some(flag) = given.next() {
        let value = given.next()?;
        match flag.as_str() {
            "--log" => args.log = Some(value.into()),
            "--filter" => args.filter = value,
            "--count" => args.count = Some(value.parse().ok()?),
            "--jobs" => args.jobs = value.parse().ok()?,
            _ => return None,
        }
    }
    Some(args)
}

fn main() -> ExitCode {
    let Some(args) = args() else {
        eprintln!("{USAGE}");
        return ExitCode::from(2);
    };
    match args.count {
        Some(count) => several(args.seed, count, args.jobs),
        None => one(&args),
    }
}

/// Runs each seed in its own process.
fn several(first: u64, count: u64, jobs: usize) -> ExitCode {
    let own = std::env::current_exe().expect("this program has a path");
    let next = AtomicU64::new(first);
    let failed = Mutex::new(Vec::new());
    let histories = Mutex::new(Vec::new());
    let work = || loop {
        let seed = next.fetch_add(1, Ordering::Relaxed);
        if seed >= first + count {
            return;
        }
        let ran = Command::new(&own).arg(seed.to_string()).output();
        let ran = ran.expect("this program can be started");
        histories
            .lock()
            .extend(History::find_in(&String::from_utf8_lossy(&ran.stdout)));
        if !ran.status.success() {
            let mut failed = failed.lock();
            failed.push(seed);
            println!("{}", String::from_utf8_lossy(&ran.stderr));
            println!("{}", String::from_utf8_lossy(&ran.stdout));
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..jobs.max(1) {
            scope.spawn(work);
        }
    });
    let (histories, mut activity) = (histories.into_inner(), Activity::default());
    histories.iter().for_each(|one| activity += one.activity);
    let large = histories.iter().filter(|one| one.ratio >= 10).count();
    println!("{large} of {count} seeds had a history of at least ten times the memory budget");
    println!("in all: {activity}");
    let failed = failed.into_inner();
    if !failed.is_empty() {
        println!("failed seeds: {failed:?}");
    }
    println!(
        "{} passed, {} failed",
        count - failed.len() as u64,
        failed.len()
    );
    match failed.is_empty() {
        true => ExitCode::SUCCESS,
        false => ExitCode::FAILURE,
    }
}

fn one(args: &Args) -> ExitCode {
    let seed = args.seed;
    // This must come first, because a thread's first hash map draws the keys that order all its
    // maps.
    fanfare_sim::seed_process(seed);
    let logs = match Logs::begin(&args.filter, args.log.as_deref()) {
        Ok(logs) => logs,
        Err(why) => {
            eprintln!("cannot write logs: {why}");
            return ExitCode::from(2);
        }
    };
    // A panicking node may end the process before anything else is printed.
    let usual = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        usual(info);
        eprintln!("seed {seed} FAILED; repeat it: just sim {seed}");
    }));
    let plan = Plan::of_seed(seed);
    let ended = std::panic::catch_unwind(|| run(plan.clone()));
    let (lines, digest) = logs.digest();
    let text = match &ended {
        Ok(Ok(outcome)) if outcome.report.is_clean() => {
            println!("seed {seed}: clean, {lines} log lines, digest {digest:016x}\n{outcome}");
            return ExitCode::SUCCESS;
        }
        Ok(Ok(outcome)) => outcome.to_string(),
        Ok(Err(why)) => format!("{why:#}"),
        Err(_) => "something panicked; the message is on stderr".to_owned(),
    };
    println!("{}", logs.last());
    println!("seed {seed} FAILED, {lines} log lines, digest {digest:016x}\n{text}\n{plan}");
    println!("repeat it: just sim {seed}");
    ExitCode::FAILURE
}
