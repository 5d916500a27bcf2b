"""Turns the results of several runs into the figures of the tables."""

import statistics
from collections import Counter
from collections.abc import Callable
from operator import itemgetter
from typing import NamedTuple

from .cluster import (
    BACKEND,
    CATCH_UP,
    FAILOVER,
    FANFARE,
    FEW_SHARDS,
    JETSTREAM,
    JETSTREAM_SYNC,
    LARGE,
    MANY_SHARDS,
    MANY_STREAMS,
    MANY_TOPICS,
    ONE_SHARD,
    OVERLOAD,
    THROUGHPUT,
)
from .processes import Cell, Result, Results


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
    if scenario in (THROUGHPUT, BACKEND, LARGE, MANY_TOPICS):
        return rounded(median(runs, "per_s"))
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


class Ratio(NamedTuple):
    """A row of the summary: the median of a cell's runs, each divided by the same run of the base if there is one."""

    title: str
    value: Callable[[Result], float]
    cell: Cell
    base: Cell | None = None

    def cells(self) -> list[Cell]:
        return [self.cell, self.base] if self.base else [self.cell]

    def of(self, results: Results) -> float | None:
        if not all(cell in results for cell in self.cells()):
            return None
        runs = results[self.cell]
        if not self.base:
            return statistics.median(map(self.value, runs))
        bases = {run["repetition"]: self.value(run) for run in results[self.base]}
        ratios = [self.value(run) / bases[run["repetition"]] for run in runs if run["repetition"] in bases]
        return statistics.median(ratios) if ratios else None


def versus(scenario: str, column: str) -> tuple[Cell, Cell]:
    return (scenario, FANFARE), (scenario, column)


RATIOS = [
    Ratio("messages a second, relative to JetStream", itemgetter("per_s"), *versus(THROUGHPUT, JETSTREAM)),
    Ratio("messages a second to 10,000 topics, relative to JetStream", itemgetter("per_s"),
          *versus(MANY_TOPICS, JETSTREAM)),
    Ratio("messages of 16 KiB a second, relative to JetStream", itemgetter("per_s"), *versus(LARGE, JETSTREAM)),
    Ratio("messages a second from workers that wait, relative to JetStream", itemgetter("per_s"),
          *versus(BACKEND, JETSTREAM)),
    Ratio("messages a second from workers that wait, 1 shard relative to 1 stream", itemgetter("per_s"),
          (BACKEND, ONE_SHARD), (BACKEND, JETSTREAM)),
    Ratio("messages a second from workers that wait, 16 shards relative to 16 streams", itemgetter("per_s"),
          *versus(BACKEND, MANY_STREAMS)),
    Ratio("messages a second, relative to JetStream always syncing", itemgetter("per_s"),
          *versus(THROUGHPUT, JETSTREAM_SYNC)),
    Ratio("messages a second with 64 shards, relative to 3 shards", itemgetter("per_s"), (THROUGHPUT, MANY_SHARDS),
          (THROUGHPUT, FEW_SHARDS)),
    Ratio("CPU per message at 200 a second, relative to JetStream", itemgetter("cpu_us"),
          *versus("cluster-rate-200", JETSTREAM)),
    Ratio("CPU per message at 200 a second, relative to JetStream always syncing", itemgetter("cpu_us"),
          *versus("cluster-rate-200", JETSTREAM_SYNC)),
    Ratio("p50 at 1,000 a second, relative to JetStream", itemgetter("p50_us"),
          *versus("cluster-rate-1000", JETSTREAM)),
    Ratio("acks a second at twice the best throughput, relative to the best", itemgetter("of_best"),
          (OVERLOAD, FANFARE)),
    Ratio("one node: CPU per message of a wildcard's catch-up from files, relative to reading by topic",
          itemgetter("of_by_topic"), (CATCH_UP, ONE_SHARD)),
]
