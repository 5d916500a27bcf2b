//! The memory usage and limit of this process. They are only available on Linux.

use std::path::{Path, PathBuf};

/// The memory usage and limit of the process, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryUse {
    pub resident: u64,
    /// The lowest of the cgroup limits and the machine's total memory.
    pub most: u64,
}

#[expect(
    clippy::disallowed_methods,
    reason = "this module reads the system's resource usage"
)]
fn read(path: &Path) -> Option<String> {
    std::fs::read_to_string(path).ok()
}

/// Returns the memory usage and limit of this process.
pub fn memory_use() -> Option<MemoryUse> {
    cfg!(target_os = "linux").then(|| memory_of(&read))?
}

impl MemoryUse {
    /// Measures the usage again, and keeps the limit, which takes several files to find.
    pub fn refreshed(self) -> Option<Self> {
        let resident = resident(&read)?;
        Some(Self { resident, ..self })
    }
}

/// File-backed pages are not counted, because the kernel reclaims them under memory pressure.
fn resident(read: &dyn Fn(&Path) -> Option<String>) -> Option<u64> {
    number(&read(Path::new("/proc/self/status"))?, "RssAnon:")?.checked_mul(1 << 10)
}

/// Returns the first number in the line that starts with `name`.
fn number(text: &str, name: &str) -> Option<u64> {
    let row = text.lines().find_map(|row| row.strip_prefix(name))?;
    row.split_whitespace().next()?.parse().ok()
}

fn memory_of(read: &dyn Fn(&Path) -> Option<String>) -> Option<MemoryUse> {
    let resident = resident(read)?;
    let machine = number(&read(Path::new("/proc/meminfo"))?, "MemTotal:")?.checked_mul(1 << 10)?;
    let groups = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
    let most = groups.lines().flat_map(limits_of).filter_map(|path| {
        // An unlimited cgroup reports `max`, which does not parse, or a number above any machine's
        // memory.
        read(&path)?.trim().parse().ok()
    });
    let most = most.fold(machine, u64::min);
    Some(MemoryUse { resident, most })
}

/// Returns the files that may hold the memory limit of a cgroup and of its ancestors. `line` has
/// the form `NUMBER:CONTROLLERS:PATH`.
fn limits_of(line: &str) -> Vec<PathBuf> {
    let mut parts = line.splitn(3, ':').skip(1);
    let (root, file) = match parts.next() {
        Some("") => ("/sys/fs/cgroup", "memory.max"),
        Some("memory") => ("/sys/fs/cgroup/memory", "memory.limit_in_bytes"),
        Some(_) | None => return Vec::new(),
    };
    let group = Path::new(parts.next().unwrap_or_default().trim_start_matches('/'));
    let groups = group.ancestors();
    groups
        .map(|group| Path::new(root).join(group).join(file))
        .collect()
}

#[cfg(test)]
mod tests;
