"""The load of a storm: users who resume three topics, join a room, and read its members and a state."""

import asyncio
import json
import os
import random
from collections import Counter
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from time import monotonic as now
from typing import NamedTuple

from .credentials import RsaKey, token
from .verdict import NEVER, quantile
from .wire import Address, Connection, Refused, ask, backoff, connect, failure_code, get, json_frame
from .worker import Start

ROOM_SIZE, CARDS = 20, 10
PATIENCE = 10  # The seconds after which a client gives up a socket on which a request has no response.
# The most sockets that are opened together. One event loop runs all users, so with thousands of new sockets it would
# take seconds to continue each handshake, and the nodes would rightly close them. Opening does not wait for a node.
MAX_OPENING = 100


class User:
    def __init__(self, number: int, key: RsaKey | None) -> None:
        self.number, self.room, self.board = number, f"room.{number // ROOM_SIZE}", f"board.{number // ROOM_SIZE}"
        self.missed = {f"inbox.{number}": 10, self.room: 30, "news": 10}
        self.token = token(f"user{number}", key, subscribe=[*self.missed, self.board], presence=[self.room])


def history(users: list[User]) -> list[dict[str, str]]:
    """Returns the last message that the users saw in each topic, those that they missed, and their boards' values."""
    missed = {topic: count for user in users for topic, count in user.missed.items()}
    messages = [{"topic": topic, "data": "seed" + os.urandom(100).hex()}
                for topic, count in missed.items() for _ in range(count + 1)]
    return messages + [{"topic": board, "set": f"card{n}", "data": "x" * 100}
                       for board in dict.fromkeys(user.board for user in users) for n in range(CARDS)]


class Stormed(NamedTuple):
    served: int
    p95: float
    errors: Counter[str]


@dataclass
class Storm:
    users: list[User]
    addresses: list[Address]
    positions: dict[str, str]  # Where the users resume each topic.
    at_once: int
    seconds: float
    spread: float = 0  # The seconds within which all users arrive.
    errors: Counter[str] = field(default_factory=Counter)
    connected: list[asyncio.Task[None]] = field(default_factory=list)
    opening: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(MAX_OPENING))

    async def run(self, start: Start) -> Stormed:
        began, places = start(), asyncio.Semaphore(self.at_once)

        async def arrive(user: User) -> float:
            await asyncio.sleep(random.uniform(0, self.spread))
            async with places:
                await self.reconnect(user)
            return now() - began

        tasks = [asyncio.create_task(arrive(user)) for user in self.users]
        # The last users may be in a long backoff, and do not change the p95.
        for _ in range(int(self.seconds * 10)):
            await asyncio.sleep(0.1)
            if len(self.connected) >= 0.99 * len(tasks) or now() >= began + self.seconds:
                break
        times = [task.result() if task.done() else NEVER for task in tasks]
        for task in tasks:
            task.cancel()
        return Stormed(len(self.connected), quantile(times, 0.95), self.errors)

    async def reconnect(self, user: User) -> None:
        tries = 0
        while True:
            try:
                return await self.attempt(user, self.addresses[user.number % len(self.addresses)])
            except Refused as why:
                code, delay = why.code, why.retry_after_ms
            except OSError as why:
                code, delay = failure_code(why), 0
            self.errors[code] += 1
            await asyncio.sleep(backoff(tries, delay))
            tries += 1

    async def attempt(self, user: User, address: Address) -> None:
        async with self.opening:
            connection = await connect(address)
        welcomed = asyncio.Event()
        state = asyncio.create_task(self.read_state(user, address, welcomed))
        try:
            async with asyncio.timeout(PATIENCE) as limit:
                await connection.upgrade()
                await self.catch_up(user, connection, welcomed, limit)
            await state
        except BaseException:
            connection.close()
            state.cancel()
            raise
        self.connected.append(asyncio.create_task(stay(connection)))

    async def catch_up(self, user: User, connection: Connection, welcomed: asyncio.Event,
                       limit: asyncio.Timeout) -> None:
        requests: list[Mapping[str, object]] = [
            *({"type": "subscribe", "topic": topic, "from": self.positions[topic]} for topic in user.missed),
            {"type": "join", "topic": user.room, "data": {"name": f"User {user.number}"}},
            {"type": "subscribe", "topic": f"$members.{user.room}"},
        ]
        pending = {number: json_frame(**request, id=number) for number, request in enumerate(requests, 2)}
        connection.write(json_frame(type="hello", id=1, token=user.token) + b"".join(pending.values()))
        missing = sum(count + 1 - int(self.positions[topic].split("-")[1]) for topic, count in user.missed.items())
        tries = Counter[int]()
        while pending or missing > 0:
            for text in await connection.texts():
                if b'"type":"items"' in text[:40]:
                    missing -= text.count(b'"data":"seed')
                    continue
                reply = json.loads(text)
                kind, number, delay = reply["type"], reply.get("id"), reply.get("retry_after_ms", 0)
                if kind == "welcome":
                    welcomed.set()
                elif kind == "error" and number in pending:
                    self.errors[reply["code"]] += 1
                    wait = backoff(tries[number], delay)
                    tries[number] += 1
                    limit.reschedule(now() + wait + PATIENCE)
                    asyncio.get_running_loop().call_later(wait, connection.write, pending[number])
                elif kind in ("error", "disconnect"):
                    raise Refused(reply["code"], delay)
                elif pending.pop(number, None) and not pending:
                    # A client does not give up a socket while it only catches up.
                    limit.reschedule(None)

    async def read_state(self, user: User, address: Address, welcomed: asyncio.Event) -> None:
        await welcomed.wait()
        tries = 0
        while (response := await ask(address, get(f"/v1/state?topic={user.board}", user.token), 15)).status != 200:
            self.errors[response.code] += 1
            await asyncio.sleep(backoff(tries, response.retry_after_ms))
            tries += 1


async def stay(connection: Connection) -> None:
    with suppress(OSError):
        while True:
            await connection.texts()
