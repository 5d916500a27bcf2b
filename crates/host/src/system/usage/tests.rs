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

#[cfg(target_os = "linux")]
#[test]
fn this_process_uses_some_memory_and_is_below_its_limit() {
    let MemoryUse { resident, most } = memory_use().unwrap();
    assert!(0 < resident && resident < most, "{resident} of {most}");
    assert!(crate::descriptor_limit().is_none_or(|limit| limit > 2));
}
