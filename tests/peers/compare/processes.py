"""Finds, starts and stops the programs of a comparison."""

import json
import os
import pathlib
import re
import shutil
import signal
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import NamedTuple

TOOL = pathlib.Path(__file__).resolve().parent.parent
ROOT = TOOL.parent.parent
START_TIMEOUT = 15  # seconds
NATS_HELP = ("Install NATS 2.10 or later (the package nats-server of Debian 13, or a release from "
             "https://github.com/nats-io/nats-server/releases), and put it on PATH or set NATS_SERVER to its path.")

Cell = tuple[str, str]  # scenario, column
Result = dict[str, float]
Results = dict[Cell, list[Result]]
# What a failed measurement raises.
FAILURES = (RuntimeError, OSError, subprocess.TimeoutExpired)


class Setup(NamedTuple):
    """The paths of the programs, and the CPUs that they run on."""

    fanfare: str
    tool: str
    nats: str
    server_cpu: int
    client_cpu: int
    measure: str | None = None  # fanfare-measure, if a scenario needs it


def run(*command: str) -> str:
    """Returns the output of a command, or raises RuntimeError with its error message."""
    ran = subprocess.run(command, capture_output=True, text=True, timeout=180)
    if ran.returncode != 0:
        raise RuntimeError(ran.stderr.strip() or f"{' '.join(command)} exited with {ran.returncode}")
    return ran.stdout


def run_tool(setup: Setup, arguments: str, pids: list[int]) -> Result:
    """Measures the server that consists of these processes."""
    output = run(setup.tool, *arguments.split(), "--pid", ",".join(map(str, pids)),
                 "--cpus", f"{setup.server_cpu},{setup.client_cpu}")
    return dict(json.loads(output))


def build(workspace: pathlib.Path, profile: str, binary: str, *flags: str) -> str:
    subprocess.run(["cargo", "build", "--quiet", "--profile", profile, "--locked", *flags], cwd=workspace, check=True)
    return str((workspace / os.environ.get("CARGO_TARGET_DIR", "target") / profile / binary).resolve())


def find_program(variable: str) -> str | None:
    """Returns the program that an environment variable names, if it is set."""
    name = os.environ.get(variable)
    if not name:
        return None
    path = shutil.which(name) or shutil.which(os.path.abspath(name))
    if not path:
        raise SystemExit(f"peers: {variable} is {name}, which is not an executable file")
    return os.path.abspath(path)


def nats_version(program: str) -> tuple[int, ...]:
    """Returns the version of a NATS server, or nothing if it does not run."""
    try:
        found = re.search(r"(\d+)\.(\d+)\.(\d+)", run(program, "--version"))
    except FAILURES:
        return ()
    return tuple(map(int, found.groups())) if found else ()


def free_ports(count: int) -> list[int]:
    with ExitStack() as held:
        return [held.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]


def temporary_directory(stack: ExitStack) -> pathlib.Path:
    return pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="peers-", ignore_cleanup_errors=True)))


def write_config(file: str, directory: pathlib.Path, values: dict[str, str]) -> pathlib.Path:
    """Copies a file of `servers` to the directory, and replaces each {name} in it with its value."""
    text = (TOOL / "servers" / file).read_text()
    for name, value in values.items():
        text = text.replace(f"{{{name}}}", value)
    (directory / file).write_text(text)
    return directory / file


@contextmanager
def server(setup: Setup, command: list[str], directory: pathlib.Path, ports: list[int]) -> Iterator[int]:
    """Runs a server on the server's CPU, and yields its process ID once it listens on all the ports."""
    log_path = directory / "output.log"
    with log_path.open("wb") as log:
        process = subprocess.Popen(["taskset", "-c", str(setup.server_cpu), *command], cwd=directory,
                                   stdout=log, stderr=log, start_new_session=True)
    try:
        if not listens(process, ports):
            raise RuntimeError(f"does not listen: {log_path.read_text(errors='replace')[-500:].strip()}")
        yield process.pid
    finally:
        # The data is discarded, so a graceful stop would only take time. The group includes nginx's worker.
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def listens(process: subprocess.Popen[bytes], ports: list[int]) -> bool:
    deadline = time.monotonic() + START_TIMEOUT
    while ports and process.poll() is None and time.monotonic() < deadline:
        try:
            socket.create_connection(("127.0.0.1", ports[0]), 1).close()
            ports = ports[1:]
        except OSError:
            time.sleep(0.05)
    return not ports
