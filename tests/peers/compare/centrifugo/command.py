"""Compares fanfare with Centrifugo. All processes of a set-up share one CPU, and the client has another.

  .ci/peers centrifugo             measures all rows, and updates docs/performance.md and the figures
  .ci/peers centrifugo storm idle  measures these rows again, and keeps the others
  .ci/peers centrifugo --redraw    prints and draws the saved results
  .ci/peers centrifugo fanout --setup fanfare-3 --old BINARY
                                   compares two builds of fanfare

Each row is saved in tests/peers/centrifugo.json as soon as it ends. The page is drawn if all saved rows are from the
same binary, and shows the others as not measured. All rows take about two and a half hours. With --setup, --old,
--load, --repetitions or GOGC, neither file changes.

environment:
  FANFARE_BIN     the binary to measure (default: one is built with the profile `dist`)
  CENTRIFUGO_BIN  default: one is built with Go
  REDIS_SERVER    default: one is installed with micromamba
  GOGC            replaces the value that each row gives Centrifugo
  TMPDIR          where the servers keep their data; it should be on a disk"""

import argparse
import hashlib
import json
import os
import re
import sys
import time
from pathlib import Path

from ..figures import PAIRS, RUNS
from ..processes import FAILURES, ROOT, TOOL, Result, Setup, build, find_program, prepare_process, provide, run
from ..tables import caption
from . import report
from .rows import ROWS, measure
from .setups import OLD, PUBLISHED, SYSTEMS, WITH_REDIS

SAVED = TOOL / "centrifugo.json"
LISTING = "\n".join(["rows:", *(f"  {name:16}{row.title}" for name, row in ROWS.items()),
                     "set-ups:", *(f"  {name:16}{SYSTEMS[name].title}" for name in PUBLISHED)])


def parse_arguments(words: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog=".ci/peers centrifugo", description=__doc__, epilog=LISTING,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", metavar="ROW", help="a row, or a part of the names of several")
    parser.add_argument("--setup", action="append", choices=PUBLISHED, metavar="NAME",
                        help="measure only this set-up; can be repeated")
    parser.add_argument("--old", type=os.path.abspath, metavar="BINARY",
                        help="also measure fanfare's set-ups with this binary")
    parser.add_argument("--load", default="", metavar="OPTIONS",
                        help="replace options of the client, as in --load '--subs 500 --secs 20'")
    parser.add_argument("--repetitions", type=int, metavar="N",
                        help=f"default: {PAIRS}, and {RUNS} for the rows that kill a process, which have no ratios")
    parser.add_argument("--results", type=Path, metavar="FILE", help="use this file, and leave the page as it is")
    parser.add_argument("--redraw", action="store_true", help="measure nothing")
    args = parser.parse_intermixed_args(words)
    is_changed = args.setup or args.old or args.load or "GOGC" in os.environ
    args.is_standard = not is_changed and args.repetitions is None
    if args.repetitions is not None and args.repetitions < 1:
        parser.error("--repetitions must be at least 1")
    if args.redraw and (args.names or not args.is_standard):
        parser.error("--redraw takes only --results")
    if args.old and not os.access(args.old, os.X_OK):
        parser.error(f"{args.old} is not an executable file")
    if args.results and not args.results.parent.is_dir():
        parser.error(f"there is no directory {args.results.parent}")
    return args


def choose(args: argparse.Namespace) -> dict[str, list[str]]:
    """Returns the set-ups to measure in each row."""
    wanted = args.setup or PUBLISHED
    systems = [name for name in SYSTEMS if name in wanted or (args.old and OLD.get(name) in wanted)]
    chosen = {}
    for word in args.names or ROWS:
        if not (found := [word] if word in ROWS else [name for name in ROWS if word in name]):
            raise SystemExit(f"peers: no row is named `{word}`\n{LISTING}")
        for row in found:
            if fitting := [name for name in systems if ROWS[row].kills != "redis" or name in WITH_REDIS]:
                chosen[row] = fitting
    if not chosen:
        raise SystemExit("peers: these set-ups have no Redis to kill")
    return chosen


def versions_of(setup: Setup) -> dict[str, str]:
    # After `go install`, Centrifugo calls itself 0.0.0, but Go has recorded the version of its module.
    module = re.search(rb"\nmod\t\S+/centrifugo/v6\tv([\d.]+)", Path(setup.centrifugo).read_bytes())
    texts = {"Centrifugo": module[1].decode() if module else run(setup.centrifugo, "version"),
             "Redis": run(setup.redis, "--version")}
    return {name: re.findall(r"\d+\.\d+\.\d+", text)[0] for name, text in texts.items()}


def count_runs(row: str, args: argparse.Namespace) -> int:
    return args.repetitions or (RUNS if ROWS[row].kills else PAIRS)


def measure_row(setup: Setup, row: str, systems: list[str], args: argparse.Namespace) -> dict[str, list[Result]]:
    """Every other repetition reverses the order of the set-ups, so that a drift favours none of them."""
    runs: dict[str, list[Result]] = {name: [] for name in systems}
    for repetition in range(count_runs(row, args)):
        for name in reversed(systems) if repetition % 2 else systems:
            began, programs = time.monotonic(), setup._replace(fanfare=args.old) if name in OLD else setup
            try:
                result = measure(programs, ROWS[row], SYSTEMS[name], args.load)
                runs[name].append(result | {"repetition": repetition})
                summary = json.dumps(result)
            except FAILURES as why:
                summary = f"FAILED: {why}"
            print(f"peers: {row}: {name} ({time.monotonic() - began:.0f} s): {summary}", file=sys.stderr, flush=True)
    return runs


def measure_all(args: argparse.Namespace) -> tuple[dict[str, report.Measured], list[str]]:
    """Returns the rows, and the names of those in which a run has failed."""
    chosen, cpus = choose(args), prepare_process()
    setup = Setup(fanfare=find_program("FANFARE_BIN") or build(ROOT, "dist", "fanfare", "-p", "fanfare-cli"),
                  tool=build(TOOL, "release", "fanfare-peers"), server_cpu=cpus[0], client_cpu=cpus[1],
                  centrifugo=provide("CENTRIFUGO_BIN", "needs_centrifugo"),
                  redis=provide("REDIS_SERVER", "needs_redis"))
    about = caption(versions_of(setup), (count_runs(row, args) for row in ROWS))
    binary = hashlib.sha256(Path(setup.fanfare).read_bytes()).hexdigest()
    rows, failed = {}, []
    for row, systems in chosen.items():
        runs = measure_row(setup, row, systems, args)
        if any(len(each) < count_runs(row, args) for each in runs.values()):
            failed.append(row)
        rows[row] = report.Measured(about=about, binary=binary,
                                    is_standard=args.is_standard and row not in failed, runs=runs)
        if args.results or args.is_standard:
            report.save(args.results or SAVED, row, rows[row])
    return rows, failed


def main(words: list[str]) -> None:
    args = parse_arguments(words)
    rows, failed = (report.load(args.results or SAVED), []) if args.redraw else measure_all(args)
    if not rows:
        raise SystemExit(f"peers: {args.results or SAVED} is missing; `.ci/peers centrifugo` writes it")
    report.show(rows)
    if failed:
        raise SystemExit(f"peers: some or all runs failed in these rows: {' '.join(failed)}")
    if args.is_standard and not args.results:
        saved, sample = report.load(SAVED), next(iter(rows.values()))
        if left := report.unpublishable(saved, sample):
            print(f"peers: to draw the page, also measure these with this binary: {' '.join(left)}", file=sys.stderr)
        else:
            report.draw(saved, sample["about"])
