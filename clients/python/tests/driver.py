"""Does what `fanfare-conform` says and prints what the application sees (clients/conformance/README.md)."""

from __future__ import annotations

import asyncio
import base64
import json
import logging
import sys
from collections.abc import Awaitable
from typing import Any

from fanfare_client import Ack, BulkFailure, Failure, Fanfare, Gap, Message, Status, Subscription, connect

Command = dict[str, Any]


def say(what: str, **members: Any) -> None:
    line = {"saw": what, **{name: value for name, value in members.items() if value is not None}}
    print(json.dumps(line), flush=True)


class Watcher:
    """Prints the status when what it prints has changed."""

    def __init__(self) -> None:
        self.last: Command = {}

    def __call__(self, status: Status) -> None:
        code = status.why.code if status.state == "closed" and status.why else None
        via = status.via if status.state == "live" else None
        shown = {"state": status.state, "via": via, "code": code}
        if shown != self.last:
            self.last = shown
            say("status", **shown)


class Tokens:
    """The function for tokens: one a call, the last one from then on."""

    def __init__(self, tokens: list[str | None]) -> None:
        self.tokens = tokens

    def __call__(self) -> str | None:
        token = self.tokens.pop(0) if len(self.tokens) > 1 else self.tokens[0]
        if token == "throw":
            raise RuntimeError("no token")
        return token


class Endpoint:
    """A token function that prints each call, and returns what the command `token` says."""

    def __init__(self) -> None:
        self.calls: list[asyncio.Future[str | None]] = []

    async def ask(self, why: str, topics: list[str]) -> str | None:
        self.calls.append(asyncio.get_running_loop().create_future())
        say("token", call=len(self.calls), why=why, topics=topics)
        return await self.calls[-1]

    def respond(self, command: Command) -> None:
        call = self.calls[command["call"] - 1]
        if call.cancelled():
            return
        if command.get("throw"):
            call.set_exception(RuntimeError("no token"))
        else:
            call.set_result(command["token"])


def client(command: Command, endpoint: Endpoint) -> Fanfare:
    options: Command = {}
    if command.get("ask"):
        options["token"] = endpoint.ask
    if "tokens" in command:
        options["token"] = Tokens(command["tokens"])
    if "transports" in command:
        options["transports"] = [via for via in command["transports"] if via != "sse"]
    for field, option in (("heartbeat", "heartbeat"), ("patience", "timeout")):
        if field in command:
            options[option] = command[field] / 1000
    made = connect(command["urls"], **options)
    made.watch(Watcher())
    if command.get("ask"):
        say("started")
    return made


async def read(subscription: Subscription, command: Command, released: asyncio.Event) -> None:
    name = command["as"]
    try:
        await subscription.ready()
        if subscription.head is not None:
            say("ready", **{"as": name}, head=subscription.head)
        async for item in subscription:
            show(name, item)
            await asyncio.sleep(command.get("slow", 0) / 1000)
            if command.get("hangs"):
                await released.wait()
        say("done", **{"as": name})
    except Failure as failure:
        say("done", **{"as": name}, code=failure.code, outcome=failure.outcome)


def show(name: str, item: Message | Gap) -> None:
    members: Command
    if isinstance(item, Gap):
        members = {"as": name, "topic": item.topic, "reason": item.reason, "from": item.from_, "to": item.to}
        print(json.dumps({"saw": "gap", **members, "missed": item.missed}), flush=True)
        return
    members = {"as": name, "topic": item.topic, "position": item.position, "backlog": item.backlog}
    if isinstance(item.data, bytes):
        members["data_base64"] = base64.b64encode(item.data).decode()
    else:
        members["data"] = item.data
    if item.content_type != "application/json":
        members["content_type"] = item.content_type
    members |= {"by": item.by} if item.by else {}
    members |= {"event": item.event} if item.event else {}
    members |= {"tags": dict(item.tags)} if item.tags else {}
    members |= {name: getattr(item, name) for name in ("end", "set", "unset") if getattr(item, name)}
    print(json.dumps({"saw": "message", **members}), flush=True)


def content(message: Command) -> Any:
    return base64.b64decode(message["data_base64"]) if "data_base64" in message else message["data"]


