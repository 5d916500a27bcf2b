"""Sends each step to both servers, and compares the replies, the pushes and the calls of proxies."""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass, field
from time import monotonic

from .configuration import Configuration, Object
from .difference import Difference, Step
from .listed import find
from .listing import Listing
from .wire import Side

# Pushes and presence follow a reply with some delay. Only a difference that fails the run waits this long.
SETTLE_TIMEOUT = 8
# The servers have their own versions and heartbeats, and `refresh` may repeat the id of the client.
UNCOMPARED = {("connect", "version"), ("connect", "ping"), ("refresh", "client")}


class Diverged(Exception):
    """The servers' states differ, so further steps would only repeat the difference."""


@dataclass
class Record:
    transcript: list[str] = field(default_factory=list)
    steps: Counter[tuple[str, bool]] = field(default_factory=Counter)
    tolerated: set[str] = field(default_factory=set)
    failures: list[tuple[str, Difference]] = field(default_factory=list)
    is_complete: bool = False


class Lockstep:
    def __init__(self, config: Configuration, listing: Listing, centrifugo: Side, fanfare: Side) -> None:
        self.config, self.listing, self.centrifugo, self.fanfare = config, listing, centrifugo, fanfare
        self.sides = (centrifugo, fanfare)
        self.record = Record()
        self.steps: list[Step] = []

    def begin(self, step: Step) -> None:
        step.subscribers = {name for name, one in self.centrifugo.connections.items() if step.channel in one.channels}
        self.steps = [*self.steps, step]
        self.record.transcript.append(str(step))

    async def play(self, step: Step) -> Object:
        """Returns Centrifugo's reply."""
        self.begin(step)
        replies: list[Object] = []

        async def exchange() -> list[Difference]:
            replies[:] = await asyncio.gather(*map(self.send, self.sides))
            step.reply, ours = self.centrifugo.comparable(replies[0]), self.fanfare.comparable(replies[1])
            client = step.client.name if step.client else ""
            return list(self.compare(client, step.name, step.channel, step.reply, ours))

        differences = await (self.until_listed(exchange) if step.method.startswith("presence") else exchange())
        self.record.transcript += [f"    Centrifugo: {replies[0]}", f"    fanfare:    {replies[1]}"]
        self.record.steps[step.name, replies[0]["outcome"] == "ok"] += 1
        self.judge(differences)
        await self.settle()
        return step.reply

    async def send(self, side: Side) -> Object:
        step = self.steps[-1]
        params = side.concrete(step.params, step.channel)
        if step.client:
            connection = side.connections[step.client.name]
            connection.answers |= step.answers
            reply = await connection.call(step.method, params)
        else:
            reply = await side.api(step.method, params, step.key)
        if reply.get("epoch"):
            side.epochs.setdefault(step.channel, reply["epoch"])
        return reply

    async def settle(self) -> None:
        """Waits until both servers have sent the same events."""
        # Centrifugo queues a reply behind the pushes that the step has caused.
        for connection in self.centrifugo.connections.values():
            if connection.channels and not connection.reader.done():
                await connection.call("unsubscribe", {"channel": "nothing"})
        self.judge(await self.until_listed(self.compare_events))
        for side in self.sides:
            for connection in side.connections.values():
                connection.events.clear()

    async def until_listed(self, compare: Callable[[], Awaitable[list[Difference]]]) -> list[Difference]:
        began = monotonic()
        while True:
            differences, waited = await compare(), monotonic() - began
            # An event that is missing may still be on its way, even if its absence is listed.
            is_early = waited < SETTLE_TIMEOUT / 4 and any(one.member == "events" for one in differences)
            if waited > SETTLE_TIMEOUT or (not is_early and all(map(find, differences))):
                return differences
            await asyncio.sleep(0.02 + waited / 4)

    async def compare_events(self) -> list[Difference]:
        found: list[Difference] = []
        for client in self.centrifugo.connections:
            for kind, channel in sorted({key for side in self.sides for key in side.connections[client].events}):
                theirs, ours = (side.comparable(side.connections[client].events[kind, channel]) for side in self.sides)
                source = kind if kind.endswith(("proxy", "close")) else f"push {kind}"
                if len(theirs) != len(ours):
                    found.append(Difference(self.config, self.steps, client, source, channel, "events", theirs, ours))
                    continue
                for pair in zip(theirs, ours, strict=True):
                    found += self.compare(client, source, channel, *pair)
        return found

    def compare(self, client: str, source: str, channel: str, theirs: Object, ours: Object) -> Iterator[Difference]:
        members = ["outcome"] if theirs.get("outcome") != ours.get("outcome") else sorted(theirs | ours)
        for member in members:
            left, right = theirs.get(member), ours.get(member)
            if left == right or (source, member) in UNCOMPARED:
                continue
            if member == "subs" and left and right and left.keys() == right.keys():
                for name in left:
                    yield from self.compare(client, source, name, left[name], right[name])
            elif member == "publications" and left and right and len(left) == len(right):
                for both in zip(left, right, strict=True):
                    yield from self.compare(client, "stored pub", channel, *both)
            elif member in ("responses", "replies") and left and right and len(left) == len(right):
                params = self.steps[-1].params
                names = params.get("channels") or [command["publish"]["channel"] for command in params["commands"]]
                for name, *pair in zip(names, left, right, strict=True):
                    yield from self.compare(client, "api publish", name, *pair)
            else:
                yield Difference(self.config, self.steps, client, source, channel, member, left, right)

    def judge(self, differences: list[Difference]) -> None:
        has_diverged = False
        for difference in differences:
            listed = find(difference)
            if problem := self.listing.problem(listed, difference) if listed else "not listed":
                self.record.failures.append((problem, difference))
            elif listed:
                self.record.tolerated.add(listed.phrase)
                self.record.transcript.append(f"    listed: {difference}")
            has_diverged |= not listed or difference.changes_state
        if has_diverged:
            raise Diverged
