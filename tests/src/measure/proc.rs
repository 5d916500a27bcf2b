//! Reads a process's memory and CPU time, and sets its CPU affinity.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_bench as bench;
use fanfare_host::descriptor_limit;

/// Resident memory of a process, in bytes.
pub fn resident(pid: u32) -> Result<u64> {
    Ok(bench::resident(pid)?)
}

/// CPU time of a process, all its threads, in user and kernel mode.
pub fn cpu(pid: u32) -> Result<Duration> {
    Ok(bench::cpu(pid)?)
}

/// Fails early if the descriptor limit is too low for this many connections, including the reserve
/// that a node keeps.
pub fn room_for(connections: usize) -> Result<()> {
    let wanted = (connections + 4_096).min(connections * 4 / 3) + 256;
    let most = descriptor_limit().and_then(|most| usize::try_from(most).ok());
    ensure!(
        most.is_none_or(|most| most >= wanted),
        "{connections} connections need {wanted} open files, and the system allows {}: say `ulimit -n {wanted}` in \
         this shell first; if that is refused, raise the hard limit (`ulimit -Hn`), or take fewer",
        most.unwrap_or(0)
    );
    Ok(())
}

/// Binds all threads of a process to one CPU.
pub fn pin(pid: u32, cpu: usize) -> Result<()> {
    let output = Command::new("taskset")
        .args(["-a", "-c", "-p", &cpu.to_string(), &pid.to_string()])
        .output()
        .context("taskset (of util-linux) is needed to bind a process to a CPU")?;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}
