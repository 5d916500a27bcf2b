"""Wildcard subscriptions."""

import asyncio
from collections import defaultdict
from datetime import datetime, timezone
from itertools import count

import pytest

from fanfare_client import Failure, Publisher, connect, grant

from .cluster import relay
from .test_cluster import fresh, run
from .test_rules import play

each_transport = pytest.mark.parametrize("via", ["ws", "poll"])


class Orders:
    """Publishes numbers to seven topics, and keeps them by topic."""

    def __init__(self, node, prefix="public"):
        self.prefix, self.sent, self._numbers = fresh(prefix), defaultdict(list), count()
        self.pattern = f"{self.prefix}.>"
        self._push = Publisher(node.url, token=grant(node.secret, "shop", {"publish": [">"]}), timeout=60)

    async def send(self, number):
        messages = [(f"{self.prefix}.{n % 7}", next(self._numbers)) for n in range(number)]
        for topic, data in messages:
            self.sent[topic].append(data)
        await asyncio.to_thread(self._push.publish_many, messages)


async def read(subscription, number, got=None):
    got = {} if got is None else got
    for _ in range(number):
        item = await asyncio.wait_for(anext(subscription), 60)
        got.setdefault(item.topic, []).append(item.data)
    return got


@each_transport
def test_overlapping_slow_readers_get_everything_once_across_cuts_and_tokens(guarded, via, monkeypatch):
    monkeypatch.setattr("fanfare_client._topics._HIGH_WATERMARK", 20)
    monkeypatch.setattr("fanfare_client._topics._LOW_WATERMARK", 10)
    orders, lifetimes = Orders(guarded, "orders"), count(900)

    def token(topics, patterns):
        return grant(guarded.secret, "anna", {"subscribe": topics + patterns}, next(lifetimes))

    async def story():
        async with relay(guarded.url) as way, connect(way.url, token=token, transports=[via]) as push:
            one, fast, slow = (push.subscribe(f"{orders.prefix}.{end}") for end in "0>*")
            await asyncio.gather(one.ready(), fast.ready(), slow.ready())
            got = {}
            for _ in range(2):
                await asyncio.gather(orders.send(35), push.refresh_token(), read(fast, 30, got))
                way.cut()
                await asyncio.gather(orders.send(35), read(fast, 40, got))
            assert got == await read(slow, 140) == orders.sent
            assert await read(one, 20) == {one.topic: orders.sent[one.topic]}
            assert " " not in fast.cursor

    run(story())


def test_a_saved_cursor_resumes_on_any_transport_but_not_for_another_pattern(guarded):
    orders, got = Orders(guarded), {}

    async def story():
        async with connect(guarded.url) as push, push.subscribe(orders.pattern) as first:
            cursor = first.cursor
            with pytest.raises(Failure, match="bad_cursor"):
                await push.subscribe(f"{orders.prefix}.*", from_=cursor).ready()
            with pytest.raises(ValueError, match="from_"):
                push.subscribe(orders.pattern, from_="last:5")
        await orders.send(40)
        for via in ("poll", "poll", "ws", "poll"):
            async with connect(guarded.url, transports=[via]) as push:
                subscription = push.subscribe(orders.pattern, from_=cursor)
                await read(subscription, 10, got)
            cursor = subscription.cursor

    run(story())
    assert got == orders.sent


def test_a_pattern_returns_from_polls_to_a_websocket_while_messages_flow(guarded):
    orders, got = Orders(guarded), {}

    async def story():
        async with relay(guarded.url) as way, connect(way.url) as push:
            way.refuses_ws = True
            async with push.subscribe(orders.pattern) as subscription:
                assert push.status.via == "poll"
                way.refuses_ws = False
                while push.status.via != "ws":
                    push.retry()
                    await asyncio.gather(orders.send(7), read(subscription, 7, got))
                await asyncio.gather(orders.send(7), read(subscription, 7, got))

    run(story())
    assert got == orders.sent


@each_transport
@pytest.mark.usefixtures("short_call_interval")
def test_a_logout_ends_a_private_pattern_and_a_public_one_continues(guarded, via):
    private, public = Orders(guarded, "orders"), Orders(guarded)
    tokens = [grant(guarded.secret, "anna", {"subscribe": [">"]})]

    async def story():
        push = connect(guarded.url, token=lambda: tokens[-1], transports=[via])
        async with push, push.subscribe(private.pattern) as mine, push.subscribe(public.pattern) as news:
            await asyncio.gather(private.send(3), public.send(3))
            for token in ("", tokens[0]):
                tokens.append(token)
                await push.refresh_token()
            with pytest.raises(Failure, match="unauthenticated"):
                await anext(mine)
            await public.send(3)
            assert await read(news, 6) == public.sent

    run(story())


def test_an_older_node_is_retried_and_a_heartbeat_moves_the_cursor():
    async def story(node, push):
        async def subscribe(**members):
            peer = await node.accept()
            await peer.greet()
            return peer, (await peer.expect("subscribe", pattern="orders.>", **members))["id"]

        orders = push.subscribe("orders.>")
        peer, request = await subscribe()
        await peer.send("error", id=request, code="invalid_argument", advice="give_up", field="topic")
        peer, request = await subscribe()
        assert push.status.why.code == "unsupported"
        await peer.send("subscribed", id=request, pattern="orders.>", answer="latest", cursor="C1")
        raw = {"type": "gap", "pattern": "orders.>", "reason": "trimmed"}
        await peer.send("items", items=[raw], cursor="C2")
        gap = await anext(orders)
        assert (gap.pattern, gap.reason, gap.cursor) == ("orders.>", "trimmed", "C2")
        await peer.send("heartbeat", cursor="C3")
        await peer.send("disconnect", code="draining")
        await subscribe(cursor="C3")

    play(story)


@each_transport
@pytest.mark.parametrize("start", ["earliest", datetime(2020, 1, 1, tzinfo=timezone.utc)])
def test_a_replay_resumes_after_its_first_item(guarded, via, start):
    orders = Orders(guarded)

    async def story():
        await orders.send(30)
        async with connect(guarded.url, transports=[via]) as push:
            async with push.subscribe(orders.pattern, from_=start) as replay:
                got = await read(replay, 1)
            assert await read(push.subscribe(orders.pattern, from_=replay.cursor), 29, got) == orders.sent

    run(story())
