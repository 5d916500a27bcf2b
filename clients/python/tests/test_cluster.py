"""The client and real nodes: each message once and in order, through cuts, refusals and dead nodes."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from contextlib import AsyncExitStack
from decimal import Decimal
from typing import Any
from uuid import uuid4

import httpx
import pytest

from fanfare_client import Failure, Fanfare, Gap, Message, Subscription, connect, distance

from .cluster import Cluster, relay

LATE = 60


def run(story: Coroutine[Any, Any, None]) -> None:
    asyncio.run(asyncio.wait_for(story, 300))


def fresh(name: str) -> str:
    return f"{name}.{uuid4().hex[:8]}"


async def numbers(subscription: Subscription, last: object) -> list[Any]:
    """The data of all items until `last` comes; a gap is None."""
    got: list[Any] = []
    while last not in got[-1:]:
        got.append((await asyncio.wait_for(anext(subscription), LATE)).data)
    return got


async def publish(push: Fanfare, topic: str, count: int, pause: float) -> None:
    """Numbers from 0, without waiting for their acks."""
    for n in range(count):
        push.publish(topic, n)
        await asyncio.sleep(pause)
    await push.flush()


def test_what_is_published_is_received(nodes: Cluster) -> None:
    async def story() -> None:
        topic = fresh("news")
        async with connect(nodes.url) as push, push.subscribe(topic) as news:
            ack = await push.publish(topic, {"home": 2}, event="score", tags={"lang": "en"})
            assert (ack.topic, ack.reached, ack.duplicate) == (topic, "durable", False)
            item = await asyncio.wait_for(anext(news), LATE)
            assert isinstance(item, Message)
            assert (item.position, item.data, item.event, item.tags) == (
                ack.position,
                {"home": 2},
                "score",
                {"lang": "en"},
            )
            for data in ("a text", b"\x00\xff", ["ü", None, 1.5], None, "half \ud83d"):
                await push.publish(topic, data)
            got = [(await asyncio.wait_for(anext(news), LATE)).data for _ in range(5)]
            assert got == ["a text", b"\x00\xff", ["ü", None, 1.5], None, "half \ufffd"]

    run(story())


@pytest.mark.parametrize("transport", ["ws", "poll"])
def test_a_number_that_is_too_long_for_python_does_not_stop_its_topic(nodes, transport) -> None:
    async def story() -> None:
        topic, digits = fresh("chat"), "1" * 5000
        async with connect(nodes.url, transports=[transport]) as push, push.subscribe(topic) as chat:
            await push.publish(topic, "before")
            url, headers = f"{nodes.url}/v1/publish?topic={topic}", {"Content-Type": "application/json"}
            async with httpx.AsyncClient(timeout=LATE) as http:
                (await http.post(url, content=f"[{digits},7]", headers=headers)).raise_for_status()
            await push.publish(topic, "after")
            expected = ["before", [Decimal(digits), 7], "after"]
            assert await numbers(chat, "after") == expected
            assert [item.data for item in (await push.page(topic, last=3)).items] == expected

    run(story())


def test_the_head_of_an_empty_inbox_counts_all_later_messages_as_unread(nodes) -> None:
    async def story() -> None:
        topic = fresh("inbox")
        async with connect(nodes.url) as push:
            seen = (await push.page(topic, last=1)).head
            for n in range(3):
                ack = await push.publish(topic, n)
            assert distance(seen, ack.position) == 3

    run(story())


def test_without_a_subscription_messages_are_posted_in_order(nodes: Cluster) -> None:
    async def story() -> None:
        topic = fresh("run")
        async with connect(nodes.urls) as push:
            await publish(push, topic, 600, 0)
            assert push.status.state == "idle"
            page = await push.page(topic, last=600)
            assert [item.data for item in page.items] == list(range(600))
            assert not page.more

    run(story())


def test_pages_go_back_to_the_first_message(nodes: Cluster) -> None:
    async def story() -> None:
        topic = fresh("chat")
        async with connect(nodes.url) as push:
            empty = await push.page(topic)
            assert (empty.items, empty.more) == ([], False)
            await publish(push, topic, 25, 0)
            ack = await push.publish(topic, 25)
            page = await push.page(topic, last=10, at_least=ack.position)
            assert page.head == ack.position
            got, sizes = [item.data for item in page.items], [len(page.items)]
            while page.more:
                page = await push.page(topic, last=10, before=page.items[0].position)
                got, sizes = [item.data for item in page.items] + got, [*sizes, len(page.items)]
            assert (got, sizes) == (list(range(26)), [10, 10, 6])
            assert distance(page.items[0].position, page.head) == 25

    run(story())


def test_a_refusal_says_what_is_wrong(nodes: Cluster) -> None:
    async def story() -> None:
        topic = fresh("news")
        async with connect(nodes.url) as push:
            ack = await push.publish(topic, 1)
            with pytest.raises(Failure) as refused:
                await push.publish(topic, 2, expect="1-1000")
            assert (refused.value.code, refused.value.outcome) == ("expectation_failed", "not_placed")
            assert refused.value.head == ack.position
            push.publish("a topic", "nobody awaits this")
            with pytest.raises(Failure) as unheard:
                await push.flush()
            assert unheard.value.code == "invalid_topic"
            with pytest.raises(Failure) as ended:
                await anext(push.subscribe("$system"))
            assert ended.value.outcome == "none"

    run(story())


def test_several_readers_of_a_topic_each_get_what_they_asked_for(nodes: Cluster) -> None:
    async def story() -> None:
        topic = fresh("news")
        async with connect(nodes.url) as push:
            for n in range(20):
                await push.publish(topic, n)
            latest = push.subscribe(topic)
            await latest.ready()
            publishing = asyncio.create_task(publish(push, topic, 300, 0.002))
            all_, last = push.subscribe(topic, from_="earliest"), push.subscribe(topic, from_="last:5")
            got = await asyncio.gather(numbers(latest, 299), numbers(all_, 299), numbers(last, 299))
            await publishing
            everything = [*range(20), *range(300)]
            assert got[0] == list(range(300))
            assert got[1] == everything
            assert len(got[2]) >= 5 and got[2] == everything[-len(got[2]) :]

    run(story())


def test_a_slow_reader_misses_nothing_and_does_not_stop_the_others(nodes: Cluster) -> None:
    async def story() -> None:
        topic = fresh("news")
        async with connect(nodes.url) as push:
            slow, quick = push.subscribe(topic), push.subscribe(topic)
            await asyncio.gather(slow.ready(), quick.ready())
            reading = asyncio.create_task(numbers(quick, 2_499))
            for first in range(0, 2_500, 500):
                for n in range(first, first + 500):
                    push.publish(topic, n)
                await push.flush()
            assert await reading == list(range(2_500))
            got = await numbers(slow, 2_499)
            # The topic keeps its last 1,000 messages: a gap names those that were trimmed meanwhile.
            known = [n for n in got if n is not None]
            assert known == sorted(set(known)) and known[:1000] == list(range(1000))

    run(story())


async def reaches(push: Fanfare, state: str) -> None:
    """Until the client has this status."""
    there = asyncio.Event()
    stop = push.watch(lambda status: there.set() if status.state == state else None)
    await asyncio.wait_for(there.wait(), LATE)
    stop()


def test_200_cuts_lose_double_and_reorder_nothing(nodes: Cluster) -> None:
    async def story() -> None:
        topic, over, sent = fresh("torture"), asyncio.Event(), []

        async def publish_on(push: Fanfare) -> int:
            count = 0
            while not over.is_set():
                sent.append(push.publish(topic, count))
                count += 1
                await asyncio.sleep(0.01)
            await push.flush()
            await push.publish(topic, "over")
            return count

        async with AsyncExitStack() as open_:
            relays = [await open_.enter_async_context(relay(url)) for url in nodes.urls[:2]]
            urls = [one.url for one in relays]
            clients = [await open_.enter_async_context(connect(order)) for order in (urls, urls[::-1])]
            readers = [push.subscribe(topic) for push in clients]
            await asyncio.gather(*(reader.ready() for reader in readers))
            publishing = asyncio.create_task(publish_on(clients[0]))
            reading = [asyncio.create_task(numbers(reader, "over")) for reader in readers]
            cuts = 0
            # On a fast machine 200 cuts are over before 400 messages are sent.
            while cuts < 200 or len(sent) <= 400:
                cuts += 1
                if cuts % 10 == 0:
                    # On a slow machine each cut comes before the acks, which would fill the queue.
                    await sent[-1]
                await asyncio.gather(*(reaches(push, "live") for push in clients))
                for one in relays:
                    one.cut()
                await asyncio.gather(*(reaches(push, "connecting") for push in clients))
                for push in clients:
                    push.retry()
            over.set()
            count = await publishing
            for each in reading:
                assert await each == [*range(count), "over"]
            assert count > 400

    run(story())


def test_polls_replace_websockets_that_a_proxy_refuses(nodes: Cluster) -> None:
    async def story() -> None:
        topics = [fresh("a"), fresh("b")]
        async with relay(nodes.url) as proxy:
            proxy.refuses_ws = True
            async with connect(proxy.url) as push:
                readers = [push.subscribe(topic) for topic in topics]
                for reader in readers:
                    await asyncio.wait_for(reader.ready(), LATE)
                transports = [push.status.via]
                for topic in topics:
                    await publish(push, topic, 50, 0.001)
                for reader in readers:
                    assert await numbers(reader, 49) == list(range(50))
                # Then they work again, and take over without a break.
                proxy.refuses_ws = False
                publishing = [asyncio.create_task(publish(push, topic, 200, 0.01)) for topic in topics]
                push.retry()
                for reader in readers:
                    assert await numbers(reader, 199) == list(range(200))
                await asyncio.gather(*publishing)
                assert [*transports, push.status.via] == ["poll", "ws"]

    run(story())


def test_a_dead_line_is_noticed_when_somebody_waits(nodes: Cluster) -> None:
    async def story() -> None:
        topic = fresh("chat")
        async with (
            relay(nodes.url) as dead,
            connect([dead.url, nodes.urls[1]]) as push,
            push.subscribe(topic) as chat,
        ):
            dead.swallows = True
            loop = asyncio.get_running_loop()
            began = loop.time()
            ack = await push.publish(topic, "are you there?")
            assert loop.time() - began < 12
            item = await asyncio.wait_for(anext(chat), LATE)
            assert (item.position, item.data) == (ack.position, "are you there?")

    run(story())


def test_a_killed_node_costs_nothing(nodes: Cluster) -> None:
    async def story() -> None:
        topic = fresh("news")
        async with connect(nodes.urls) as push, push.subscribe(topic) as news:
            publishing = asyncio.create_task(publish(push, topic, 1_000, 0.01))
            await asyncio.sleep(2)
            await asyncio.to_thread(nodes.act, 0, "kill")
            try:
                assert await numbers(news, 999) == list(range(1_000))
                await publishing
            finally:
                await asyncio.to_thread(nodes.act, 0, "start")

    run(story())


def test_gaps_are_told(nodes: Cluster) -> None:
    async def story() -> None:
        topic = fresh("news")
        async with connect(nodes.url) as push:
            first = await push.publish(topic, 0)
            assert first.position is not None
            for _ in range(3):
                for n in range(500):
                    push.publish(topic, n)
                await push.flush()
            item = await asyncio.wait_for(anext(push.subscribe(topic, from_=first.position)), LATE)
            assert isinstance(item, Gap)
            assert (item.reason, item.missed) == ("trimmed", 500)

    run(story())
