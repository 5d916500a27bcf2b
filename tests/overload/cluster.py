"""The processes of one scenario: its nodes and its loads."""

import asyncio
import json
import os
import random
import re
import socket
import sys
from asyncio.subprocess import DEVNULL, PIPE, Process
from collections import defaultdict
from collections.abc import Mapping
from contextlib import AsyncExitStack, ExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory
from time import monotonic as now
from typing import Generic, TypeVar, cast

from . import worker
from .credentials import ADMIN, SECRET, RsaKey, write_certificate
from .verdict import Failed
from .wire import HOST, Address, ask, batch, get

R = TypeVar("R")
SHARDS = 16
CLIENT, GRPC, PEER, OPS = LISTENERS = range(4)  # The offsets of a node's ports.
PORTS = range(24000, 25000)  # These are below the ephemeral ports, which a client could take during a restart.
BATCH_LINES = 1000  # A batch has at most so many.
# No process outlives this program, even if it is killed.
AS_DEPENDANT = ("setpriv", "--pdeathsig", "KILL")


@dataclass
class Options:
    binary: str
    node_cpus: list[int]
    scale: float
    edge: bool
    many_tokens: bool
    control: bool
    settings: dict[str, str]

    def scaled(self, count: int, least: int = 3) -> int:
        return max(least, int(count * self.scale))


def free_ports(count: int) -> range:
    for first in random.sample(PORTS[::count], 20):
        with ExitStack() as held, suppress(OSError):
            for port in range(first, first + count):
                held.enter_context(socket.create_server((HOST, port)))
            return range(first, first + count)
    raise Failed(f"too few ports from {PORTS.start} to {PORTS.stop} are free")


async def kill(process: Process) -> None:
    with suppress(ProcessLookupError):
        process.kill()
    await process.wait()


@dataclass(eq=False)
class Node:
    name: str
    first_port: int
    settings: dict[str, str] = field(default_factory=dict)

    def listener(self, offset: int) -> str:
        return f"{HOST}:{self.first_port + offset}"

    @property
    def ops(self) -> Address:
        return Address(self.first_port + OPS)


