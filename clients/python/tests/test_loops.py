"""One client, and more than one event loop or process."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Awaitable, Callable

import pytest

from fanfare_client import Failure, Fanfare, Subscription, _clock, connect

from .cluster import ClosedNode
from .script import Node
from .test_cluster import fresh, numbers, run
from .test_holes import stored
from .test_rules import play


async def round_trip(push: Fanfare, topic: str, data: str) -> None:
    await push.publish(topic, f"before {data}")
    async with push.subscribe(topic) as news:
        await push.publish(topic, data)
        await numbers(news, data)


def test_a_client_works_in_one_asyncio_run_after_another(guarded: ClosedNode) -> None:
    push, topic = connect(guarded.url, token=lambda: ""), fresh("public")
    for n in "abc":
        run(round_trip(push, topic, n))
        assert push.status.state == "idle"
    run(push.close())
    assert len(stored(guarded, topic)) == 6


def test_a_loop_that_is_closed_without_cleanup_is_replaced_too(guarded: ClosedNode) -> None:
    push, topic = connect(guarded.url), fresh("public")

    async def publish(n: int) -> None:
        await push.publish(topic, n)

    for n in range(3):
        loop = asyncio.new_event_loop()
        loop.run_until_complete(publish(n))
        loop.close()
    assert stored(guarded, topic) == [0, 1, 2]


def test_what_a_loop_leaves_behind_is_not_lost(guarded: ClosedNode, caplog: pytest.LogCaptureFixture) -> None:
    push, topic = connect(guarded.url), fresh("public")

    async def first() -> Subscription:
        news = push.subscribe(topic)
        push.publish(topic, "not awaited")
        return news

    async def second(news: Subscription) -> None:
        await push.publish(topic, "awaited")
        with pytest.raises(Failure, match="event loop has ended"):
            await anext(news)

    news = asyncio.run(first())
    assert "1 messages have no ack" in caplog.text
    run(second(news))
    assert stored(guarded, topic) == ["not awaited", "awaited"]


def test_a_second_loop_at_the_same_time_is_refused(guarded: ClosedNode) -> None:
    push, topic = connect(guarded.url), fresh("public")

    async def story() -> None:
        await push.publish(topic, 1)
        with pytest.raises(RuntimeError, match=r"another event loop.*Publisher"):
            await asyncio.to_thread(run, round_trip(push, topic, "second"))
        await push.publish(topic, 2)

    run(story())
    with pytest.raises(RuntimeError, match="Publisher"):
        push.publish(topic, 3)


def test_a_child_process_leaves_the_connections_of_its_parent_alone(guarded: ClosedNode) -> None:
    push, topic = connect(guarded.url), fresh("public")

    def fork(work: Callable[[], Awaitable[None]]) -> int:
        child = os.fork()
        if child == 0:
            code = 1
            try:
                asyncio.run(asyncio.wait_for(work(), 60))
                code = 0
            finally:
                os._exit(code)
        return child

    async def story() -> None:
        async with push, push.subscribe(topic) as news:
            await push.page(topic)
            child = fork(lambda: round_trip(push, topic, "child"))
            assert await numbers(news, "child") == ["before child", "child"]
            assert (await asyncio.to_thread(os.waitpid, child, 0))[1] == 0
            assert len((await push.page(topic)).items) == 2

    run(story())


def test_after_a_sleep_a_silent_connection_is_replaced_without_a_ping(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def story(played: Node, push: Fanfare) -> None:
        news = push.subscribe("news")
        await (await played.accept()).admit("news", "latest", "7-0", "7-0")
        await news.ready()
        # The client has to be idle, with its timers set, when the clock jumps.
        await asyncio.sleep(0.1)
        woken = _clock.now() / 1000 + 3_600
        monkeypatch.setattr("time.clock_gettime", lambda _: woken + asyncio.get_running_loop().time())
        # Without the check for sleep the next timer is the heartbeat's, later than `accept` waits.
        await (await played.accept()).admit("news", "7-0", "7-0", "7-0")

    play(story)
