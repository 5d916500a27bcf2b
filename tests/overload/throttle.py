"""Leaves a node a quarter of a core."""

import asyncio
import os
import sys
from contextlib import suppress
from pathlib import Path

from launcher.process import Process

from .cluster import Cluster

PERIOD = 100_000  # In microseconds. Linux, Docker and Kubernetes have this default.
SHARES = 4  # The node gets one of so many shares of its CPU.


def own_cgroup() -> tuple[Path, str, str]:
    """Returns the cgroup that limits this process's CPU time, and the name and content of a file with the quota."""
    lines = (line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines())
    paths = {controller: path for _, controllers, path in lines for controller in controllers.split(",")}
    if "cpu" in paths:
        return Path("/sys/fs/cgroup/cpu" + paths["cpu"]), "cpu.cfs_quota_us", str(PERIOD // SHARES)
    return Path("/sys/fs/cgroup" + paths.get("", "/")), "cpu.max", f"{PERIOD // SHARES} {PERIOD}"


def set_quota(cluster: Cluster, pid: int) -> None:
    parent, file, quota = own_cgroup()
    if not (parent / "cgroup.procs").exists():
        raise FileNotFoundError(parent)
    group = parent / f"fanfare-overload-{os.getpid()}"
    group.mkdir()

    async def remove() -> None:
        # Only an empty cgroup can be removed.
        await cluster.kill(*cluster.running)
        await asyncio.to_thread(group.rmdir)

    cluster.stack.push_async_callback(remove)
    (group / file).write_text(quota)
    (group / "cgroup.procs").write_text(str(pid))


def throttle(cluster: Cluster) -> str:
    """Throttles the first node until the scenario ends, and says how."""
    with suppress(OSError):
        set_quota(cluster, cluster.running[cluster.storage[0]].pid)
        return "a cgroup's quota"
    for cpu in cluster.options.node_cpus:
        for _ in range(SHARES - 1):
            Process(cluster.stack, ["taskset", "-c", str(cpu), sys.executable, "-c", "while True: pass"],
                    cluster.directory / "busy.log")
    return "busy loops"
