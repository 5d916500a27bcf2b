"""Compares fanfare with other push servers. Each runs alone on one CPU, and tests/peers measures it from another.

  .ci/peers                  measures all scenarios, and updates docs/performance.md and docs/contributing/figures.md
  .ci/peers cluster          the same for three nodes, and for the one-node figures of the charts
  .ci/peers delayed          three nodes with a round trip of 2 ms and syncs of 3 ms; updates both pages
  .ci/peers centrifugo       compares with Centrifugo, which no other form does; it has its own --help
  .ci/peers --redraw         draws docs/performance.md again from tests/peers/results.json, which those two save
  .ci/peers poll-64          measures one scenario on one node, and prints its row
  .ci/peers cluster-backend  measures one scenario on three nodes, and updates its row and ratios in figures.md
  .ci/peers cluster-throughput --print --repetitions 1 --column fanfare --column JetStream
                             a quick look, which changes no file
  .ci/peers --against OLD_BINARY [NAME...]
                             compares FANFARE_BIN with another binary on three nodes, in short runs, and only prints
  .ci/peers --guard          runs the tool's tests and a few scenarios; exits with 1 if fanfare exceeds a limit

Needs two CPUs, a quiet machine, and Debian's packages of Nchan and Redis, which are installed if possible.
Three nodes of NATS need version 2.10 or later. The delays need Linux 5.19 or later, and a C compiler.

environment:
  FANFARE_BIN  the binary to measure (default: one is built with the profile `dist`; published figures need that
               of deploy/optimize)
  MEASURE_BIN  the binary of fanfare-measure, for cluster-wildcard (default: likewise)
  NATS_SERVER  the binary of NATS (default: one is built with Go)
  TMPDIR       where the servers keep their data; it should be on a disk"""

import argparse
import os
import subprocess
import sys

from . import against, cluster, delayed, guard, performance, single, tables
from .centrifugo import command as centrifugo
from .figures import PAIRS, RATIOS, RUNS
from .processes import (
    FAILURES,
    NATS_HELP,
    ROOT,
    TOOL,
    Cell,
    Results,
    Setup,
    build,
    find_program,
    nats_version,
    prepare_process,
    provide,
    record,
)
from .relay import build_relay

TITLES = ({name: each[0] for name, each in single.SCENARIOS.items()}
          | {name: each.title for name, each in cluster.SCENARIOS.items()})
LISTING = "\n".join(["scenarios:", *(f"  {name:26}{title}" for name, title in TITLES.items())])


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog=".ci/peers", description=__doc__, epilog=LISTING,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", metavar="NAME", help="a scenario, or a part of the names of several")
    parser.add_argument("--repetitions", type=int, metavar="N",
                        help=f"runs of each cell (default: {PAIRS} for a ratio, {RUNS} for other figures, and 3 if no "
                             "scenario has three nodes)")
    parser.add_argument("--against", metavar="OLD_BINARY", help="the binary of fanfare to compare with")
    parser.add_argument("--print", action="store_true", help="only print the tables")
    parser.add_argument("--column", action="append", metavar="NAME",
                        choices=list(dict.fromkeys([*single.COLUMNS, *cluster.COLUMNS])),
                        help="measure only this column of the tables; can be repeated, and implies --print")
    parser.add_argument("--guard", action="store_true", help="check the limits, and write nothing")
    parser.add_argument("--redraw", action="store_true", help="draw the saved results, and measure nothing")
    args = parser.parse_intermixed_args()
    if args.redraw and (args.names or args.column or args.repetitions or args.print or args.guard or args.against):
        parser.error("--redraw takes no other arguments")
    if args.repetitions is not None and args.repetitions < 1:
        parser.error("--repetitions must be at least 1")
    if args.guard and (args.names or args.column):
        parser.error("--guard has its own scenarios and columns")
    if args.against and (args.guard or args.column):
        parser.error("--against takes neither --guard nor --column")
    if args.against and not (os.path.isfile(args.against) and os.access(args.against, os.X_OK)):
        parser.error(f"{args.against} is not an executable file")
    return args


def cells_of(scenario: str) -> list[Cell]:
    if scenario in single.SCENARIOS:
        return [(scenario, column) for column in single.SCENARIOS[scenario][2]]
    return [(scenario, column) for column in cluster.SCENARIOS[scenario].columns]


def choose(names: list[str], columns: list[str] | None) -> list[Cell]:
    cells = []
    for word in names or TITLES:
        found = [word] if word in TITLES else [name for name in TITLES if word in name]
        if not found:
            raise SystemExit(f"peers: no scenario is named `{word}`\n{LISTING}")
        cells += [cell for name in found for cell in cells_of(name)]
    ratios = [ratio for ratio in RATIOS if "cluster" in names or ratio.cell in cells]
    cells += [cell for ratio in ratios for cell in ratio.cells()]
    if "cluster" in names:
        cells += performance.CELLS
    if (cluster.OVERLOAD, cluster.FANFARE) in cells:
        cells.append((cluster.THROUGHPUT, cluster.FANFARE))
    cells = [cell for cell in dict.fromkeys(cells) if not columns or cell[1] in columns]
    if not cells:
        raise SystemExit("peers: these scenarios have none of these columns")
    return cells


