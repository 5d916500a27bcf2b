"""One connection of a flood, for each transport and dialect."""

import hashlib
import hmac
import json
import os
import re
import struct
import time
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Mapping
from functools import cache
from typing import ClassVar, NamedTuple

from .credentials import DIALECT_SECRET, PUSHER_APP, PUSHER_KEY
from .wire import HOST, Address, Connection, Refused, Response, batch, bearer, connect, get, json_frame, post

PATTERN = "t.noisy.>"
TOPICS = [f"t.noisy.{number}" for number in range(1000)]
BUSY_TOPICS = TOPICS[:20]
STATE_TOPICS = TOPICS[:32]
PAYLOAD = "x" * 128
DEFAULT_DELAY_MS = 1000  # The wait after an error from which a sender reads no delay.


class Outcome(NamedTuple):
    messages: int  # Those that were acknowledged or that a poll received, or the states that were read.
    errors: Mapping[str, int] = {}
    retry_after_ms: int = 0


def topics(index: int, size: int) -> list[str]:
    return [TOPICS[(index * size + number) % len(TOPICS)] for number in range(size)]


class Sender(ABC):
    """Sends `size` messages, and waits for all responses. `index` selects its topics."""

    settings: ClassVar[dict[str, str]] = {}  # What the nodes need for it.
    topic_prefix = ""  # What a dialect puts before the name of a channel.
    is_stream = False

    def __init__(self, address: Address, token: str, size: int, index: int) -> None:
        self.address, self.token, self.size, self.index = address, token, size, index
        self.connection: Connection | None = None
        self.raw = self.encode()

    @abstractmethod
    def encode(self) -> bytes: ...

    @abstractmethod
    async def exchange(self, connection: Connection) -> Outcome: ...

    async def connect(self) -> Connection:
        return await connect(self.address)

    async def open(self) -> Connection:
        if not self.connection or self.connection.closed:
            self.connection = await self.connect()
        return self.connection

    async def send(self) -> Outcome:
        try:
            return await self.exchange(await self.open())
        except Refused as why:
            return Outcome(0, {why.code: self.size}, why.retry_after_ms)
        except OSError:
            if self.connection:
                self.connection.close()
            return Outcome(0, {"connection_lost": self.size})

    def refused(self, response: Response) -> Outcome:
        return Outcome(0, {response.code: self.size}, response.retry_after_ms)


class Http(Sender):
    ack = b'"position"'

    def encode(self) -> bytes:
        return post(f"/v1/publish?topic={topics(self.index, 1)[0]}", b"x" * 1024, "text/plain", bearer(self.token))

    async def exchange(self, connection: Connection) -> Outcome:
        response = await connection.request(self.raw)
        if response.status != 200:
            return self.refused(response)
        if (acks := response.body.count(self.ack)) == self.size:
            return Outcome(acks)
        if codes := Counter(code.decode() for code in re.findall(rb'"code":"(\w+)"', response.body)):
            return Outcome(acks, codes, response.retry_after_ms)
        # Centrifugo's API has one error for all causes. The scenario tells them apart by the nodes' metrics.
        return Outcome(acks, {"overloaded": self.size - acks}, response.retry_after_ms or DEFAULT_DELAY_MS)


@cache
def large_request(topic: str, token: str) -> bytes:
    return post(f"/v1/publish?topic={topic}", os.urandom(1 << 20), "application/octet-stream", bearer(token))


class Large(Http):
    def encode(self) -> bytes:
        # With few topics, retention limits the size of the nodes' data.
        return large_request(TOPICS[self.index % 32], self.token)


class Batch(Http):
    def topics(self) -> list[str]:
        """Starts at one of four topics, so that the connections do not all take the same order."""
        first = self.index % 4 * len(TOPICS) // 4
        return (TOPICS[first:] + TOPICS[:first])[:self.size]

    def encode(self) -> bytes:
        return batch(({"topic": topic, "data": PAYLOAD} for topic in self.topics()), self.token)


