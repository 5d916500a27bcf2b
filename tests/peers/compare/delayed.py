"""Reports the scenarios with delayed links and syncs, with their physical limits and the delays that were measured."""

import re
import statistics
import sys

from . import performance, tables
from .cluster import DELAYED, FANFARE, JETSTREAM, JETSTREAM_SYNC, SCENARIOS
from .figures import Ratio, latencies, median, rounded, versus
from .pages import write_part
from .processes import Result, Results, Setup
from .relay import ROUND_TRIP_US, SYNC_US
from .tables import caption, markdown_row, measured_versions

# Above this share of their CPU, the client and the relay wait for each other.
MAX_CLIENT_CPU = 0.7
SERVERS = (FANFARE, JETSTREAM, JETSTREAM_SYNC)
CELLS = [(name, column) for name in DELAYED for column in SCENARIOS[name].columns]


def is_paced(scenario: str) -> bool:
    return "--rate" in SCENARIOS[scenario].arguments


def title(scenario: str) -> str:
    return SCENARIOS[scenario].title.removeprefix("with delays, ")


RATIOS = [Ratio(f"{title(name).replace('p50, p99', 'p50')}, relative to {column}",
                "p50_us" if is_paced(name) else "per_s", *versus(name, column))
          for name, column in CELLS if column != FANFARE]


def ms(microseconds: float) -> str:
    return f"{microseconds / 1000:.2f} ms"


def table(header: list[str], rows: list[list[str]]) -> list[str]:
    return [markdown_row(header), "|---" * len(header) + "|", *map(markdown_row, rows)] if rows else []


def figure(scenario: str, runs: list[Result]) -> str:
    return latencies(runs) if is_paced(scenario) else rounded(median(runs, "per_s"))


def limit(scenario: str) -> str:
    """Returns the best figure that the set delays allow, if an ack takes a round trip and a sync."""
    minimum_us = ROUND_TRIP_US + SYNC_US
    if is_paced(scenario):
        return f"{rounded(minimum_us / 1000)} ms"
    in_flight = int(re.findall(r"--window (\d+)", SCENARIOS[scenario].arguments)[-1])
    return rounded(in_flight * 1e6 / minimum_us)


def figure_table(results: Results) -> list[str]:
    return table(["", "physical limit of a synced ack", *SERVERS],
                 [[title(name), limit(name),
                   *(figure(name, results[name, column]) if (name, column) in results else "–" for column in SERVERS)]
                  for name in DELAYED if any((name, column) in results for column in SERVERS)])


def minimum_table(runs: list[Result]) -> list[str]:
    """An ack needs the message on two disks.

    The second disk is half a round trip away, and its confirmation takes the other half. The first disk syncs in the
    meantime. A node that forwards the message to the leader, and waits for its response, adds a round trip."""
    delays = [(ROUND_TRIP_US, SYNC_US), (median(runs, "round_trip_p50_us"), median(runs, "sync_p50_us"))]
    rows = {"a round trip": (1, 0), "a sync": (0, 1),
            "the physical minimum of a durable ack: a round trip and a sync": (1, 1),
            "the same through a node that forwards to the leader: a further round trip": (2, 1)}
    return table(["", "as set", "as measured"],
                 [[name, *(ms(trips * round_trip + syncs * sync) for round_trip, sync in delays)]
                  for name, (trips, syncs) in rows.items()])


def cpu_share(run: Result, field: str) -> float:
    return run[field] * run["per_s"] / 1e6


def conditions(runs: list[Result]) -> list[str]:
    delays = [", ".join(ms(median(runs, f"{name}_{quantile}_us")) for quantile in ("p50", "p90"))
              for name in ("round_trip", "sync")]
    shares = [*(statistics.median(cpu_share(run, field) for run in runs) for field in ("cpu_us", "client_us")),
              median(runs, "relay_share"), max(run["other_share"] for run in runs)]
    return [*delays, f"{median(runs, 'delayed_syncs'):,.0f}", *(f"{share:.0%}" for share in shares)]


def paragraphs(*parts: list[str]) -> list[str]:
    return [line for part in parts if part for line in [*part, ""]]


def summary(setup: Setup, results: Results) -> list[str]:
    about = caption(measured_versions(setup, list(results)), map(len, results.values()))
    return paragraphs([about], figure_table(results))


def details(results: Results) -> list[str]:
    return paragraphs(
        table(["fanfare", "geometric mean (95 % interval)"],
              [[ratio.title, str(value)] for ratio in RATIOS if (value := ratio.of(results))]),
        minimum_table([run for runs in results.values() for run in runs]),
        table(["scenario", "server", "round trip: p50, p90", "sync: p50, p90", "syncs in a run", "CPU of the nodes",
               "of the client", "of the relay", "other work"],
              [[*cell, *conditions(results[cell])] for cell in CELLS if cell in results]))


def write(setup: Setup, all_results: Results) -> None:
    """Replaces the tables of both pages. Needs results for all of `CELLS`."""
    results = {cell: all_results[cell] for cell in CELLS}
    for page, lines in (performance.PAGE, summary(setup, results)), (tables.PAGE, details(results)):
        write_part(page, "delayed", lines)
        print(f"peers: the part `delayed` is written to {page}", file=sys.stderr)


def show(setup: Setup, all_results: Results) -> None:
    results = {cell: all_results[cell] for cell in CELLS if cell in all_results}
    if not results:
        return
    print("\n".join(["", *summary(setup, results), *details(results)]), end="", flush=True)
    crowded = {name for (name, _), runs in results.items()
               if any(cpu_share(run, "client_us") + run["relay_share"] > MAX_CLIENT_CPU for run in runs)}
    if crowded:
        print(f"\npeers: the client and the relay took over {MAX_CLIENT_CPU:.0%} of their CPU, and may have limited "
              f"these: {' '.join(sorted(crowded))}", file=sys.stderr)