def install(packages: str) -> bool:
    return not packages or subprocess.run([ROOT / ".ci/install", *packages.split()]).returncode == 0


def available(cells: list[Cell], nats: str) -> list[Cell]:
    """Installs the other servers, and leaves out the one-node cells of those that cannot be installed."""
    if any(name in cluster.SCENARIOS and column in cluster.NATS_COLUMNS for name, column in cells):
        version = nats_version(nats)
        if version < (2, 10):
            found = f"is version {'.'.join(map(str, version))}" if version else "is missing or does not run"
            raise SystemExit(f"peers: {nats} {found}, and `sync_interval` needs 2.10. {NATS_HELP}")
    packages = {kind: server.packages for kind, server in single.SERVERS.items()}
    kinds = {cell: single.kind_of(cell) for cell in cells if cell[0] in single.SCENARIOS}
    missing = {kind for kind in set(kinds.values()) if not install(packages[kind])}
    return [cell for cell in cells if kinds.get(cell) not in missing]


def count_runs(cells: list[Cell], repetitions: int | None) -> dict[Cell, int]:
    in_ratios = {cell for ratio in (*RATIOS, *delayed.RATIOS) for cell in ratio.cells()}
    others = RUNS if any(name in cluster.SCENARIOS for name, _ in cells) else 3
    return {cell: repetitions or (PAIRS if cell in in_ratios else others) for cell in cells}


def measure_all(setup: Setup, runs: dict[Cell, int]) -> Results:
    """Measures the cells in turns, so that a temporary disturbance does not affect all runs of one cell.

    The clusters of a scenario run one after the other, and in reverse in every other repetition, so that a drift
    favours none of them."""
    results: Results = {}
    for repetition in range(max(runs.values(), default=0)):
        cells = [cell for cell, count in runs.items() if repetition < count]
        for group in cluster.groups():
            for column in reversed(cluster.COLUMNS) if repetition % 2 else cluster.COLUMNS:
                scenarios = {name: "" for name in group if (name, column) in cells}
                for name, outcome in cluster.measure(setup, column, scenarios, repetition):
                    record(results, (name, column), repetition, outcome)
        for cell in (cell for cell in cells if cell[0] in single.SCENARIOS):
            try:
                record(results, cell, repetition, single.measure(setup, cell))
            except FAILURES as why:
                record(results, cell, repetition, str(why))
    return results


def build_setup(fanfare: str | None, cpus: list[int]) -> Setup:
    return Setup(fanfare=fanfare or build(ROOT, "dist", "fanfare", "-p", "fanfare-cli"),
                 tool=build(TOOL, "release", "fanfare-peers"), server_cpu=cpus[0], client_cpu=cpus[1])


def main() -> None:
    if sys.argv[1:2] == ["centrifugo"]:
        centrifugo.main(sys.argv[2:])
        return
    args = parse_arguments()
    if args.redraw:
        performance.draw()
        return
    if args.against:
        names, cpus = against.choose(args.names), prepare_process()
        against.compare(build_setup(find_program("FANFARE_BIN"), cpus), args.against, names, args.repetitions or PAIRS)
        return
    chosen = guard.CELLS if args.guard else choose(args.names, args.column)
    cpus = prepare_process()
    # `.ci/install` looks for commands, and so finds Nchan's module, too.
    os.environ["PATH"] += ":/usr/sbin:/usr/lib/nginx/modules"
    fanfare = find_program("FANFARE_BIN")
    has_nats = any(column.startswith(("NATS", "JetStream")) for _, column in chosen)
    nats = provide("NATS_SERVER", "needs_nats") if has_nats else ""
    cells = available(chosen, nats)
    if args.guard:
        subprocess.run(["cargo", "test", "--quiet", "--locked"], cwd=TOOL, check=True, stdout=sys.stderr)
    setup = build_setup(fanfare, cpus)._replace(nats=nats)
    if any(name == cluster.CATCH_UP for name, _ in cells):
        flags = ("-p", "fanfare-tools", "--bin", "fanfare-measure")
        setup = setup._replace(measure=find_program("MEASURE_BIN") or build(ROOT, "dist", "fanfare-measure", *flags))
    if any(name in cluster.DELAYED for name, _ in cells):
        setup = setup._replace(relay=build_relay())
    runs = count_runs(cells, args.repetitions)
    results = measure_all(setup, runs)
    if args.guard:
        sys.exit(0 if guard.within_limits(cells, results) else 1)
    tables.show(results)
    delayed.show(setup, results)
    if not (args.print or args.column):
        # All figures of that page come from the same run.
        if set(performance.CELLS) <= set(chosen):
            performance.save(tables.caption(tables.measured_versions(setup, cells), runs.values()), results)
            performance.draw()
        if set(delayed.CELLS) <= set(results):
            delayed.write(setup, results)
        # A row of which a ratio needed only some cells must not replace the complete one.
        complete = {name for name in TITLES if set(cells_of(name)) <= set(chosen)}
        tables.write(setup, results, complete)
    if failed := [" ".join(cell) for cell in cells if len(results.get(cell, [])) < runs[cell]]:
        raise SystemExit(f"peers: some or all runs failed: {'; '.join(failed)}")


main()