class Cluster:
    """Three storage nodes, and perhaps an edge node. Closing the stack ends all processes, and deletes the data."""

    def __init__(self, stack: AsyncExitStack, options: Options, logs: Path | None) -> None:
        self.stack, self.options = stack, options
        self.directory = Path(stack.enter_context(TemporaryDirectory(prefix="overload-")))
        self.logs = logs or self.directory
        self.logs.mkdir(parents=True, exist_ok=True)
        *ports, edge_port = free_ports(4 * len(LISTENERS))[::len(LISTENERS)]
        self.storage = [Node(f"n{n}", port) for n, port in enumerate(ports)]
        self.edges = [Node("e0", edge_port, {"FANFARE_ROLE": "edge"})] if options.edge else []
        self.running: dict[Node, Process] = {}
        self.settings = {"FANFARE_AUTH__SECRET": SECRET}
        self.certificate: Path | None = None

    def enable_tls_and_rsa(self) -> RsaKey:
        self.certificate, private, issuer = (self.directory / f"{name}.pem" for name in ("cert", "key", "issuer"))
        write_certificate(self.certificate, private)
        self.settings |= {"FANFARE_EDGE__TLS__CERT": str(self.certificate), "FANFARE_EDGE__TLS__KEY": str(private),
                          "FANFARE_AUTH__PUBLIC_KEY_FILE": str(issuer)}
        return RsaKey(issuer)

    def addresses(self, storage: list[Node] | None = None) -> list[Address]:
        """Returns where clients connect: to the edge node, or else to these storage nodes, or else to all."""
        return [Address(node.first_port, self.certificate) for node in self.edges or storage or self.storage]

    async def start(self, settings: Mapping[str, str] = {}) -> None:
        self.settings |= {**settings, **self.options.settings}
        await self.launch()
        await self.fanfare("cluster", "init", "--shards", str(SHARDS), "--wait", "30s")
        await self.ready()

    async def launch(self, *nodes: Node) -> None:
        for node in nodes or self.storage + self.edges:
            command = [*AS_DEPENDANT, "taskset", "-c", ",".join(map(str, self.options.node_cpus)),
                       self.options.binary, "serve", "--cluster", "overload", "--name", node.name,
                       "--seeds", ",".join(seed.listener(PEER) for seed in self.storage),
                       "--edge", node.listener(CLIENT), "--grpc", node.listener(GRPC), "--ops", node.listener(OPS)]
            if node in self.storage:
                command += ["--peer", node.listener(PEER), "--data", str(self.directory / node.name)]
            env = {"PATH": os.environ["PATH"], **self.settings, **node.settings}
            with (self.logs / f"{node.name}.log").open("a") as log:
                process = await asyncio.create_subprocess_exec(*command, env=env, stdin=DEVNULL, stdout=log, stderr=log)
            self.running[node] = process
            self.stack.push_async_callback(kill, process)

    async def kill(self, *nodes: Node) -> None:
        await asyncio.gather(*(kill(self.running.pop(node)) for node in nodes))

    def check_running(self) -> None:
        for node, process in self.running.items():
            if process.returncode is not None:
                log = (self.logs / f"{node.name}.log").read_text(errors="replace")
                raise Failed(f"{node.name} has exited with {process.returncode}: {log[-300:].strip()}")

    async def ready(self) -> None:
        deadline = now() + 30
        while now() < deadline:
            self.check_running()
            statuses = {(await ask(node.ops, get("/readyz", ADMIN))).status for node in self.running}
            if statuses == {200} and await self.shards_led() == SHARDS:
                return
            await asyncio.sleep(0.2)
        raise Failed("the cluster did not become ready")

    async def command(self, *words: str, **env: str) -> None:
        process = await asyncio.create_subprocess_exec(*words, env={"PATH": os.environ["PATH"], **env},
                                                       stdin=DEVNULL, stdout=DEVNULL, stderr=PIPE)
        self.stack.push_async_callback(kill, process)
        _, error = await process.communicate()
        if process.returncode:
            self.check_running()
            raise Failed(f"{' '.join(words)}: {error.decode().strip()[-300:]}")

    async def fanfare(self, *words: str) -> None:
        url, grpc, ops = (f"http://{self.storage[-1].listener(offset)}" for offset in (CLIENT, GRPC, OPS))
        await self.command(self.options.binary, *words,
                           FANFARE_TOKEN=ADMIN, FANFARE_URL=url, FANFARE_GRPC=grpc, FANFARE_OPS=ops)

    async def metrics(self, *nodes: Node) -> dict[str, float]:
        """Returns the sums over these nodes, or else over all running ones, without the prefix of the names."""
        self.check_running()
        total = defaultdict[str, float](float)
        for node in nodes or self.running:
            response = await ask(node.ops, get("/metrics", ADMIN))
            if response.status != 200:
                raise Failed(f"{node.name} serves no metrics: {response.code}")
            for name, value in re.findall(r"^fanfare_(\S+) (\S+)$", response.body.decode(), re.MULTILINE):
                total[name] += float(value)
        # A renamed metric must be an error, because a count of 0 would meet its target.
        return dict(total)

    async def growth(self, before: dict[str, float], *nodes: Node) -> dict[str, float]:
        return {name: value - before.get(name, 0) for name, value in (await self.metrics(*nodes)).items()}

    async def shards_led(self, *nodes: Node) -> int:
        return int((await self.metrics(*nodes))["shards_led"])

    async def seed(self, messages: list[dict[str, str]]) -> dict[str, str]:
        """Publishes the messages, and returns the first position of each topic."""
        positions: dict[str, str] = {}
        addresses = self.addresses()
        for n, first in enumerate(range(0, len(messages), BATCH_LINES)):
            left = messages[first:first + BATCH_LINES]
            for _ in range(10):
                response = await ask(addresses[n % len(addresses)], batch(left, ADMIN, "?timeout=30"), 35)
                if response.status == 200:
                    acks = [json.loads(line).get("ack") for line in response.body.splitlines()]
                    for ack in filter(None, acks):
                        positions.setdefault(ack["topic"], ack["position"])
                    if not (left := [message for message, ack in zip(left, acks, strict=True) if not ack]):
                        break
                await asyncio.sleep(0.5)
            else:
                raise Failed(f"cannot publish before the load: {response.code}")
        return positions

    def cpu_seconds(self) -> tuple[float, float]:
        """Returns the CPU time of the nodes, and that of all processes on their CPUs."""
        self.check_running()
        own = busy = 0
        for process in self.running.values():
            user, system = Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split()[11:13]
            own += int(user) + int(system)
        for name, *ticks in map(str.split, Path("/proc/stat").read_text().splitlines()):
            if name in (f"cpu{cpu}" for cpu in self.options.node_cpus):
                # The fourth and fifth columns are idle time.
                busy += sum(map(int, ticks[:3] + ticks[5:8]))
        return own / os.sysconf("SC_CLK_TCK"), busy / os.sysconf("SC_CLK_TCK")

    async def prepare(self, load: worker.Load[R]) -> "Clients[R]":
        process = await asyncio.create_subprocess_exec(*AS_DEPENDANT, sys.executable, "-B", "-m", worker.__name__,
                                                       stdin=PIPE, stdout=PIPE, start_new_session=True)
        self.stack.push_async_callback(kill, process)
        clients = Clients[R](self, process)
        await clients.exchange(worker.encode(load))
        return clients

    async def run(self, load: worker.Load[R]) -> "Run[R]":
        return await (await self.prepare(load)).run()


@dataclass
class Run(Generic[R]):
    result: R
    began: float
    ended: float
    cpu_seconds: float
    other_cpu_seconds: float

    @property
    def cpu_shares(self) -> str:
        seconds = self.ended - self.began
        return f"cpu {self.cpu_seconds / seconds:.2f}, others {max(0, self.other_cpu_seconds) / seconds:.2f}"


@dataclass
class Clients(Generic[R]):
    """The process of a load that is ready to start."""

    cluster: Cluster
    process: Process

    async def exchange(self, line: bytes) -> bytes:
        assert self.process.stdin and self.process.stdout
        self.process.stdin.write(line)
        if not (reply := await self.process.stdout.readline()):
            raise Failed("the process of the clients has failed")
        return reply

    async def run(self, stay_connected: bool = False) -> Run[R]:
        began, before = now(), self.cluster.cpu_seconds()
        result = cast(R, worker.decode(await self.exchange(b"start\n")))
        ended, after = now(), self.cluster.cpu_seconds()
        if not stay_connected:
            await self.disconnect()
        own, busy = after[0] - before[0], after[1] - before[1]
        return Run(result, began, ended, own, busy - own)

    async def disconnect(self) -> None:
        await kill(self.process)