class Broadcast(Batch):
    settings: ClassVar = {"FANFARE_CENTRIFUGO__ENABLED": "true", "FANFARE_CENTRIFUGO__SECRET": DIALECT_SECRET}
    ack = b'"offset"'

    def encode(self) -> bytes:
        body = json.dumps({"channels": self.topics(), "data": {"text": "x" * 118}}).encode()
        return post("/api/broadcast", body, "application/json", f"X-API-Key: {self.token}")

    def refused(self, response: Response) -> Outcome:
        # A broadcast that is refused as a whole has a status, but Centrifugo's error in place of a native code.
        if response.code == "http_503":
            return Outcome(0, {"overloaded": self.size}, response.retry_after_ms or DEFAULT_DELAY_MS)
        return super().refused(response)


class Pusher(Sender):
    settings: ClassVar = {"FANFARE_PUSHER__APP_ID": PUSHER_APP, "FANFARE_PUSHER__KEY": PUSHER_KEY,
                          "FANFARE_PUSHER__SECRET": DIALECT_SECRET}
    topic_prefix = f"pusher.{PUSHER_APP}."

    def encode(self) -> bytes:
        events = [{"channel": topic, "name": "noise", "data": PAYLOAD} for topic in topics(self.index, self.size)]
        path, body = f"/apps/{PUSHER_APP}/batch_events", json.dumps({"batch": events}).encode()
        query = (f"auth_key={PUSHER_KEY}&auth_timestamp={int(time.time())}&auth_version=1.0"
                 f"&body_md5={hashlib.md5(body).hexdigest()}")
        signature = hmac.digest(DIALECT_SECRET.encode(), f"POST\n{path}\n{query}".encode(), "sha256").hex()
        return post(f"{path}?{query}&auth_signature={signature}", body, "application/json")

    async def exchange(self, connection: Connection) -> Outcome:
        response = await connection.request(self.raw)
        if response.status == 200:
            return Outcome(self.size)
        failed = response.body.count(b"(batch[") if b"the others were stored" in response.body else self.size
        return Outcome(self.size - failed, {response.code: failed}, response.retry_after_ms)


class Poll(Sender):
    cursor = ""

    def encode(self) -> bytes:
        topic = BUSY_TOPICS[self.index % len(BUSY_TOPICS)]
        return get(f"/v1/poll?topic={topic}&wait=10&cursor={self.cursor}", self.token)

    async def exchange(self, connection: Connection) -> Outcome:
        response = await connection.request(self.raw)
        if response.status != 200:
            return self.refused(response)
        self.cursor = response.body.rpartition(b'"cursor":"')[2].partition(b'"')[0].decode()
        self.raw = self.encode()
        return Outcome(response.body.count(b'"type":"message"'))


class State(Sender):
    def encode(self) -> bytes:
        return get(f"/v1/state?topic={STATE_TOPICS[self.index % len(STATE_TOPICS)]}", self.token)

    async def exchange(self, connection: Connection) -> Outcome:
        response = await connection.request(self.raw)
        return Outcome(1) if response.status == 200 else self.refused(response)


class WebSocket(Sender):
    is_stream = True

    def encode(self) -> bytes:
        return b"".join(json_frame(type="publish", id=number, topic=topic, data=PAYLOAD)
                        for number, topic in enumerate(topics(self.index, self.size), 2))

    async def connect(self) -> Connection:
        connection = await super().connect()
        try:
            await connection.upgrade()
            connection.write(json_frame(type="hello", id=1, token=self.token))
            reply = json.loads((await connection.texts())[0])
            if reply["type"] != "welcome":
                raise Refused(reply["code"], reply.get("retry_after_ms", 0))
        except BaseException:
            connection.close()
            raise
        return connection

    async def exchange(self, connection: Connection) -> Outcome:
        connection.write(self.raw)
        acks, errors, delay = 0, Counter[str](), 0
        while acks + errors.total() < self.size:
            for text in await connection.texts():
                if b'"type":"ack"' in text:
                    acks += 1
                    continue
                reply = json.loads(text)
                delay = max(delay, reply.get("retry_after_ms", 0))
                if reply["type"] == "error":
                    errors[reply["code"]] += 1
                elif reply["type"] == "disconnect":
                    errors[reply["code"]] += self.size - acks - errors.total()
                    connection.close()
        return Outcome(acks, errors, delay)


# The frame types, flags, setting and defaults of HTTP/2 (RFC 9113).
DATA, HEADERS, RST_STREAM, SETTINGS, PING, GOAWAY, WINDOW_UPDATE = 0, 1, 3, 4, 6, 7, 8
ACK, END_STREAM, END_HEADERS = 1, 1, 4
INITIAL_WINDOW_SIZE, DEFAULT_WINDOW, MAX_FRAME = 4, 65535, 16384
RECEIVE_WINDOW = 1 << 30  # No flood receives this much, so the window needs no updates.


