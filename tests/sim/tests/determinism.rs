//! Tests that the simulation is deterministic: one seed must produce identical logs in two
//! processes. If this fails, no other failure can be reproduced.

use std::process::Command;

/// All log lines of nodes, clients, openraft, HTTP/2 and the network. tokio's own are excluded,
/// because they contain memory addresses.
const ALL: &str = "trace,runtime=off,tokio=off";
/// Formatting all lines takes several times as long as the run, so only `FULL=1` compares them.
const DEBUG: &str = "debug,runtime=off,tokio=off,openraft=warn,h2=off";

/// Runs a seed, and returns the line count and digest of its log, and the checker's report.
fn output_of(seed: u64, filter: &str) -> String {
    let ran = Command::new(env!("CARGO_BIN_EXE_fanfare-sim"))
        .args([&seed.to_string(), "--filter", filter])
        .output()
        .expect("the simulation runs");
    let printed = String::from_utf8_lossy(&ran.stdout);
    assert!(ran.status.success(), "seed {seed} fails: just sim {seed}");
    printed.into_owned()
}

#[test]
fn one_seed_says_the_same_in_two_processes() {
    let is_full = std::env::var_os("FULL").is_some_and(|full| !full.is_empty());
    let filter = if is_full { ALL } else { DEBUG };
    let (one, other) = (output_of(1, filter), output_of(1, filter));
    assert!(one.contains("log lines, digest"), "{one}");
    assert_eq!(
        one, other,
        "two runs differ; see where: just sim 1 --filter {filter} --log FILE, twice, then cmp"
    );
    println!("twice: {one}");
}
