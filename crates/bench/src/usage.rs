//! Reads the CPU time and memory of processes from `/proc`, and tracks them during a run.

use std::io;
use std::time::Duration;

use fanfare_host::system::read_process_file;

use super::outcome::ResourceUsage;

/// Returns the user and kernel CPU time of all threads of a process, with a resolution of 10 ms.
pub fn cpu(pid: u32) -> io::Result<Duration> {
    let stat = read_process_file(pid, "stat")?;
    // The name, in parentheses, may contain spaces. utime and stime are the 14th and 15th fields.
    let fields = stat.rsplit_once(')').map_or("", |split| split.1);
    let mut ticks = fields.split_whitespace().skip(11).map(str::parse::<u64>);
    match (ticks.next(), ticks.next()) {
        (Some(Ok(user)), Some(Ok(kernel))) => Ok(Duration::from_millis((user + kernel) * 10)),
        _ => Err(format_error("stat", pid)),
    }
}

/// Returns the resident memory of a process, in bytes.
pub fn resident(pid: u32) -> io::Result<u64> {
    let status = read_process_file(pid, "status")?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kib = line.and_then(|line| line.trim_end_matches("kB").trim().parse::<u64>().ok());
    kib.map(|kib| kib * 1_024)
        .ok_or_else(|| format_error("status", pid))
}

fn format_error(file: &str, pid: u32) -> io::Error {
    let why = format!("the file /proc/{pid}/{file} is not as Linux writes it");
    io::Error::new(io::ErrorKind::InvalidData, why)
}

/// Tracks the resource usage of processes over an interval. A process that exits keeps its last
/// sample.
pub(super) struct Usage(Vec<(u32, Duration, ResourceUsage)>);

impl Usage {
    /// Starts the interval.
    pub(super) fn begin(pids: &[u32]) -> io::Result<Self> {
        let begin = |pid: &u32| {
            let used = ResourceUsage {
                cpu: Duration::ZERO,
                resident: resident(*pid)?,
            };
            Ok((*pid, cpu(*pid)?, used))
        };
        Ok(Self(pids.iter().map(begin).collect::<io::Result<_>>()?))
    }

    /// Takes another sample.
    pub(super) fn sample(&mut self) {
        for (pid, began, used) in &mut self.0 {
            if let (Ok(cpu), Ok(resident)) = (cpu(*pid), resident(*pid)) {
                used.cpu = cpu.saturating_sub(*began);
                used.resident = used.resident.max(resident);
            }
        }
    }

    /// Returns the usage so far, by process ID.
    pub(super) fn used(&self) -> Vec<(u32, ResourceUsage)> {
        self.0.iter().map(|(pid, _, used)| (*pid, *used)).collect()
    }
}

#[cfg(test)]
mod tests;