def failed(name: str, failure: Failure) -> None:
    say("failed", **{"as": name}, code=failure.code, outcome=failure.outcome, detail=str(failure))


async def outcome(pending: Awaitable[Ack], name: str) -> None:
    try:
        ack = await pending
        members = {"position": ack.position, "reached": ack.reached, "duplicate": ack.duplicate}
        say("acked", **{"as": name}, **members)
    except Failure as failure:
        failed(name, failure)


async def stream(push: Fanfare, command: Command) -> Ack:
    topic = command["topic"]
    *words, last = map(content, command["messages"])
    writer = push.stream(topic) if command["writer"] else None
    for word in words:
        if writer:
            await writer.write(word)
        else:
            push.publish(topic, word)
        await asyncio.sleep(command["every"] / 1000)
    ack = await (writer.end(last) if writer else push.publish(topic, last))
    assert ack is not None
    return ack


async def bulk(push: Fanfare, command: Command) -> None:
    results: list[Ack | Failure]
    try:
        results = list(await push.publish_many((one["topic"], content(one)) for one in command["messages"]))
    except BulkFailure as failure:
        results = failure.results
    shown = [
        {"code": one.code, "outcome": one.outcome} if isinstance(one, Failure) else {"position": one.position}
        for one in results
    ]
    say("results", **{"as": command["as"]}, results=shown)


async def refresh(push: Fanfare, name: str) -> None:
    try:
        await push.refresh_token()
        say("refreshed", **{"as": name})
    except Failure as failure:
        failed(name, failure)


async def page(push: Fanfare, command: Command) -> None:
    name = command["as"]
    options: Command = {}
    for theirs, ours in (("last", "last"), ("before", "before"), ("atLeast", "at_least")):
        if theirs in command:
            options[ours] = command[theirs]
    try:
        found = await push.page(command["topic"], **options)
        positions = [item.position for item in found.items if isinstance(item, Message)]
        say("page", **{"as": name}, positions=positions, head=found.head, more=found.more)
    except Failure as failure:
        failed(name, failure)


async def main() -> None:
    loop = asyncio.get_running_loop()
    lines = asyncio.StreamReader(limit=1 << 22)
    await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    push: Fanfare | None = None
    subscriptions: dict[str, Subscription] = {}
    tasks: set[asyncio.Task[None]] = set()
    outcomes: set[asyncio.Task[None]] = set()
    endpoint, released = Endpoint(), asyncio.Event()
    while line := await lines.readline():
        command: Command = json.loads(line)
        if command["do"] == "connect":
            push = client(command, endpoint)
            continue
        assert push is not None, "connect comes first"
        match command["do"]:
            case "subscribe":
                made = push.subscribe(command["topic"], from_=command.get("from", "latest"))
                subscriptions[command["as"]] = made
                tasks.add(asyncio.create_task(read(made, command, released)))
            case "publish":
                names = ("key", "event", "tags", "expect", "ack")
                newer = ("end", "set", "unset", "expect_value", "author")
                options = {name: command[name] for name in names + newer if name in command}
                if "type" in command:
                    options["content_type"] = command["type"]
                try:
                    pending = push.publish(command["topic"], content(command), **options)
                except Failure as failure:
                    failed(command["as"], failure)
                    continue
                task = asyncio.create_task(outcome(pending, command["as"]))
                outcomes.add(task)
                task.add_done_callback(outcomes.discard)
            case "bulk":
                tasks.add(asyncio.create_task(bulk(push, command)))
            case "stream":
                tasks.add(asyncio.create_task(outcome(stream(push, command), command["as"])))
            case "token":
                endpoint.respond(command)
            case "refresh":
                tasks.add(asyncio.create_task(refresh(push, command["as"])))
            case "release":
                released.set()
            case "page":
                tasks.add(asyncio.create_task(page(push, command)))
            case "retry":
                push.retry()
            case "close" if "as" in command:
                subscriptions.pop(command["as"]).close()
            case "close":
                await push.close()
                # All of them are known now.
                await asyncio.gather(*outcomes)
                say("closed")
                return
    if push is not None:
        await push.close()


if __name__ == "__main__":
    # Shown if a test fails.
    logging.basicConfig(format="%(asctime)s %(name)s: %(message)s")
    logging.getLogger("fanfare_client").setLevel("INFO")
    asyncio.run(main())
