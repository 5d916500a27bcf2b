"""Topics that end, on a real node."""

from __future__ import annotations

import asyncio

import pytest

from fanfare_client import Failure, Publisher, connect, grant

from .test_cluster import LATE, fresh, run
from .test_presence import VIAS
from .test_token_changes import code_of


def ending_topic(backend, end_after="1h"):
    topic = fresh("run")
    backend.admin.set_rule(topic, {"end_after": end_after})
    return topic


async def read(push, topic, from_="first"):
    subscription = push.subscribe(topic, from_=from_)
    return [(item.data, item.end) async for item in subscription], subscription.end


@pytest.mark.parametrize("via", VIAS)
def test_early_and_late_readers_finish(guarded, token, backend, via):
    topic = ending_topic(backend)

    async def story():
        async with connect(guarded.url, token=token, transports=[via]) as push:
            early = asyncio.create_task(read(push, topic))
            writer = await push.open(topic)
            assert await code_of(push.open(topic)) == "expectation_failed"
            await writer.write("word")
            assert await writer.end({"tokens": 1}) == "done"
            expected = [("word", None), ({"tokens": 1}, "done")], "done"
            assert await early == await read(push, topic) == expected
            assert await read(push, topic, "latest") == ([], "done")
            assert await push.stop(topic) == "done"

    run(story())


def test_a_stop_reaches_a_writer_and_keeps_a_later_one_from_opening(guarded, token, backend):
    topic = ending_topic(backend)

    async def story():
        async with connect(guarded.url, token=token) as push:
            async with push.open(topic) as writer:
                assert await asyncio.to_thread(backend.stop, topic) == "stopped"
                await writer.write("late")
                await writer.signal.wait()
            assert writer.reason == "stopped"
            assert await read(push, topic) == ([("", "stopped")], "stopped")
            assert await code_of(push.open(topic)) == "topic_ended"

    run(story())


def test_a_blocking_run_that_raises_has_failed(backend):
    topic = ending_topic(backend)
    with pytest.raises(ZeroDivisionError), backend.open(topic, author="anna") as writer:
        writer.write("word")
        writer.write(1 / 0)
    page = backend.page(topic)
    assert ([(item.data, item.by) for item in page.items], page.end) == (
        [("word", "anna"), ("", "anna")],
        "failed",
    )
    assert [item.end for item in backend.history(topic).items] == ["failed", None]


def test_a_silent_blocking_run_learns_of_a_stop(backend):
    topic = ending_topic(backend, "1s")
    with backend.open(topic) as writer:
        # On a busy machine the topic may be abandoned first.
        reason = backend.stop(topic)
        assert writer.signal.wait(LATE)
    assert writer.reason == reason


def test_the_topic_of_a_writer_that_is_gone_is_abandoned(guarded, token, backend):
    topic = ending_topic(backend, "1s")

    async def story():
        async with connect(guarded.url, token=token) as push:
            await push.open(topic)
            assert await read(push, topic) == ([("", "abandoned")], "abandoned")

    run(story())


def test_a_topic_without_the_rule_does_not_end(backend):
    with pytest.raises(Failure, match="unsupported"):
        backend.open(fresh("chat"))
    with pytest.raises(Failure, match="invalid_argument"):
        backend.stop(fresh("chat"))


def test_the_end_outlasts_a_trim_of_the_last_message(guarded, token, backend):
    topic = ending_topic(backend)
    backend.trim(topic, backend.publish(topic, "first").position)
    last = backend.publish(topic, "last", end="done")
    assert last.end_after_ms == 3_600_000
    assert [item.data for item in backend.history(topic).items] == ["last"]

    async def story():
        async with connect(guarded.url, token=token) as push:
            await push.trim(topic, last.position)
            subscription = push.subscribe(topic, from_="first")
            assert [(gap.reason, gap.to) async for gap in subscription] == [("trimmed", last.position)]
            assert subscription.end == "done"

    run(story())


def test_only_a_token_with_the_right_names_an_author(guarded):
    topic, rights = fresh("chat"), {"publish": [">"], "subscribe": [">"]}
    with pytest.raises(Failure, match="forbidden"):
        Publisher(guarded.url, token=grant(guarded.secret, "ben", rights)).publish(topic, "", author="anna")
    token = grant(guarded.secret, "backend", {**rights, "author": ["chat.>"]})
    backend = Publisher(guarded.url, token=token, timeout=60)
    backend.publish_many([{"topic": topic, "data": "", "author": 17}, (topic, "")])
    backend.stream(topic, author="anna").write("")
    assert [item.by for item in backend.page(topic).items] == ["17", "backend", "anna"]
