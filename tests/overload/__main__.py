"""Overloads new nodes on loopback, and checks that they keep their leaders and serve a quiet user.

  .ci/overload                          runs all scenarios
  .ci/overload flood/batch storm        runs one flood, and the storms
  .ci/overload storm --edge             puts an edge node in front
  .ci/overload flood --many-tokens      floods from many users instead of one
  .ci/overload --scale 0.3 --logs logs  has fewer clients, and keeps the nodes' logs

Prints a line for each scenario, and exits with 1 if one misses a target. Needs Linux and two quiet CPUs.
docs/contributing/overload-tests.md has the method and the targets.

environment:
  FANFARE_BIN  the binary to test (default: a debug build; the loads are sized for a release build)
  TMPDIR       where the nodes keep their data"""

import argparse
import asyncio
import math
import os
import resource
import signal
import subprocess
import sys
from contextlib import AsyncExitStack
from pathlib import Path
from time import monotonic as now

from launcher.process import LaunchError

from .cluster import Cluster, Options
from .scenarios import SCENARIOS
from .verdict import Failed, Verdict
from .wire import Refused

TIME_LIMIT = 120  # The seconds for one scenario, which cover the setup and two storms that are given up.
OPEN_FILES = 12_000  # Each user of a storm has two connections, and a node keeps a reserve.


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog=".ci/overload", description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("prefixes", nargs="*", metavar="PREFIX", help="run only the scenarios whose names begin with this")
    add("--list", action="store_true", help="describe the scenarios, and run nothing")
    add("--scale", type=float, default=1, metavar="FACTOR", help="multiply the number of clients (default: 1)")
    add("--edge", action="store_true", help="add an edge node, to which all clients connect")
    add("--both-cores", action="store_true", help="let the nodes use the clients' CPU too")
    add("--many-tokens", action="store_true", help="give each flooding connection its own subject (not for Pusher)")
    add("--control", action="store_true", help="stay at full load, so that the figures show the machine's noise")
    add("--env", action="append", default=[], metavar="NAME=VALUE",
        help="set a variable for the nodes, such as FANFARE_RAFT__ELECTION=2s; can be repeated")
    add("--logs", type=Path, metavar="DIR", help="append the nodes' logs to DIR/SCENARIO/NODE.log")
    args = parser.parse_intermixed_args()
    for prefix in args.prefixes:
        if not any(name.startswith(prefix) for name in SCENARIOS):
            parser.error(f"no scenario begins with `{prefix}`; choose from {', '.join(SCENARIOS)}")
    if not 0 < args.scale < math.inf:
        parser.error("--scale must be a positive number")
    if not all(setting.find("=") > 0 for setting in args.env):
        parser.error("--env takes NAME=VALUE")
    return args


def find_binary() -> str:
    found = subprocess.run([Path(__file__).parents[2] / ".ci/binary"], stdout=subprocess.PIPE, text=True)
    binary = found.stdout.strip()
    if not (os.path.isfile(binary) and os.access(binary, os.X_OK)):
        raise SystemExit("overload: found no binary; set FANFARE_BIN to an executable file")
    return binary


async def passes(name: str, options: Options, logs: Path | None) -> bool:
    verdict, began = Verdict(), now()
    try:
        async with AsyncExitStack() as stack, asyncio.timeout(TIME_LIMIT):
            scenario = SCENARIOS[name]
            await scenario.run(Cluster(stack, options, scenario.nodes, logs / name if logs else None), verdict)
    except TimeoutError:
        verdict.check("no result", False, f"not finished after {TIME_LIMIT} s")
    except (Failed, LaunchError, Refused, OSError) as why:
        verdict.check("no result", False, str(why))
    heading = f"FAIL {name} [missed: {', '.join(verdict.missed)}]" if verdict.missed else f"ok   {name}"
    print(f"{heading}: {'; '.join(verdict.figures)} ({now() - began:.0f} s)", flush=True)
    return not verdict.missed


def main() -> int:
    args = parse_arguments()
    names = [name for name in SCENARIOS if name.startswith(tuple(args.prefixes) or "")]
    if args.list:
        print("\n".join(f"{name:17}{SCENARIOS[name].title}" for name in names))
        return 0
    cpus = sorted(os.sched_getaffinity(0))
    if len(cpus) < 2:
        raise SystemExit("overload: needs two CPUs")
    limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    if limit < OPEN_FILES * args.scale:
        raise SystemExit(f"overload: needs {OPEN_FILES * args.scale:,.0f} open files; raise `ulimit -Hn`, "
                         "or lower --scale")
    resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))
    options = Options(find_binary(), node_cpus=cpus[:2 if args.both_cores else 1], scale=args.scale, edge=args.edge,
                      many_tokens=args.many_tokens, control=args.control,
                      settings=dict(setting.split("=", 1) for setting in args.env))
    os.sched_setaffinity(0, {cpus[1]})
    # On SIGINT, asyncio cancels the scenario, which then deletes its data. A shell may have disabled that signal.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))
    try:
        passed = sum(asyncio.run(passes(name, options, args.logs)) for name in names)
    except KeyboardInterrupt:
        return 128 + signal.SIGINT
    print(f"{passed} passed, {len(names) - passed} failed")
    return 0 if passed == len(names) else 1


sys.exit(main())
