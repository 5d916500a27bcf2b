"""A node that a test plays: it accepts WebSockets, checks what the client sends, and says what it likes."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import Any

from websockets.asyncio.server import ServerConnection, serve

Frame = dict[str, Any]
LATE = 10


class Peer:
    """A client's connection."""

    def __init__(self, socket: ServerConnection) -> None:
        self.socket = socket
        self.over = asyncio.Event()

    async def expect(self, type_: str, **members: Any) -> Frame:
        """The next frame, which must have these members."""
        frame: Frame = json.loads(await asyncio.wait_for(self.socket.recv(), LATE))
        assert frame["type"] == type_, frame
        assert members.items() <= frame.items(), frame
        return frame

    async def send(self, type_: str, **members: Any) -> None:
        await self.socket.send(json.dumps({"type": type_, **members}))

    async def items(self, topic: str, *positions: str) -> None:
        await self.send("items", items=[message(topic, position) for position in positions])

    async def greet(self, features: Sequence[str] = ("in_order", "presence"), **members: Any) -> Frame:
        hello = await self.expect("hello")
        await self.send(
            "welcome", id=hello["id"], node="n1", heartbeat_ms=15000, features=features, **members
        )
        return hello

    async def admit(self, topic: str, from_: str, at: str, head: str) -> None:
        """Greets, and answers a subscription."""
        await self.greet()
        asked = await self.expect("subscribe", topic=topic, **{"from": from_})
        await self.subscribed(asked, at, head)

    async def subscribed(self, asked: Frame, at: str, head: str) -> None:
        members = {
            "id": asked["id"],
            "topic": asked["topic"],
            "answer": "recovered",
            "from": at,
            "head": head,
        }
        await self.send("subscribed", **members)

    def cut(self) -> None:
        self.socket.transport.abort()
        self.over.set()


class Node:
    def __init__(self) -> None:
        self.url = ""
        self.peers: asyncio.Queue[Peer] = asyncio.Queue()

    async def accept(self) -> Peer:
        return await asyncio.wait_for(self.peers.get(), LATE)


@asynccontextmanager
async def node() -> AsyncIterator[Node]:
    played = Node()

    async def on_socket(socket: ServerConnection) -> None:
        peer = Peer(socket)
        played.peers.put_nowait(peer)
        await asyncio.wait(
            [asyncio.create_task(peer.over.wait()), asyncio.create_task(socket.wait_closed())],
            return_when=asyncio.FIRST_COMPLETED,
        )

    async with serve(on_socket, "127.0.0.1", 0, subprotocols=["fanfare.v1"], ping_interval=None) as server:  # type: ignore[list-item]
        port = next(iter(server.sockets)).getsockname()[1]
        played.url = f"http://127.0.0.1:{port}"
        yield played


def message(topic: str, position: str, data: Any = "x") -> Frame:
    time = "2026-03-01T10:15:30.123Z"
    return {
        "type": "message",
        "topic": topic,
        "position": position,
        "time": time,
        "content_type": "text/plain",
        "data": data,
    }
