"""Runs the Windows binary under Wine, and the Linux binary, on loopback ports of their own."""

import contextlib
import json
import os
import random
import socket
import subprocess
import time
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path

WINDOWS = ("wine", os.environ["FANFARE_EXE"])
LINUX = (os.environ["FANFARE_BIN"],)
# Seconds. The Windows binary is not optimized.
TIMEOUT = 300
# The ports of the first node of `fanfare dev`.
PORTS = {"edge": 8080, "grpc": 9090, "peer": 7070, "ops": 9100}

Program = tuple[str, ...]
Process = subprocess.Popen[str]


def until(what: str, condition: Callable[[], object]) -> None:
    """Waits until the condition is true, also while it cannot connect."""
    deadline = time.monotonic() + TIMEOUT
    while time.monotonic() < deadline:
        with contextlib.suppress(OSError):
            if condition():
                return
        time.sleep(0.2)
    raise TimeoutError(what)


def free_offset() -> int:
    """Returns an offset at which the ports of three nodes are free, below those that the system assigns."""
    while True:
        offset = random.randrange(10_000, 23_000)
        with contextlib.suppress(OSError):
            for port in PORTS.values():
                for node in range(3):
                    socket.create_server(("127.0.0.1", port + node + offset)).close()
            return offset


class Shell:
    """A working directory, and an environment that points all commands to one node."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.offset = free_offset()
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("FANFARE_")}
        self.environment.update(
            FANFARE_URL=self.url("edge"), FANFARE_GRPC=self.url("grpc"), FANFARE_OPS=self.url("ops")
        )

    def address(self, port: str, node: int = 1) -> str:
        return f"127.0.0.1:{PORTS[port] + self.offset + node - 1}"

    def url(self, port: str, node: int = 1) -> str:
        return f"http://{self.address(port, node)}"

    def request(self, port: str, path: str, body: str | None = None, node: int = 1) -> str:
        data = None if body is None else body.encode()
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(self.url(port, node) + path, data, TIMEOUT) as response:
            return str(response.read(), "utf-8")

    def run(self, *args: str, stdin: str = "", code: int = 0, program: Program = WINDOWS) -> str:
        """Returns the output of a command, or its error if it is meant to fail."""
        done = subprocess.run(
            [*program, *args],
            cwd=self.directory,
            env=self.environment,
            input=stdin,
            capture_output=True,
            text=True,
            timeout=TIMEOUT,
            check=False,
        )
        assert done.returncode == code, f"{args} exited with {done.returncode}:\n{done.stdout[-2000:]}{done.stderr}"
        return done.stderr if code else done.stdout

    @contextlib.contextmanager
    def start(self, name: str, *args: str, program: Program = WINDOWS) -> Iterator[Process]:
        """Runs a command in the background, and kills it at the end. Its output is `output(name)`."""
        with (self.directory / f"{name}.out").open("w") as out:
            process = subprocess.Popen(
                [*program, *args],
                cwd=self.directory,
                env=self.environment,
                stdin=subprocess.DEVNULL,
                stdout=out,
                stderr=out,
                text=True,
            )
        try:
            yield process
        except Exception as error:
            error.add_note(f"{name} wrote:\n{self.output(name)[-3000:]}")
            raise
        finally:
            process.kill()
            process.wait()

    def output(self, name: str) -> str:
        return (self.directory / f"{name}.out").read_text()

    def serve(self, data: str) -> list[str]:
        """Returns the arguments of a single node."""
        ports = [f"--{port}={self.address(port)}" for port in PORTS]
        return ["serve", "--single-node", "--insecure-open", "--cluster=c", "--name=n1", f"--data={data}", *ports]

    @contextlib.contextmanager
    def node(self, *args: str, program: Program = WINDOWS) -> Iterator[Process]:
        """Starts `serve` or `dev`, and waits until it is ready."""

        def is_ready() -> bool:
            assert process.poll() is None, f"the node exited with {process.returncode}"
            self.request("ops", "/readyz")
            return args[0] != "dev" or "fanfare is up" in self.output("node")

        with self.start("node", *args, program=program) as process:
            until("the node is ready", is_ready)
            yield process

    def publish(self, messages: list[str]) -> None:
        self.run("pub", "news", "-", stdin="\n".join(messages))

    def history(self, *options: str, program: Program = WINDOWS) -> list[str]:
        return payloads(self.run("sub", "news", "--from=first", "--until-head", "--json", *options, program=program))


def payloads(output: str) -> list[str]:
    """Returns the messages that `sub --json` has printed completely. A gap has no data, and fails."""
    return [json.loads(line)["data"] for line in output.split("\n")[:-1] if line.startswith("{")]
