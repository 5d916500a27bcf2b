"""A real cluster: three nodes of `fanfare dev`, on ports of its own, and a relay before one of them.

The binary is that of FANFARE_BIN, else the one of this checkout, built now.
"""

from __future__ import annotations

import asyncio
import os
import random
import socket
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager, suppress
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from threading import Thread

ROOT = Path(__file__).parents[3]
_BASES = (7070, 8080, 9090, 9100)
_FIRST_PORT = 10_128
_BLOCK = 64


def binary() -> str:
    found = os.environ.get("FANFARE_BIN")
    if found:
        return found
    return subprocess.run(
        [ROOT / ".ci" / "binary"], check=True, capture_output=True, text=True
    ).stdout.strip()


class Cluster:
    def __init__(self, offset: int, size: int) -> None:
        self.urls = [f"http://127.0.0.1:{8080 + node + offset}" for node in range(size)]

    @property
    def url(self) -> str:
        return self.urls[0]

    def act(self, node: int, what: str) -> None:
        """`kill`, `start`, `pause` or `resume` a node (0 to 2), asked of another one."""
        other = self.urls[(node + 1) % 3]
        request = urllib.request.Request(f"{other}/dev/nodes/{node + 1}/{what}", method="POST")
        with urllib.request.urlopen(request, timeout=30) as answer:
            assert answer.status in (200, 204)


@contextmanager
def cluster(size: int = 3) -> Iterator[Cluster]:
    with _reserved_offset() as offset, tempfile.TemporaryDirectory() as directory:
        log = Path(directory) / "log"
        with log.open("wb") as out:
            command = [binary(), "dev", f"--nodes={size}", f"--port-offset={offset}"]
            command += ["--dir", f"{directory}/data"]
            process = subprocess.Popen(command, stdout=out, stderr=out)
        try:
            until = time.monotonic() + 120
            while "fanfare is up" not in log.read_text():
                assert process.poll() is None and time.monotonic() < until, log.read_text()
                time.sleep(0.05)
            yield Cluster(offset, size)
        finally:
            process.kill()
            process.wait(30)


@contextmanager
def _reserved_offset() -> Iterator[int]:
    """Reserves the ports of a dev cluster, and yields their offset.

    The protocol is that of tests/src/port.rs: a process owns a block of ports while it listens on the first
    of them. A free port is not enough, because it may belong to a node that another test has killed and will
    start again.
    """
    for _ in range(200):
        offset = _FIRST_PORT + random.randrange(300 * _BLOCK) - _BASES[0]
        ports = [base + node + offset for base in _BASES for node in range(3)]
        with ExitStack() as claims:
            try:
                for block in {port - (port - _FIRST_PORT) % _BLOCK for port in ports}:
                    claims.enter_context(socket.create_server(("127.0.0.1", block)))
                for port in ports:
                    socket.create_server(("127.0.0.1", port)).close()
            except OSError:
                continue
            yield offset
            return
    raise AssertionError("no free ports")


class ClosedNode:
    """A node that serves only those with a token, unless its settings say otherwise."""

    def __init__(self, offset: int, secret: str) -> None:
        self.url = f"http://127.0.0.1:{8080 + offset}"
        self.secret = secret
        self._environment = {**os.environ, "FANFARE_AUTH__SECRET": secret, "FANFARE_URL": self.url}
        self._environment["FANFARE_GRPC"] = f"http://127.0.0.1:{9090 + offset}"

    def command(self, *words: str, token: str = "") -> str:
        """What a command of an operator prints."""
        environment = {**self._environment, **({"FANFARE_TOKEN": token} if token else {})}
        done = subprocess.run([binary(), *words], env=environment, capture_output=True, text=True, timeout=60)
        assert done.returncode == 0, done
        return done.stdout.strip()


