//! The resource usage and limits of this process. They are only available on Linux.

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
    memory_of(&read)
}

/// Returns the maximum number of file descriptors that this process may open.
pub fn descriptor_limit() -> Option<u64> {
    number(&read(Path::new("/proc/self/limits"))?, "Max open files")
}

/// Returns the first number in the line that starts with `name`.
fn number(text: &str, name: &str) -> Option<u64> {
    let row = text.lines().find_map(|row| row.strip_prefix(name))?;
    row.split_whitespace().next()?.parse().ok()
}

fn memory_of(read: &dyn Fn(&Path) -> Option<String>) -> Option<MemoryUse> {
    let kib = |path: &str, name| number(&read(Path::new(path))?, name)?.checked_mul(1 << 10);
    // File-backed pages are not counted, because the kernel reclaims them under memory pressure.
    let resident = kib("/proc/self/status", "RssAnon:")?;
    let machine = kib("/proc/meminfo", "MemTotal:")?;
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
mod tests {
    use super::*;

    fn memory(files: &[(&str, &str)]) -> Option<MemoryUse> {
        let usual = [
            ("/proc/self/status", "Name:\tfanfare\nRssAnon:\t  1024 kB\n"),
            (
                "/proc/meminfo",
                "MemTotal:       8388608 kB\nMemFree: 1 kB\n",
            ),
        ];
        let files = [&usual, files].concat();
        memory_of(&|path| {
            let found = files.iter().find(|(name, _)| Path::new(name) == path);
            found.map(|(_, text)| (*text).to_owned())
        })
    }

    #[test]
    fn the_closest_limit_counts() {
        let most = |files: &[(&str, &str)]| memory(files).unwrap().most >> 20;
        assert_eq!(most(&[]), 8_192);
        let unified = ("/proc/self/cgroup", "0::/system.slice/fanfare.service\n");
        let own = "/sys/fs/cgroup/system.slice/fanfare.service/memory.max";
        assert_eq!(most(&[unified, (own, "max\n")]), 8_192);
        let slice = ("/sys/fs/cgroup/system.slice/memory.max", "536870912\n");
        assert_eq!(most(&[unified, (own, "1073741824\n"), slice]), 512);
        let older = ("/proc/self/cgroup", "5:cpu:/x\n4:memory:/x\n0::/\n");
        let limit = "/sys/fs/cgroup/memory/x/memory.limit_in_bytes";
        assert_eq!(most(&[older, (limit, "268435456\n")]), 256);
        // A container sees its own cgroup as the root.
        let inside = "/sys/fs/cgroup/memory/memory.limit_in_bytes";
        assert_eq!(most(&[older, (inside, "134217728\n")]), 128);
    }

    #[test]
    fn the_open_file_limit_is_read() {
        let limits = "Limit                     Soft Limit           Hard Limit           Units\n\
                      Max open files            1024                 524288               files\n";
        assert_eq!(number(limits, "Max open files"), Some(1_024));
        let unlimited = "Max open files  unlimited unlimited files";
        assert_eq!(number(unlimited, "Max open files"), None);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn this_process_uses_some_memory_and_is_below_its_limit() {
        let MemoryUse { resident, most } = memory_use().unwrap();
        assert!(0 < resident && resident < most, "{resident} of {most}");
        assert!(descriptor_limit().is_none_or(|limit| limit > 2));
    }
}
