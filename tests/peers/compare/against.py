"""Compares two binaries of fanfare on three nodes, in short runs that alternate."""

import os
import sys
import time
from itertools import groupby
from typing import NamedTuple

from . import cluster
from .cluster import FANFARE, SCENARIOS
from .figures import median, paired, rounded
from .processes import Results, Setup, record
from .tables import markdown_row, warn_if_busy

OLD, NEW = "old", "new"
# A new cluster of fanfare needs no pause once it has leaders. The tool's warm-up still sends a message to every
# subscriber before it measures.
SHORT_PAUSES = "--settle 200"


class Figure(NamedTuple):
    title: str
    field: str


class Load(NamedTuple):
    options: str  # These replace options of the scenario, to shorten it.
    figures: tuple[Figure, ...]
    is_default: bool = True


RATE, CPU = Figure("messages a second", "per_s"), Figure("µs of CPU per message", "cpu_us")
LOG = (Figure("log entries per message", "entries"), Figure("syncs per message", "syncs"))
PACED = (CPU, Figure("µs until delivery, p50", "p50_us"), Figure("µs until delivery, p99", "p99_us"), *LOG)
FLAT_OUT = (RATE, CPU, *LOG)
# They run in this order, from light to heavy, and share a cluster if they need the same settings. The default ones
# end before that cluster flushes its write buffers or balances its leaders.
LOADS = {
    cluster.IDLE: Load("--secs 2", (Figure("ms of CPU a second", "cpu_ms"), Figure("MiB per node", "mib"))),
    "cluster-rate-200": Load("--msgs 500", PACED),
    cluster.CONNECTIONS: Load("", (Figure("KiB per idle connection", "kib"),)),
    "cluster-rate-1000": Load("--msgs 2000", PACED, is_default=False),
    cluster.FANOUT: Load("--secs 1", (Figure("deliveries a second", "per_s"),
                                      Figure("µs of CPU per delivery", "cpu_us"))),
    cluster.BACKEND: Load("--msgs 5000", FLAT_OUT),
    cluster.THROUGHPUT: Load("--secs 2", FLAT_OUT),
    cluster.MANY_TOPICS: Load("--msgs 20000", FLAT_OUT, is_default=False),
    cluster.LARGE: Load("--msgs 2500", FLAT_OUT),
    cluster.TWO_THREADS: Load("--msgs 5000", FLAT_OUT, is_default=False),
    cluster.SUSTAINED: Load("", (*FLAT_OUT, Figure("MiB merged per node", "merged_mib")), is_default=False),
}


def choose(words: list[str]) -> list[str]:
    chosen = set() if words else {name for name, load in LOADS.items() if load.is_default}
    for word in words:
        exact = [name for name in LOADS if name in (word, f"cluster-{word}")]
        if not (found := exact or [name for name in LOADS if word in name]):
            raise SystemExit(f"peers: --against has no scenario named `{word}`, only {', '.join(LOADS)}")
        chosen.update(found)
    return [name for name in LOADS if name in chosen]


def measure(setup: Setup, old: str, names: list[str], pairs: int) -> Results:
    """Every other pair begins with the new binary, so that a drift favours neither."""
    results: Results = {}
    sides = [(OLD, setup._replace(fanfare=old)), (NEW, setup)]
    groups = [list(group) for _, group in groupby(names, lambda name: SCENARIOS[name].adapt(setup))]
    for pair in range(pairs):
        began = time.monotonic()
        for group in groups:
            options = {name: f"{LOADS[name].options} {SHORT_PAUSES}" for name in group}
            for side, programs in reversed(sides) if pair % 2 else sides:
                for name, outcome in cluster.measure(programs, FANFARE, options, pair, settle=0):
                    record(results, (name, side), pair, outcome)
        print(f"peers: pair {pair + 1} of {pairs} took {time.monotonic() - began:.0f} s", file=sys.stderr, flush=True)
    return results


def table(results: Results, names: list[str]) -> list[str]:
    lines = [markdown_row(["scenario", "figure", "old, median", "new, median", "new / old (95 % interval)", "pairs"]),
             "|---" * 6 + "|"]
    for name in names:
        old, new = results.get((name, OLD)), results.get((name, NEW))
        if not (old and new):
            continue
        for title, field in LOADS[name].figures:
            ratio = paired(new, old, field)
            lines.append(markdown_row([name, title, rounded(median(old, field)), rounded(median(new, field)),
                                       *([str(ratio), str(ratio.pairs)] if ratio else ["–", "–"])]))
    return lines


def compare(setup: Setup, old: str, names: list[str], pairs: int) -> None:
    results = measure(setup, os.path.abspath(old), names, pairs)
    print("\n".join(["", *table(results, names)]), flush=True)
    warn_if_busy(results)
    if failed := [name for name in names if any(len(results.get((name, side), [])) < pairs for side in (OLD, NEW))]:
        raise SystemExit(f"peers: some or all runs failed: {' '.join(failed)}")
