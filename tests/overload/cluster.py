"""The processes of one scenario: its nodes and its loads."""

import asyncio
import json
import os
import re
import sys
from asyncio.subprocess import DEVNULL, PIPE, Process
from collections import defaultdict
from collections.abc import Mapping
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass
from pathlib import Path
from subprocess import CompletedProcess
from time import monotonic as now
from typing import cast

from launcher.nodes import Node, plan_nodes
from launcher.process import AS_DEPENDANT, environment
from launcher.process import Process as NodeProcess

from . import worker
from .credentials import ADMIN, SECRET, RsaKey, write_certificate
from .verdict import Failed
from .wire import Address, ask, batch, get

SHARDS = 16
BATCH_LINES = 1000  # A batch has at most so many.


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


async def kill(process: Process) -> None:
    with suppress(ProcessLookupError):
        process.kill()
    await process.wait()


class Cluster:
    """Storage nodes, and perhaps an edge node. Closing the stack ends all processes, and deletes the data."""

    def __init__(self, stack: AsyncExitStack, options: Options, size: int, logs: Path | None) -> None:
        self.stack, self.options = stack, options
        nodes = plan_nodes(stack, "overload", [f"n{number}" for number in range(size)], ["e0"] if options.edge else [],
                           program=options.binary)
        self.storage, self.edges = nodes[:size], nodes[size:]
        self.directory = nodes[0].directory
        self.logs = logs or self.directory
        self.logs.mkdir(parents=True, exist_ok=True)
        self.running: dict[Node, NodeProcess] = {}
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
        return [Address(node.ports["edge"], self.certificate) for node in self.edges or storage or self.storage]

    async def start(self, settings: Mapping[str, str] = {}) -> None:
        self.settings |= {**settings, **self.options.settings}
        for node in self.storage + self.edges:
            node.settings = self.settings | node.settings
        await self.launch()
        try:
            await asyncio.to_thread(self.storage[-1].init, SHARDS, wait=30)
        finally:
            self.check_running()
        await self.ready()

    async def launch(self, *nodes: Node) -> None:
        pinned = ("taskset", "-c", ",".join(map(str, self.options.node_cpus)))
        for node in nodes or self.storage + self.edges:
            self.running[node] = node.start(self.stack, pinned, self.logs)

    async def kill(self, *nodes: Node) -> None:
        processes = [self.running.pop(node) for node in nodes]
        for process in processes:
            process.kill()
        await asyncio.gather(*(asyncio.to_thread(process.wait) for process in processes))

    def check_running(self) -> None:
        for process in self.running.values():
            process.check_running()

    async def ready(self) -> None:
        deadline = now() + 30
        while now() < deadline:
            self.check_running()
            statuses = {(await ask(Address(node.ports["ops"]), get("/readyz", ADMIN))).status for node in self.running}
            if statuses == {200} and await self.shards_led() == SHARDS:
                return
            await asyncio.sleep(0.2)
        raise Failed("the cluster did not become ready")

    async def execute(self, *words: str, **env: str) -> CompletedProcess[str]:
        process = await asyncio.create_subprocess_exec(*words, env=environment(env),
                                                       stdin=DEVNULL, stdout=PIPE, stderr=PIPE)
        self.stack.push_async_callback(kill, process)
        output, error = await process.communicate()
        return CompletedProcess(words, await process.wait(), output.decode().strip(), error.decode().strip())

    async def command(self, *words: str, **env: str) -> str:
        """Returns the output of a command that must succeed."""
        done = await self.execute(*words, **env)
        if done.returncode:
            self.check_running()
            raise Failed(f"{' '.join(words)}: {done.stderr[-300:]}")
        return done.stdout

    async def fanfare(self, *words: str) -> str:
        return await self.command(self.options.binary, *words, FANFARE_TOKEN=ADMIN, **self.storage[-1].variables())

    async def create_key(self, name: str, pattern: str) -> str:
        """Returns a new API key that may publish to the pattern, once all nodes know the key."""
        key = await self.fanfare("token", "key", "create", name, "--publish", pattern)
        for address in self.addresses():
            while (await ask(address, batch([], key))).status in (0, 401):
                self.check_running()
                await asyncio.sleep(0.1)
        return key

    async def metrics(self, *nodes: Node) -> dict[str, float]:
        """Returns the sums over these nodes, or else over all running ones, without the prefix of the names."""
        self.check_running()
        total = defaultdict[str, float](float)
        for node in nodes or self.running:
            response = await ask(Address(node.ports["ops"]), get("/metrics", ADMIN))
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

    async def prepare[R](self, load: worker.Load[R]) -> Clients[R]:
        process = await asyncio.create_subprocess_exec(*AS_DEPENDANT, sys.executable, "-B", "-m", worker.__name__,
                                                       stdin=PIPE, stdout=PIPE, start_new_session=True)
        self.stack.push_async_callback(kill, process)
        clients = Clients[R](self, process)
        await clients.exchange(worker.encode(load))
        return clients

    async def run[R](self, load: worker.Load[R]) -> Run[R]:
        return await (await self.prepare(load)).run()


@dataclass
class Run[R]:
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
class Clients[R]:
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
