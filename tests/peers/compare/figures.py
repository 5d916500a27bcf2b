"""Turns the results of several runs into the figures of the tables."""

import math
import statistics
from collections import Counter
from typing import NamedTuple

from .cluster import (
    BACKEND,
    CATCH_UP,
    CONNECTIONS,
    FAILOVER,
    FANFARE,
    FANOUT,
    FEW_SHARDS,
    IDLE,
    JETSTREAM,
    JETSTREAM_SYNC,
    LARGE,
    MANY_SHARDS,
    MANY_STREAMS,
    MANY_TOPICS,
    ONE_SHARD,
    OVERLOAD,
    SUSTAINED,
    THROUGHPUT,
    TWO_THREADS,
)
from .processes import Cell, Result, Results

PAIRS = 15  # Single pairs differ by a third, so five cannot tell 0.84 from 1.01.
RUNS = 5  # of a figure that is part of no ratio
# Student's t for an interval of 95 %, by degrees of freedom. Between two entries, the larger factor applies.
STUDENT = {1: 12.71, 2: 4.30, 3: 3.18, 4: 2.78, 5: 2.57, 6: 2.45, 7: 2.36, 9: 2.26, 11: 2.20, 14: 2.14, 19: 2.09,
           29: 2.05, 59: 2.00}


def cpu(result: Result) -> float:
    """The CPU time of a delivery, as a multiple of one bare `send`."""
    return result["cpu_us"] / result["yardstick_us"]


def cost(result: Result) -> float:
    """Seconds, KiB, or else CPU time."""
    return result.get("secs") or result.get("kib") or cpu(result)


def unit(result: Result) -> str:
    return " s" if "secs" in result else " KiB" if "kib" in result else ""


def rounded(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.2g}" if value < 9.95 else f"{value:.3g}"


def median(runs: list[Result], field: str) -> float:
    return statistics.median(run[field] for run in runs)


def latencies(runs: list[Result]) -> str:
    return ", ".join(rounded(median(runs, field) / 1000) for field in ("p50_us", "p99_us")) + " ms"


def single_cell(scenario: str, runs: list[Result]) -> str:
    shown = rounded(statistics.median(map(cost, runs)))
    if scenario.startswith(("rate", "longpoll")):
        shown += f"; {latencies(runs)}"
    if scenario.startswith("resume"):
        shown = f"{rounded(statistics.median(map(cpu, runs)))}; {shown}"
    return shown + unit(runs[0])


def cluster_cell(scenario: str, runs: list[Result]) -> str:
    if scenario in (THROUGHPUT, BACKEND, LARGE, MANY_TOPICS, FANOUT, TWO_THREADS, SUSTAINED):
        return rounded(median(runs, "per_s"))
    if scenario == IDLE:
        return f"{rounded(median(runs, 'cpu_ms'))} ms; {rounded(median(runs, 'mib'))} MiB"
    if scenario == CONNECTIONS:
        return f"{rounded(median(runs, 'kib'))} KiB"
    if scenario == CATCH_UP:
        return "; ".join(f"{rounded(median(runs, field))} µs" for field in ("cpu_us", "by_topic_us"))
    if scenario == FAILOVER:
        return f"{rounded(median(runs, 'pause_s'))} s"
    if scenario == OVERLOAD:
        offered = 2 * median(runs, "best_per_s")
        return f"{rounded(median(runs, 'per_s'))} of {rounded(offered)}; {overload_outcomes(runs)}"
    shown = f"{rounded(median(runs, 'cpu_us'))} µs"
    return f"{shown}; {latencies(runs)}" if "p50_us" in runs[0] else shown


def overload_outcomes(runs: list[Result]) -> str:
    """Sums up all runs, because a median would hide a run that lost a leader."""
    totals: Counter[str] = Counter()
    for run in runs:
        totals.update({field: round(value) for field, value in run.items()})

    def share(field: str) -> str:
        return f"{rounded(100 * totals[field] / totals['offered'])} %"

    refused = [f"{share(field)} `{field.removeprefix('refused_')}`"
               for field in sorted(totals) if field.startswith("refused_")]
    parts = [f"refused: {', '.join(refused) or 'none'}"]
    if totals["unsent"]:
        parts.append(f"not sent: {share('unsent')}")
    return "; ".join([*parts, f"leaders lost: {totals['leaders_lost'] or 'none'}"])


