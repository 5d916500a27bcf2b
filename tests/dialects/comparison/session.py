"""A seeded session: a few clients and a backend, which use channels and users that no other session has."""

import asyncio
from contextlib import suppress
from random import Random
from time import time

from .configuration import API_KEY, NAMESPACES, SWEEP_INTERVAL, Object
from .difference import Client, Step
from .inputs import DISMISSAL, ENCODED, HOUR, Answer, Inputs, capitalized, in_seconds
from .lockstep import Diverged, Lockstep, Record
from .wire import EPOCH

MOVES = 20
# A credential that is to expire lasts long enough to be accepted on a busy machine.
LIFETIME = 10
# Both servers wait 25 s for a new token, and Centrifugo counts whole seconds.
GRACE = 25 + SWEEP_INTERVAL + 2
# No event says that nothing else will come, so a session listens this long at its end.
LINGER = 0.3


class Session:
    def __init__(self, rng: Random, number: int, lockstep: Lockstep) -> None:
        self.rng, self.lockstep, self.config = rng, lockstep, lockstep.config
        self.inputs = Inputs(rng, self.config)
        self.some = self.inputs.some
        self.users = [f"anna{number}", f"ben{number}"]
        self.channels = [self.new_channel(f"room{number}{letter}") for letter in "ab"]
        self.clients: list[Client] = []
        self.published = 0

    def new_channel(self, name: str) -> str:
        space = "unlisted" if self.chance(0.02) else self.rng.choice(["", *NAMESPACES])
        endings = [f"#{self.users[0]}", f"#{','.join(self.users)}", "#nobody", "#", ".a", "/A b", ".*", ".>", "é", "%"]
        ending = self.rng.choice(endings) if self.chance(0.3) else ""
        return f"{'$' * self.chance(0.12)}{space and f'{space}:'}{name}{ending}"

    def chance(self, probability: float) -> bool:
        return self.rng.random() < probability

    def data(self) -> Object:
        self.published += 1
        return {"number": self.published, **self.some(0.2, text='é "\n', nothing=None)}

    async def run(self, expires: bool) -> Record:
        with suppress(Diverged):
            await (self.expire() if expires else self.wander())
            for channel in self.channels:
                if "history_size" in self.config.options(channel):
                    await self.api("history", channel, {"limit": -1})
            await asyncio.sleep(LINGER)
            await self.lockstep.settle()
            self.lockstep.record.is_complete = True
        await asyncio.gather(*(side.leave(name) for side in self.lockstep.sides for name in side.connections))
        return self.lockstep.record

    async def wander(self) -> None:
        moves = {self.subscribe: 8, self.publish: 4, self.read: 5, self.unsubscribe: 1, self.refresh: 1.5, self.rpc: 1,
                 self.refresh_subscription: 1, self.recover: 2, self.publish_by_api: 4, self.order: 2, self.leave: 0.5}
        if "refresh" in self.config.client["proxy"]:
            moves[self.refresh] = 0.2
        for _ in range(MOVES):
            channel = self.rng.choices(self.channels, [3, 1])[0]
            if len(self.clients) < 2:
                await self.connect(channel)
            else:
                [move] = self.rng.choices(list(moves), list(moves.values()))
                await move(self.rng.choice(self.clients), channel)
            # All later offsets would differ.
            if "publish: skip_history" in self.lockstep.steps[-1].labels:
                return

    async def play(self, step: Step) -> Object:
        step.labels, self.inputs.labels = self.inputs.labels, set()
        reply = await self.lockstep.play(step)
        self.clients = [one for one in self.clients if not self.lockstep.centrifugo.connections[one.name].closed]
        return reply

    async def call(self, client: Client, method: str, channel: str, params: Object, **answers: Answer) -> Object:
        return await self.play(Step(client, method, {"channel": channel, **params}, channel, answers=answers))

    async def api(self, method: str, channel: str, params: Object) -> Object:
        return await self.play(Step(None, method, {"channel": channel, **params}, channel))

    def is_subscribed(self, client: Client, channel: str) -> bool:
        return channel in self.lockstep.centrifugo.connections[client.name].channels

    async def check_members(self, *channels: str) -> None:
        for channel in channels:
            if self.config.options(channel).get("presence"):
                await self.api("presence", channel, {})

    async def open(self, user: str) -> Client:
        client = Client(f"<client {len(self.lockstep.centrifugo.connections)}>", user)
        await asyncio.gather(*(side.open(client.name) for side in self.lockstep.sides))
        return client

    async def connect(self, channel: str) -> None:
        client = await self.open("" if self.chance(0.15) else self.rng.choice(self.users))
        login = self.inputs.info() | self.some(0.3, meta={"plan": "free"})
        if self.chance(0.12):
            login["subs"] = {channel: self.inputs.subscription()}
        login |= self.some(0.12, channels=[self.rng.choice(self.channels)])
        step = Step(client, "connect", self.some(0.3, name="app", version="1", data={"ticket": 1}), channel)
        if "connect" in self.config.client["proxy"] and self.chance(0.5):
            login |= self.some(0.3, expire_at=in_seconds(HOUR), data={"hello": 1})
            step.answers["connect"] = self.inputs.answer({"user": client.user, **login}, 0.3)
        elif client.user or self.chance(0.7):
            step.params["token"] = self.inputs.token({"sub": client.user, **login}, 0.2)
        if (await self.play(step))["outcome"] != "ok":
            return await self.leave(client, channel)
        if step.labels & {"answer: empty object", "answer: null result", "answer: empty result", "answer: no envelope"}:
            client.user = ""
        self.clients.append(client)
        await self.check_members(*self.channels)

    async def leave(self, client: Client, channel: str) -> None:
        self.clients = [one for one in self.clients if one is not client]
        self.lockstep.begin(Step(client, "leave", {}, channel))
        await asyncio.gather(*(side.leave(client.name) for side in self.lockstep.sides))
        await self.lockstep.settle()
        await self.check_members(*self.channels)

    async def subscribe(self, client: Client, channel: str, position: Object | None = None) -> None:
        if self.is_subscribed(client, channel) and self.chance(0.8):
            await self.unsubscribe(client, channel)
        params = self.some(0.25, join_leave=True, data={"seat": 1}) | (position or {})
        if "history_size" in self.config.options(channel):
            params = self.some(0.2, recoverable=True, positioned=True) | params
        answers = {}
        if self.chance(0.35):
            claims = {"sub": client.user, "channel": channel, **self.some(0.2, client=client.name)}
            params["token"] = self.inputs.token(claims | self.inputs.subscription(), 0.25)
        elif self.config.options(channel).get("subscribe_proxy_enabled"):
            options = self.inputs.subscription() | self.some(0.25, data={"welcome": 1}, expire_at=in_seconds(HOUR))
            answers["subscribe"] = self.inputs.answer(options, 0.5)
        await self.call(client, "subscribe", channel, params, **answers)
        await self.check_members(channel)

    async def unsubscribe(self, client: Client, channel: str) -> None:
        await self.call(client, "unsubscribe", channel, {})
        await self.check_members(channel)

    async def position(self, channel: str) -> Object:
        head = (await self.api("history", channel, {})).get("offset", 0)
        offset = max(0, head - self.rng.choice([0, 0, 1, 1, 2, 4]))
        if self.chance(0.8):
            return {"offset": offset, "epoch": EPOCH}
        return dict(self.inputs.odd("position", {"ahead": {"offset": head + 5, "epoch": EPOCH},
                                                 "another epoch": {"offset": offset, "epoch": "gone"},
                                                 "no epoch": {"offset": offset}}))

    async def recover(self, client: Client, channel: str) -> None:
        await self.unsubscribe(client, channel)
        for _ in range(self.rng.randrange(5)):
            await self.api("publish", channel, {"data": self.data()})
        await self.subscribe(client, channel, {"recover": True, "recoverable": True, **await self.position(channel)})

    async def publish(self, client: Client, channel: str) -> None:
        answers = {}
        if self.config.options(channel).get("publish_proxy_enabled"):
            edit = self.some(0.3, data=self.data(), tags={"Kind": "edited"}) | self.some(0.1, b64data=ENCODED)
            answers["publish"] = self.inputs.answer(edit, 0.5)
        await self.call(client, "publish", channel, {"data": self.data()}, **answers)

    async def read(self, client: Client, channel: str) -> None:
        method, params = self.rng.choice(["history", "history", "presence", "presence_stats"]), {}
        if method == "history":
            params = {"limit": self.rng.choice([-1, 0, 1, 2, 50]), **self.some(0.3, reverse=True)}
            if self.chance(0.4):
                params["since"] = await self.position(channel)
        await (self.call(client, method, channel, params) if self.chance(0.75) else self.api(method, channel, params))

    async def rpc(self, client: Client, _: str) -> None:
        params = {"method": self.rng.choice(["sum", "sum", "", "unlisted:sum"]), "data": self.data()}
        answer = self.inputs.answer(self.some(0.7, data=self.data()) | self.some(0.2, b64data=ENCODED), 0.5)
        await self.play(Step(client, "rpc", params, answers={"rpc": answer}))

    async def refresh(self, client: Client, channel: str) -> None:
        claims = {"sub": client.user, **self.some(0.25, channels=[channel], meta={"plan": "paid"})}
        await self.play(Step(client, "refresh", {"token": self.inputs.token(claims, 0.4)}, channel))

    async def refresh_subscription(self, client: Client, channel: str) -> None:
        token = self.inputs.token({"sub": client.user, "channel": channel}, 0.4)
        await self.call(client, "sub_refresh", channel, {"token": token})

    async def publish_by_api(self, _: Client, channel: str) -> None:
        message = {"data": self.data(), **self.some(0.25, tags={"eventType": "a"})}
        message |= self.some(0.25, idempotency_key=f"key{self.published}")
        step = Step(None, "publish", {"channel": channel, **message}, channel)
        if self.chance(0.15):
            step.method, step.params = "broadcast", {"channels": self.channels, **message}
        elif self.chance(0.15):
            commands = [{"publish": {"channel": one, **message}} for one in self.channels]
            step.method, step.params = "batch", {"commands": commands}
        elif self.chance(0.05):
            step.key = self.rng.choice(["", API_KEY[:-1], API_KEY.upper()])
        elif self.chance(0.2):
            step.params = self.inputs.odd("publish", {
                "capitals": capitalized(step.params), "no data": {"channel": channel}, "no channel": message,
                "base64": {"channel": channel, "b64data": ENCODED}, "numeric tag": step.params | {"tags": {"n": 1}},
                "large": step.params | {"data": "x" * 100_000}, "skip_history": step.params | {"skip_history": True},
                "17 tags": step.params | {"tags": {f"tag{n}": "a" for n in range(17)}},
                "text": step.params | {"data": "text"}, "null": step.params | {"data": None},
            })
        await self.play(step)
        if "idempotency_key" in message and not step.labels:
            await self.play(step)

    async def order(self, client: Client, channel: str) -> None:
        method = self.rng.choice(["subscribe", "unsubscribe", "disconnect", "refresh", "history_remove", "channels"])
        # The guests of all sessions have the same user. Connections that change together may or may not see each other.
        is_seen = any({"presence", "join_leave"} & self.config.options(one).keys() for one in self.channels)
        is_ambiguous = not client.user or (is_seen and sum(one.user == client.user for one in self.clients) > 1)
        whom = {"user": client.user, **self.some(1 if is_ambiguous else 0.4, client=client.name)}
        params = {
            "subscribe": {**whom, "channel": channel, **self.some(0.3, data={"a": 1})},
            "unsubscribe": {**whom, "channel": channel},
            "disconnect": whom | self.some(0.3, disconnect=DISMISSAL, whitelist=[client.name]),
            "refresh": whom | self.some(0.5, expired=True, expire_at=in_seconds(HOUR)),
            "history_remove": {"channel": channel},
            "channels": {"pattern": channel},
        }[method]
        if method == "subscribe":
            params |= self.inputs.subscription()
        await self.play(Step(None, method, params, channel))
        await self.check_members(channel)

    async def expire(self) -> None:
        """Lets the credential of a connection or subscription expire, and then publishes to its channel."""
        proxies, of_connection = self.config.client["proxy"], self.chance(0.5)
        spaces = [name for name in NAMESPACES if self.config.namespaces[name].get("sub_refresh_proxy_enabled")]
        channel = f"{self.rng.choice(spaces * 3 + NAMESPACES)}:room0{self.users[0]}"
        client, end, self.channels = await self.open(self.users[0]), in_seconds(LIFETIME), [channel]
        has_proxy = {"connect": "connect" in proxies,
                     "subscribe": self.config.options(channel).get("subscribe_proxy_enabled")}
        for method, renewal, params in (("connect", "refresh", {}), ("subscribe", "sub_refresh", {"channel": channel})):
            step, claims = Step(client, method, dict(params), channel), {"sub": client.user, **params}
            until = end if of_connection == (method == "connect") else in_seconds(HOUR)
            if until == end:
                step.answers[renewal] = self.inputs.answer({"expire_at": in_seconds(HOUR)}, 0.7)
                labels = set(self.inputs.labels)
            if has_proxy[method] and self.chance(0.6):
                step.answers[method] = self.inputs.answer({"user": client.user, "expire_at": until}, 0)
            else:
                step.params["token"] = self.inputs.valid_token(claims | {"exp": until})
            if (await self.play(step)).get("expires") and until == end and self.chance(0.4):
                token = self.inputs.valid_token(claims | {"exp": in_seconds(HOUR)})
                await self.play(Step(client, renewal, {**params, "token": token}, channel))
        self.lockstep.begin(Step(client, "expiry", {}, channel, labels))
        await asyncio.sleep(end + GRACE - time())
        await self.lockstep.settle()
        await self.api("publish", channel, {"data": self.data()})
