"""As much of HTTP/1.1, WebSocket and TLS as the loads need. Complete clients would be slower than the nodes."""

import asyncio
import json
import random
import re
import ssl
import struct
from collections.abc import Iterable
from contextlib import closing, suppress
from functools import cache
from pathlib import Path
from typing import NamedTuple, cast

HOST = "127.0.0.1"
TEXT, PING, PONG = 0x81, 0x89, 0x8A  # The first bytes of unfragmented WebSocket frames.


class Address(NamedTuple):
    port: int
    certificate: Path | None = None  # With one, the port speaks TLS.


class Refused(Exception):
    """A node has refused a session, or ended it."""

    def __init__(self, code: str, retry_after_ms: int) -> None:
        super().__init__(code)
        self.code, self.retry_after_ms = code, retry_after_ms


class Response(NamedTuple):
    status: int = 0  # 0 stands for no response.
    head: bytes = b""
    body: bytes = b""

    @property
    def code(self) -> str:
        if found := re.search(rb'"code":"(\w+)"', self.body):
            return found[1].decode()
        return f"http_{self.status}" if self.status else "no_response"

    @property
    def retry_after_ms(self) -> int:
        if found := re.search(rb'"retry_after_ms":(\d+)', self.body):
            return int(found[1])
        found = re.search(rb"retry-after: (\d+)", self.head)
        return 1000 * int(found[1]) if found else 0


def failure_code(why: OSError) -> str:
    """Names the failure of a request to which a node has not responded."""
    return "no_response" if isinstance(why, TimeoutError) else "connection_lost"


def backoff(tries: int, retry_after_ms: int) -> float:
    """Returns the seconds that a client waits after an error."""
    return random.uniform(0, min(30, 0.5 * 2 ** tries)) + retry_after_ms / 1000


def bearer(token: str) -> str:
    return f"Authorization: Bearer {token}"


def request_head(method: str, path: str, *headers: str) -> bytes:
    return "\r\n".join([f"{method} {path} HTTP/1.1", f"Host: {HOST}", *headers, "", ""]).encode()


def get(path: str, token: str) -> bytes:
    return request_head("GET", path, bearer(token))


def post(path: str, body: bytes, content_type: str, *headers: str) -> bytes:
    return request_head("POST", path, f"Content-Type: {content_type}", f"Content-Length: {len(body)}", *headers) + body


def batch(messages: Iterable[dict[str, str]], token: str, query: str = "") -> bytes:
    body = "\n".join(map(json.dumps, messages)).encode()
    return post(f"/v1/publish/batch{query}", body, "application/x-ndjson", bearer(token))


def upgrade(query: str) -> bytes:
    return request_head("GET", f"/v1/ws{query}", "Upgrade: websocket", "Connection: Upgrade",
                        "Sec-WebSocket-Version: 13", "Sec-WebSocket-Key: b3ZlcmxvYWQtY2hlY2stMQ==")


def frame(kind: int, body: bytes) -> bytes:
    size = bytes([0x80 | len(body)]) if len(body) < 126 else b"\xfe" + struct.pack(">H", len(body))
    # A mask of zeros leaves the body as it is.
    return bytes([kind]) + size + bytes(4) + body


def json_frame(**members: object) -> bytes:
    return frame(TEXT, json.dumps(members, separators=(",", ":")).encode())


class Connection(asyncio.Protocol):
    """A socket with readers for HTTP responses and WebSocket frames."""

    def __init__(self) -> None:
        self.buffer, self.closed = bytearray(), False
        self.waiter: asyncio.Future[None] | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)

    def data_received(self, data: bytes) -> None:
        self.buffer += data
        self.wake()

    def connection_lost(self, exc: Exception | None) -> None:
        self.closed = True
        self.wake()

    def wake(self) -> None:
        if self.waiter and not self.waiter.done():
            self.waiter.set_result(None)

    def write(self, data: bytes) -> None:
        if not self.closed:
            self.transport.write(data)

    def close(self) -> None:
        self.closed = True
        self.transport.abort()

    async def more(self) -> None:
        if self.closed:
            raise ConnectionError("a node closed the connection")
        self.waiter = asyncio.get_running_loop().create_future()
        await self.waiter

    async def take(self, size: int) -> bytes:
        while len(self.buffer) < size:
            await self.more()
        taken = bytes(self.buffer[:size])
        del self.buffer[:size]
        return taken

    async def through(self, end: bytes) -> bytes:
        while (at := self.buffer.find(end)) < 0:
            await self.more()
        return await self.take(at + len(end))

    async def request(self, raw: bytes) -> Response:
        self.write(raw)
        head, parts = (await self.through(b"\r\n\r\n")).lower(), []
        if length := re.search(rb"content-length: (\d+)", head):
            parts.append(await self.take(int(length[1])))
        elif b"chunked" in head:
            while size := int(await self.through(b"\r\n"), 16):
                parts.append((await self.take(size + 2))[:-2])
            await self.take(2)
        if b"connection: close" in head:
            self.close()
        return Response(int(head[9:12]), head, b"".join(parts))

    async def upgrade(self, query: str = "") -> None:
        response = await self.request(upgrade(query))
        if response.status != 101:
            raise Refused(response.code, response.retry_after_ms)

    async def texts(self) -> list[bytes]:
        """Returns the next text frames, at least one, and responds to pings."""
        while True:
            data, at, found = self.buffer, 0, []
            while len(data) - at >= 2:
                size, start = data[at + 1], at + 2
                if size > 125:
                    start += 2 if size == 126 else 8
                    size = int.from_bytes(data[at + 2:start], "big")
                if start + size > len(data):
                    break
                if data[at] == TEXT:
                    found.append(bytes(data[start:start + size]))
                elif data[at] == PING:
                    self.write(frame(PONG, bytes(data[start:start + size])))
                at = start + size
            del data[:at]
            if found:
                return found
            await self.more()


@cache
def tls_context(certificate: Path) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(certificate)
    # Browsers offer this key exchange. Python may prefer P-384, which costs both sides several times as much.
    context.set_ecdh_curve("X25519")
    return context


class TlsConnection(Connection):
    """Makes a full handshake, for which writes wait. The TLS of asyncio would take 256 KiB for each connection."""

    def __init__(self, certificate: Path) -> None:
        super().__init__()
        self.incoming, self.outgoing, self.unsent = ssl.MemoryBIO(), ssl.MemoryBIO(), b""
        self.tls = tls_context(certificate).wrap_bio(self.incoming, self.outgoing, server_hostname=HOST)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        self.advance()

    def data_received(self, data: bytes) -> None:
        self.incoming.write(data)
        self.advance()

    def write(self, data: bytes) -> None:
        self.unsent += data
        self.advance()

    def advance(self) -> None:
        try:
            self.tls.do_handshake()
            while self.unsent:
                self.unsent = self.unsent[self.tls.write(self.unsent):]
            while self.incoming.pending and (record := self.tls.read(16384)):
                super().data_received(record)
        except ssl.SSLWantReadError:
            pass
        except ssl.SSLError:
            self.close()
        super().write(self.outgoing.read())


async def connect(address: Address) -> Connection:
    def create() -> Connection:
        return TlsConnection(address.certificate) if address.certificate else Connection()

    return (await asyncio.get_running_loop().create_connection(create, HOST, address.port))[1]


async def ask(address: Address, raw: bytes, seconds: float = 10) -> Response:
    """Sends one request on a connection of its own."""
    with suppress(OSError):
        async with asyncio.timeout(seconds):
            with closing(await connect(address)) as connection:
                return await connection.request(raw)
    return Response()
