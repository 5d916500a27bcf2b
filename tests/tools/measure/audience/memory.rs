//! Measures memory, and keeps the run from exhausting it.

use std::cell::Cell;
use std::convert::Infallible;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

/// What a connection may still take once messages flow, in socket buffers and in its node.
const GROWTH_PER_CONNECTION: u64 = 1_536;
/// Room for the connections that are being opened, and for the noise of other programs.
const MARGIN: u64 = 256 << 20;
/// Generous sizes of three idle storage nodes, and of an edge node with its process of clients.
const STORAGE_NODES: u64 = 256 << 20;
const EDGE_NODE: u64 = 24 << 20;
/// Memory would have to fill at 2.5 GiB a second to use up the margin between two checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Keeps a number of bytes free, and records the extremes that it sees.
pub(super) struct Guard {
    floor: u64,
    pub(super) least_free: Cell<u64>,
    pub(super) most_tcp_pages: Cell<u64>,
}

impl Guard {
    pub(super) fn new(floor: u64) -> Self {
        Self {
            floor,
            least_free: Cell::new(u64::MAX),
            most_tcp_pages: Cell::new(0),
        }
    }

    pub(super) fn ensure_room_for_nodes(&self, edges: usize) -> Result<()> {
        let needed = self.floor + MARGIN + STORAGE_NODES + EDGE_NODE * edges as u64;
        let free = free()?;
        ensure!(
            free.bytes >= needed,
            "{free}, but {edges} edge nodes and --keep-free need {} MiB: free some memory, or lower --connections or --keep-free",
            needed >> 20
        );
        Ok(())
    }

    /// Returns why no connection may be added to this many, if that is so.
    pub(super) fn limit(&self, connections: u32) -> Result<Option<String>> {
        let needed = self.floor + MARGIN + GROWTH_PER_CONNECTION * u64::from(connections);
        let free = free()?;
        let reason = || format!("memory ({free}, and the run reserves {} MiB)", needed >> 20);
        Ok((free.bytes < needed).then(reason))
    }

    /// Fails as soon as too little memory is free.
    pub(super) async fn watch(&self) -> Result<Infallible> {
        loop {
            let free = free()?;
            ensure!(
                free.bytes >= self.floor,
                "aborted, because {free}: stop other programs, or use fewer connections"
            );
            self.least_free.update(|least| least.min(free.bytes));
            // The line for TCP is the first with this word.
            let sockets = read(Path::new("/proc/net/sockstat")).unwrap_or_default();
            let pages = number_after(&sockets, "mem").unwrap_or(0);
            self.most_tcp_pages.update(|most| most.max(pages));
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}

/// The free memory of the machine or of a cgroup, whichever has the least.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Free {
    bytes: u64,
    of: &'static str,
}

impl std::fmt::Display for Free {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the {} has {} MiB free", self.of, self.bytes >> 20)
    }
}

pub(super) fn free() -> Result<Free> {
    free_of(&read).context("cannot read /proc/meminfo: this command needs Linux")
}

fn free_of(read: &dyn Fn(&Path) -> Option<String>) -> Option<Free> {
    let info = read(Path::new("/proc/meminfo"))?;
    // The kernel counts the inodes and directory entries of open sockets as reclaimable, and so as
    // available. That is about 2 GiB too much with a million connections.
    let pinned = number_after(&info, "SReclaimable:")?;
    let bytes = number_after(&info, "MemAvailable:")?.saturating_sub(pinned) << 10;
    let machine = Free {
        bytes,
        of: "machine",
    };
    let groups = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
    let groups = groups.lines().filter_map(|line| free_in_cgroup(line, read));
    Some(groups.fold(machine, Free::min))
}

/// Looks at a cgroup and its ancestors. `line` has the form `NUMBER:CONTROLLERS:PATH`.
fn free_in_cgroup(line: &str, read: &dyn Fn(&Path) -> Option<String>) -> Option<Free> {
    let (controllers, group) = line.split_once(':')?.1.split_once(":/")?;
    let (limit, usage, cache) = match controllers {
        "" => ("max", "current", "inactive_file"),
        "memory" => ("limit_in_bytes", "usage_in_bytes", "total_inactive_file"),
        _ => return None,
    };
    let root = Path::new("/sys/fs/cgroup").join(controllers);
    let free = Path::new(group).ancestors().filter_map(|group| {
        let file = |name| read(&root.join(group).join(format!("memory.{name}")));
        let number = |name| file(name)?.trim().parse::<u64>().ok();
        let limit = number(limit)?;
        let cache = file("stat").and_then(|stat| number_after(&stat, cache));
        let used = number(usage)?.saturating_sub(cache.unwrap_or(0));
        Some(limit.saturating_sub(used))
    });
    free.min().map(|bytes| Free {
        bytes,
        of: "cgroup",
    })
}

/// Returns a row of `/proc/meminfo` in bytes.
pub(super) fn of_machine(row: &str) -> Result<u64> {
    bytes_in("/proc/meminfo", row)
}

/// Returns the bytes of a process without its code, which all nodes share.
pub(super) fn of_process(pid: u32) -> Result<u64> {
    bytes_in(&format!("/proc/{pid}/status"), "RssAnon:")
}

fn bytes_in(path: &str, row: &str) -> Result<u64> {
    let kib = read(Path::new(path)).and_then(|text| number_after(&text, row));
    Ok(kib.with_context(|| format!("{path} lacks {row}"))? << 10)
}

fn read(path: &Path) -> Option<String> {
    std::fs::read_to_string(path).ok()
}

fn number_after(text: &str, name: &str) -> Option<u64> {
    let mut words = text.split_ascii_whitespace();
    words.find(|word| *word == name)?;
    words.next()?.parse().ok()
}

#[cfg(test)]
mod tests;
