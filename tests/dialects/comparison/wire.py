"""One session's view of one server: its connections, its server API, and its calls to the backend."""

import asyncio
import json
from collections import defaultdict
from contextlib import suppress
from typing import Any
from uuid import uuid4

import jwt
from aiohttp import ClientSession, ClientWebSocketResponse, web

from .configuration import API_KEY, CONNECTION_HEADER, PROXY_TIMEOUT, Object
from .inputs import Answer, Token

REPLY_TIMEOUT = 60
EPOCH = "<epoch>"
PAYLOADS = ("data", "conn_info", "chan_info", "meta", "tags")


def outcome(reply: Object, member: str) -> Object:
    """Returns the members of a reply's result or error, with `outcome` as one more."""
    if "error" in reply:
        error = dict(reply["error"])
        return {"outcome": f"error {error.pop('code', 0)}", **error}
    return {"outcome": "ok", **reply.get(member, {})}


class Connection:
    def __init__(self, socket: ClientWebSocketResponse) -> None:
        self.socket = socket
        self.id = ""
        self.answers: dict[str, Answer] = {}
        # The pushes and the calls of proxies, by their kind and channel.
        self.events = defaultdict[tuple[str, str], list[Object]](list)
        self.channels: set[str] = set()
        self.closed: Object | None = None
        self.commands: list[Object] = []
        self.replies = asyncio.Queue[Object]()
        self.reader = asyncio.create_task(self.read())

    async def call(self, method: str, params: Object) -> Object:
        if self.closed:
            return self.closed
        self.commands.append({"method": method, "channel": params.get("channel")})
        await self.send({"id": len(self.commands), method: params})
        return await asyncio.wait_for(self.replies.get(), REPLY_TIMEOUT)

    async def send(self, frame: Object) -> None:
        # The reader reports the close.
        with suppress(ConnectionError):
            await self.socket.send_json(frame)

    async def read(self) -> None:
        while isinstance((message := await self.socket.receive()).data, str):
            for frame in map(json.loads, message.data.splitlines()):
                if "id" in frame:
                    self.on_reply(frame, **self.commands[frame["id"] - 1])
                elif frame:
                    self.on_push(frame["push"])
                else:
                    await self.send({})
        code = message.data if isinstance(message.data, int) else self.socket.close_code
        self.closed = {"outcome": f"close {code}", "reason": message.extra}
        self.events["close", ""].append(self.closed)
        self.replies.put_nowait(self.closed)

    def on_reply(self, frame: Object, method: str, channel: str) -> None:
        reply = outcome(frame, method)
        if reply["outcome"] == "ok":
            if method == "connect":
                self.id = reply["client"]
                for name, subscribed in reply.get("subs", {}).items():
                    self.on_subscribed(name, subscribed)
            elif method == "subscribe":
                self.on_subscribed(channel, reply)
            elif method == "unsubscribe":
                self.channels.discard(channel)
        self.replies.put_nowait(reply)

    def on_subscribed(self, channel: str, reply: Object) -> None:
        self.channels.add(channel)
        # The SDKs report recovered publications like pushed ones.
        self.events["pub", channel] += reply.pop("publications", [])

    def on_push(self, push: Object) -> None:
        channel = push.pop("channel", "")
        [(kind, body)] = push.items()
        if kind == "subscribe":
            self.on_subscribed(channel, body)
        elif kind == "unsubscribe":
            self.channels.discard(channel)
        self.events[kind, channel].append(body)


class Backend:
    """Records each call of a proxy, and responds with what the session has prepared."""

    def __init__(self) -> None:
        self.connections: dict[str, Connection] = {}

    async def respond(self, request: web.BaseRequest) -> web.Response:
        connection, kind = self.connections[request.headers[CONNECTION_HEADER]], request.path.strip("/")
        answer, body = connection.answers.get(kind, Answer("", 500)), await request.json()
        if request.path.endswith("/"):
            return web.json_response(text=answer.body)
        connection.id = connection.id or body["client"]
        headers = {name: request.headers.get(name) for name in ("Cookie", "Authorization")}
        connection.events[f"{kind} proxy", body.get("channel", "")].append(body | headers)
        if answer.is_late:
            await asyncio.sleep(2 * PROXY_TIMEOUT)
        return web.json_response(text=answer.body, status=answer.status, headers={"Location": f"/{kind}/"})


class Side:
    """Client ids and epochs differ between the servers, so sessions use placeholders for them."""

    def __init__(self, http: ClientSession, url: str, backend: Backend) -> None:
        self.http, self.url, self.backend = http, url, backend
        self.connections: dict[str, Connection] = {}
        self.epochs: dict[str, str] = {}

    async def open(self, client: str) -> None:
        headers = {CONNECTION_HEADER: uuid4().hex, "Cookie": "passed=on", "Authorization": "Basic bm90Om9u"}
        socket = await self.http.ws_connect(f"{self.url}/connection/websocket", headers=headers)
        self.connections[client] = self.backend.connections[headers[CONNECTION_HEADER]] = Connection(socket)

    async def leave(self, client: str) -> None:
        connection = self.connections[client]
        connection.reader.cancel()
        with suppress(asyncio.CancelledError):
            await connection.reader
        await connection.socket.close()

    async def api(self, method: str, params: Object, key: str = API_KEY) -> Object:
        async with self.http.post(f"{self.url}/api/{method}", json=params, headers={"X-API-Key": key}) as response:
            if response.status != 200:
                return {"outcome": f"status {response.status}"}
            body = await response.json()
        if "replies" in body:
            return {"outcome": "ok", "replies": [outcome(one, "publish") for one in body["replies"]]}
        reply = outcome(body, "result")
        if "responses" in reply:
            reply["responses"] = [outcome(one, "result") for one in reply["responses"]]
        return reply

    def concrete(self, value: Any, channel: str) -> Any:
        """Replaces the placeholders, and signs the tokens."""
        match value:
            case Token(claims, key, algorithm):
                return jwt.encode(self.concrete(claims, channel), key, algorithm)
            case dict():
                return {name: self.concrete(member, channel) for name, member in value.items()}
            case list():
                return [self.concrete(item, channel) for item in value]
            case str() if value in self.connections:
                return self.connections[value].id
        return self.epochs.get(channel, "") if value == EPOCH else value

    def comparable(self, value: Any, name: str = "") -> Any:
        """Introduces the placeholders, and drops zero values and the server's own wording."""
        match value:
            case _ if name in PAYLOADS:
                return value
            case dict():
                members = {self.comparable(key): self.comparable(member, key) for key, member in value.items()}
                return {key: member for key, member in members.items() if member or name == "subs"}
            case list():
                return [self.comparable(item) for item in value]
            case int() if name == "ttl":
                return f"{round(value / 600) * 10} minutes"
            case str() if name in ("message", "reason"):
                return value if value.startswith("backend") else ""
            case str() if value and name == "epoch":
                return EPOCH
            case str() if value:
                return next((client for client, one in self.connections.items() if one.id == value), value)
        return value