class Estimate(NamedTuple):
    """The geometric mean of some ratios. Its 95 % interval reaches from `mean / margin` to `mean * margin`."""

    mean: float
    margin: float | None  # One pair has none.
    pairs: int

    def __str__(self) -> str:
        def text(value: float) -> str:
            return f"{value:.2f}" if value < 10 else rounded(value)

        if self.margin is None:
            return text(self.mean)
        return f"{text(self.mean)} ({text(self.mean / self.margin)} to {text(self.mean * self.margin)})"


def estimate(ratios: list[float]) -> Estimate | None:
    if not ratios or min(ratios) <= 0:
        return None
    logs, margin = [math.log(ratio) for ratio in ratios], None
    if len(logs) > 1:
        factor = STUDENT[max(freedom for freedom in STUDENT if freedom < len(logs))]
        margin = math.exp(factor * statistics.stdev(logs) / math.sqrt(len(logs)))
    return Estimate(math.exp(statistics.mean(logs)), margin, len(logs))


def paired(runs: list[Result], base_runs: list[Result], field: str) -> Estimate | None:
    """Divides each run by the base's run of the same repetition."""
    bases = {run["repetition"]: run[field] for run in base_runs}
    if not all(bases.values()):
        return None
    return estimate([run[field] / bases[run["repetition"]] for run in runs if run["repetition"] in bases])


class Ratio(NamedTuple):
    """A row of the summary: a field of a cell's runs relative to the base, or a field that is a ratio by itself."""

    title: str
    field: str
    cell: Cell
    base: Cell | None = None

    def cells(self) -> list[Cell]:
        return [self.cell, self.base] if self.base else [self.cell]

    def of(self, results: Results) -> Estimate | None:
        runs = results.get(self.cell, [])
        if self.base:
            return paired(runs, results.get(self.base, []), self.field)
        return estimate([run[self.field] for run in runs])


def versus(scenario: str, column: str) -> tuple[Cell, Cell]:
    return (scenario, FANFARE), (scenario, column)


RATIOS = [
    Ratio("messages a second, relative to JetStream", "per_s", *versus(THROUGHPUT, JETSTREAM)),
    Ratio("messages a second to 10,000 topics, relative to JetStream", "per_s", *versus(MANY_TOPICS, JETSTREAM)),
    Ratio("messages of 16 KiB a second, relative to JetStream", "per_s", *versus(LARGE, JETSTREAM)),
    Ratio("messages of 16 KiB a second through flushes and merges, relative to JetStream", "per_s",
          *versus(SUSTAINED, JETSTREAM)),
    Ratio("messages a second from workers that wait, relative to JetStream", "per_s", *versus(BACKEND, JETSTREAM)),
    Ratio("messages a second from workers that wait, two threads for each node, relative to JetStream", "per_s",
          *versus(TWO_THREADS, JETSTREAM)),
    Ratio("messages a second from workers that wait, 1 shard relative to 1 stream", "per_s", (BACKEND, ONE_SHARD),
          (BACKEND, JETSTREAM)),
    Ratio("messages a second from workers that wait, 16 shards relative to 16 streams", "per_s",
          *versus(BACKEND, MANY_STREAMS)),
    Ratio("messages a second, relative to JetStream always syncing", "per_s", *versus(THROUGHPUT, JETSTREAM_SYNC)),
    Ratio("messages a second with 64 shards, relative to 3 shards", "per_s", (THROUGHPUT, MANY_SHARDS),
          (THROUGHPUT, FEW_SHARDS)),
    Ratio("CPU per message at 200 a second, relative to JetStream", "cpu_us", *versus("cluster-rate-200", JETSTREAM)),
    Ratio("CPU per message at 200 a second, relative to JetStream always syncing", "cpu_us",
          *versus("cluster-rate-200", JETSTREAM_SYNC)),
    Ratio("p50 at 1,000 a second, relative to JetStream", "p50_us", *versus("cluster-rate-1000", JETSTREAM)),
    Ratio("CPU of an idle cluster, relative to JetStream", "cpu_ms", *versus(IDLE, JETSTREAM)),
    Ratio("acks a second at twice the best throughput, relative to the best", "of_best", (OVERLOAD, FANFARE)),
    Ratio("one node: CPU per message of a wildcard's catch-up from files, relative to reading by topic",
          "of_by_topic", (CATCH_UP, ONE_SHARD)),
]
