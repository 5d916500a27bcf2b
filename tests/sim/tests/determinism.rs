//! Tests that the simulation is deterministic: one seed must produce identical logs in two
//! processes. If this fails, no other failure can be reproduced.

use std::process::Command;

/// All log lines of nodes, clients, openraft, HTTP/2 and the network. tokio's own are excluded,
/// because they contain memory addresses.
const ALL: &str = "trace,runtime=off,tokio=off";

/// Runs a seed, and returns the summary with its line count and digest.
fn output_of(seed: u64) -> String {
    let ran = Command::new(env!("CARGO_BIN_EXE_fanfare-sim"))
        .args([&seed.to_string(), "--filter", ALL])
        .output()
        .expect("the simulation runs");
    let printed = String::from_utf8_lossy(&ran.stdout);
    assert!(ran.status.success(), "seed {seed} fails: just sim {seed}");
    printed.lines().next().unwrap_or_default().to_owned()
}

#[test]
fn one_seed_says_the_same_in_two_processes() {
    let (one, other) = (output_of(1), output_of(1));
    assert!(one.contains("log lines, digest"), "{one}");
    assert_eq!(
        one, other,
        "two runs differ; see where: just sim 1 --filter {ALL} --log FILE, twice, then cmp"
    );
    println!("{one}, twice");
}
