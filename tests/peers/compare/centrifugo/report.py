"""Stores the results, and turns them into tables and into the charts of docs/performance.md."""

import json
import sys
from operator import itemgetter
from pathlib import Path
from typing import NamedTuple, TypedDict

from ..figures import median, paired, rounded
from ..pages import write_part
from ..performance import PAGE, Group, write_chart
from ..processes import Result, Results
from ..tables import PAGE as DETAILS_PAGE
from ..tables import markdown_row, warn_if_busy
from .rows import ROWS
from .setups import OLD, PAIRS, PUBLISHED, SYSTEMS


class Measured(TypedDict):
    """A row. Its set-ups are always replaced together, so that the runs remain pairs."""

    about: str
    binary: str  # the SHA-256 of fanfare
    is_standard: bool  # whether it has all runs of the published set-ups, with the usual load
    runs: dict[str, list[Result]]


class Figure(NamedTuple):
    title: str
    row: str
    field: str
    divisor: int = 1


# By the name of the image, which is also its marker in the page.
CHARTS = {
    "centrifugo-cost": ("CPU time and memory (lower is better)", [
        Figure("µs per delivery, 1,000 subscribers", "fanout-1000", "cpu_us"),
        Figure("µs per delivery, 10,000 subscribers", "fanout-10000", "cpu_us"),
        Figure("µs per delivery, 1,000 subscribers, 20 messages a second", "fanout-paced", "cpu_us"),
        Figure("µs to accept and subscribe a user", "accept", "cpu_us"),
        Figure("KiB per idle connection", "idle", "kib"),
    ]),
    "centrifugo-throughput": ("Throughput (higher is better)", [
        Figure("Messages of 1 KiB a second, from 32 workers", "backend", "per_s"),
        Figure("Messages a second to 10,000 topics", "topics", "per_s"),
    ]),
    "centrifugo-time": ("Waiting time (lower is better)", [
        Figure("Milliseconds until delivery at 200 a second, median", "latency", "p50_us", 1000),
        Figure("Milliseconds until delivery at 200 a second, p99", "latency", "p99_us", 1000),
        Figure("Seconds until 4,000 returning users have caught up", "storm", "secs"),
    ]),
}
FIGURES = [figure for _, figures in CHARTS.values() for figure in figures]
# These help to explain a result, and only their ratios are published.
DETAILS = [
    Figure("µs per message from 32 workers", "backend", "cpu_us"),
    Figure("µs per message to 10,000 topics", "topics", "cpu_us"),
    Figure("µs per message at 200 a second", "latency", "cpu_us"),
    Figure("µs per returning user", "storm", "cpu_us"),
    Figure("Seconds until 95 % of them have caught up", "storm", "p95_s"),
]


def load(file: Path) -> dict[str, Measured]:
    return dict(json.loads(file.read_text(encoding="utf-8"))) if file.exists() else {}


def save(file: Path, row: str, measured: Measured) -> None:
    partial = file.with_name(f"{file.name}.partial")
    partial.write_text(json.dumps(load(file) | {row: measured}, indent=1) + "\n", encoding="utf-8")
    partial.replace(file)


def by_cell(rows: dict[str, Measured]) -> Results:
    return {(row, system): runs for row, each in rows.items() for system, runs in each["runs"].items() if runs}


def table(cells: dict[tuple[str, str], str]) -> list[str]:
    """Returns the lines of a table, given its cells by the titles of their row and column."""
    rows, columns = (list(dict.fromkeys(key[at] for key in cells)) for at in (0, 1))
    body = [markdown_row([row, *(cells.get((row, column), "–") for column in columns)]) for row in rows]
    return [markdown_row(["", *columns]), "|---" * (len(columns) + 1) + "|", *body, ""] if body else []


def medians(results: Results, figures: list[Figure]) -> list[str]:
    return table({(figure.title, SYSTEMS[system].title): rounded(median(runs, figure.field) / figure.divisor)
                  for figure in figures for system in (*PUBLISHED, *OLD)
                  if (runs := results.get((figure.row, system)))})


def ratios(results: Results, figures: list[Figure]) -> list[str]:
    """Divides fanfare's figures by those of the other set-up. A ratio is bold if fanfare is clearly behind."""
    cells = {}
    for title, row, field, _ in figures:
        for other, own in PAIRS.items():
            if ratio := paired(results.get((row, own), []), results.get((row, other), []), field):
                disadvantage = 1 / ratio.mean if field == "per_s" else ratio.mean
                is_behind = disadvantage > (ratio.margin or 1)
                column = f"{SYSTEMS[own].title} / {SYSTEMS[other].title}"
                cells[title, column] = f"**{ratio}**" if is_behind else str(ratio)
    return table(cells)


def losses(results: Results) -> list[str]:
    """Sums up all runs, because a median would hide a rare loss."""
    cells = {}
    for name, row in ROWS.items():
        for system in (*PUBLISHED, *OLD):
            if not row.kills or not (runs := results.get((name, system))):
                continue
            total, column = {field: round(sum(run[field] for run in runs)) for field in runs[0]}, SYSTEMS[system].title
            for group in ("online", "offline"):
                noticed, silent, owed = (total[f"{group}_{kind}"] for kind in ("noticed", "silent", "owed"))
                missed = f"{noticed:,} with notice and {silent:,} silently," if noticed or silent else "none"
                cells[f"{row.title}: missed by {group} users", column] = f"{missed} of {owed:,}"
            cells[f"{row.title}: failed publishes", column] = f"{total['unacked']:,}"
            pause = rounded(median(runs, "pause_s"))
            cells[f"{row.title}: seconds until all topics have acks again, median", column] = pause
            if total["misplaced"]:
                cells[f"{row.title}: repeated or out of order", column] = f"{total['misplaced']:,}"
    return table(cells)


def show(rows: dict[str, Measured]) -> None:
    results, figures = by_cell(rows), FIGURES + DETAILS
    print("\n".join(["", *medians(results, figures), *ratios(results, figures), *losses(results)]), flush=True)
    warn_if_busy(results)


def unpublishable(rows: dict[str, Measured], like: Measured) -> list[str]:
    """Returns the saved rows that are incomplete, or not measured with the same programs as the given one."""
    origin = itemgetter("about", "binary")
    return [name for name, row in rows.items() if not row["is_standard"] or origin(row) != origin(like)]


def draw(rows: dict[str, Measured], about: str) -> None:
    results = by_cell(rows)
    write_part(PAGE, "centrifugo-about", [about])
    for name, (title, figures) in CHARTS.items():
        groups = [Group(each.title, each.field, {SYSTEMS[system].title: (each.row, system) for system in PUBLISHED},
                        each.divisor) for each in figures]
        write_chart(name, title, groups, results)
    write_part(PAGE, "centrifugo-ratios", ratios(results, FIGURES))
    write_part(DETAILS_PAGE, "centrifugo-details", ratios(results, DETAILS))
    write_part(PAGE, "centrifugo-losses", losses(results) or ["Not measured."])
    print(f"peers: written to {PAGE} and {DETAILS_PAGE}", file=sys.stderr)