def h2_frame(kind: int, flags: int, stream: int, body: bytes) -> bytes:
    return len(body).to_bytes(3, "big") + struct.pack(">BBI", kind, flags, stream) + body


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def hpack_string(text: str) -> bytes:
    return (bytes([len(text)]) if len(text) < 127 else b"\x7f" + varint(len(text) - 127)) + text.encode()


def protobuf_field(number: int, body: bytes) -> bytes:
    return bytes([number << 3 | 2]) + varint(len(body)) + body


class Grpc(Sender):
    """One PublishStream, on the port after the client port."""

    is_stream = True

    def encode(self) -> bytes:
        drafts = (protobuf_field(1, topic.encode()) + protobuf_field(2, PAYLOAD.encode())
                  for topic in topics(self.index, self.size))
        messages = (b"\x08" + varint(number) + protobuf_field(2, draft) for number, draft in enumerate(drafts, 1))
        return b"".join(struct.pack(">BI", 0, len(message)) + message for message in messages)

    async def connect(self) -> Connection:
        connection = await connect(Address(self.address.port + 1))
        self.windows = [DEFAULT_WINDOW, DEFAULT_WINDOW]  # Those of the connection and of stream 1.
        self.initial_window, self.received = DEFAULT_WINDOW, bytearray()
        headers = {":method": "POST", ":scheme": "http", ":authority": HOST,
                   ":path": "/fanfare.v1.Publisher/PublishStream", "content-type": "application/grpc",
                   "te": "trailers", "authorization": f"Bearer {self.token}"}
        block = b"".join(b"\0" + hpack_string(name) + hpack_string(value) for name, value in headers.items())
        connection.write(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
                         + h2_frame(SETTINGS, 0, 0, struct.pack(">HI", INITIAL_WINDOW_SIZE, RECEIVE_WINDOW))
                         + h2_frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", RECEIVE_WINDOW))
                         + h2_frame(HEADERS, END_HEADERS, 1, block))
        return connection

    async def exchange(self, connection: Connection) -> Outcome:
        unsent, acks, errors = self.raw, 0, Counter[str]()
        while acks + errors.total() < self.size:
            while (room := min(len(unsent), MAX_FRAME, *self.windows)) > 0:
                connection.write(h2_frame(DATA, 0, 1, unsent[:room]))
                unsent, self.windows = unsent[room:], [window - room for window in self.windows]
            await self.read_frame(connection)
            acks += self.take_responses(errors)
        return Outcome(acks, errors, DEFAULT_DELAY_MS)

    async def read_frame(self, connection: Connection) -> None:
        size, kind, flags, stream = struct.unpack(">3sBBI", await connection.take(9))
        body = await connection.take(int.from_bytes(size, "big"))
        if kind in (RST_STREAM, GOAWAY) or (kind == HEADERS and flags & END_STREAM):
            raise ConnectionError("the stream ended")
        if kind == DATA:
            self.received += body
        elif kind == WINDOW_UPDATE:
            self.windows[stream] += int.from_bytes(body, "big")
        elif kind == PING and not flags:
            connection.write(h2_frame(PING, ACK, 0, body))
        elif kind == SETTINGS and not flags:
            initial = dict(struct.iter_unpack(">HI", body)).get(INITIAL_WINDOW_SIZE, self.initial_window)
            self.windows[1] += initial - self.initial_window
            self.initial_window = initial
            connection.write(h2_frame(SETTINGS, ACK, 0, b""))

    def take_responses(self, errors: Counter[str]) -> int:
        """Returns the number of acks among the complete responses, and counts the others in `errors`."""
        data, at, acks = self.received, 0, 0
        while (end := at + 5 + int.from_bytes(data[at + 1:at + 5], "big")) <= len(data):
            # An ack is field 2, after a sequence number of one or two bytes.
            if data[at + (7 if data[at + 6] < 128 else 8)] == 0x12:
                acks += 1
            else:
                reason = re.search(rb"\x0a[\x05-\x20]([A-Z_]{5,})\x12", data[at:end])
                errors[reason[1].decode().lower() if reason else "error"] += 1
            at = end
        del data[:at]
        return acks