@contextmanager
def closed_node(**settings: str) -> Iterator[ClosedNode]:
    """`settings`: environment variables, without `FANFARE_`."""
    secret = "a secret of the tests, long enough for a key"
    with _reserved_offset() as offset, tempfile.TemporaryDirectory() as directory:
        node = ClosedNode(offset, secret)
        command = [
            binary(),
            "serve",
            "--single-node",
            "--cluster",
            "tests",
            "--name",
            "n1",
            "--data",
            f"{directory}/data",
        ]
        for flag, base in zip(("--peer", "--edge", "--grpc", "--ops"), _BASES, strict=True):
            command += [flag, f"127.0.0.1:{base + offset}"]
        variables = {f"FANFARE_{name}": value for name, value in {"AUTH__SECRET": secret, **settings}.items()}
        with Path(directory, "log").open("wb") as out:
            process = subprocess.Popen(command, stdout=out, stderr=out, env={**os.environ, **variables})
        try:
            until = time.monotonic() + 60
            while not _is_ready(node.url):
                assert process.poll() is None and time.monotonic() < until, Path(directory, "log").read_text()
                time.sleep(0.05)
            yield node
        finally:
            process.kill()
            process.wait(30)


def _is_ready(url: str) -> bool:
    try:
        with urllib.request.urlopen(f"{url}/v1/ready", timeout=5) as answer:
            return bool(answer.status == 200)
    except OSError:
        return False


@contextmanager
def nobody() -> Iterator[str]:
    """An address of ours where nothing listens."""
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        yield f"http://127.0.0.1:{taken.getsockname()[1]}"


@contextmanager
def silent() -> Iterator[str]:
    """An address of ours that accepts connections and never answers."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield f"http://127.0.0.1:{server.getsockname()[1]}"


class _NotFound(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_error(404)


@contextmanager
def another() -> Iterator[str]:
    """An address of ours where another server than a node answers."""
    with HTTPServer(("127.0.0.1", 0), _NotFound) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


class Relay:
    """Passes bytes on to a node, until it is told to do otherwise."""

    def __init__(self, target: str) -> None:
        self._target = int(target.rsplit(":", 1)[1])
        self._writers: set[asyncio.StreamWriter] = set()
        self._tasks: set[asyncio.Task[None]] = set()
        self.url = ""
        self.connections = 0
        # WebSockets are answered with a page, as by a proxy that does not know them.
        self.refuses_ws = False
        # Bytes vanish, and the connection stays open.
        self.swallows = False
        # Requests get the page of a proxy that is overloaded, which has passed nothing on.
        self.is_down = False

    def cut(self) -> None:
        """Resets every connection, wherever it is in a message."""
        for writer in self._writers:
            writer.transport.abort()

    def go_down(self) -> None:
        self.is_down = True
        self.cut()

    async def on_connection(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.connections += 1
        first = await reader.read(1 << 16)
        if self.is_down:
            writer.write(b"HTTP/1.1 429 Too Many Requests\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
            with suppress(OSError):
                await reader.read()
            writer.close()
            return
        if self.refuses_ws and first.startswith(b"GET /v1/ws"):
            page = b"<h1>Bad gateway</h1>"
            writer.write(b"HTTP/1.1 502 Bad Gateway\r\nContent-Length: %d\r\n\r\n%b" % (len(page), page))
            writer.close()
            return
        there, back = await asyncio.open_connection("127.0.0.1", self._target)
        back.write(first)
        self._writers |= {writer, back}
        await asyncio.gather(self._pass(reader, back), self._pass(there, writer))
        self._writers -= {writer, back}

    async def _pass(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            while data := await reader.read(1 << 16):
                if not self.swallows:
                    writer.write(data)
                    await writer.drain()
        except OSError:
            pass
        finally:
            writer.close()


@asynccontextmanager
async def relay(target: str) -> AsyncIterator[Relay]:
    made = Relay(target)
    server = await asyncio.start_server(made.on_connection, "127.0.0.1", 0)
    made.url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    try:
        yield made
    finally:
        server.close()
        made.cut()
