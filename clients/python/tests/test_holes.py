"""A message that fails leaves no silent hole, and large amounts of messages need no chunking."""

from __future__ import annotations

import asyncio
import json
import pickle
from datetime import date, datetime, timezone
from decimal import Decimal
from pathlib import PurePosixPath
from typing import Any
from uuid import UUID

import pytest

from fanfare_client import Ack, BulkFailure, Failure, Fanfare, Publisher, connect

from .cluster import ClosedNode, nobody, relay
from .proxy import Proxy, proxy
from .script import Node
from .test_cluster import fresh, run
from .test_rules import play
from .test_token_changes import code_of


def stored(node: ClosedNode, topic: str) -> list[Any]:
    return [item.data for item in Publisher(node.url, timeout=60).page(topic, last=1000).items]


def codes(failure: BulkFailure) -> list[str]:
    return ["ok" if isinstance(result, Ack) else result.code for result in failure.results]


def test_words_that_nobody_awaits_stop_at_the_first_failure(guarded: ClosedNode) -> None:
    topic = fresh("public")

    async def story() -> None:
        async with relay(guarded.url) as way, connect(way.url, timeout=1) as push:
            way.go_down()
            lost = push.publish(topic, "lost")
            with pytest.raises(Failure, match="earlier_failed"):
                while True:
                    await asyncio.sleep(0.05)
                    push.publish(topic, "later")
            assert lost.done()
            assert await code_of(push.flush()) == "http_429"
            await push.flush()
            way.is_down = False
            await push.publish(topic, "again")

    run(story())
    assert stored(guarded, topic) == ["again"]


def test_a_word_that_a_proxy_refuses_stops_the_later_ones(guarded: ClosedNode) -> None:
    topic = fresh("public")

    async def story(ingress: Proxy) -> None:
        async with connect(ingress.url) as push:
            # An ingress without backends responds with 404.
            ingress.base_path = "/elsewhere"
            push.publish(topic, "lost")
            assert await code_of(push.publish("public.other", "same request")) == "http_404"
            ingress.base_path = ""
            with pytest.raises(Failure, match="earlier_failed"):
                await push.publish(topic, "done")

    with proxy(guarded.url, Proxy()) as ingress:
        run(story(ingress))
    assert stored(guarded, topic) == []


def test_too_many_is_a_result_for_a_program_that_gathers(guarded: ClosedNode) -> None:
    topic = fresh("public")

    async def story() -> None:
        async with connect(guarded.url) as push:
            sent = [push.publish(topic, n) for n in range(1_002)]
            results = await asyncio.gather(*sent, return_exceptions=True)
            assert [one.code for one in results if isinstance(one, Failure)] == ["too_many"] * 2
            await push.publish(topic, "the failures were seen")

    run(story())


def test_a_failure_whose_waiter_was_cancelled_is_reported() -> None:
    async def story(url: str) -> None:
        async with connect(url, timeout=0.5) as push:
            with pytest.raises(asyncio.TimeoutError):
                await asyncio.wait_for(push.publish("news", 1), 0.05)
            assert await code_of(push.flush()) == "unreachable"

    with nobody() as url:
        run(story(url))


def test_a_writer_waits_for_room_and_ends_last(guarded: ClosedNode) -> None:
    topic = fresh("public")

    async def story() -> None:
        async with connect(guarded.url) as push, push.stream(topic) as writer:
            for n in range(1_500):
                await writer.write(n)
            ack = await writer.end("", event="done")
            assert ack is not None and str(ack.position).endswith("-1501")

    run(story())
    assert stored(guarded, topic) == [*range(501, 1_500), ""]


def test_a_writer_sends_nothing_after_a_failure(guarded: ClosedNode) -> None:
    topic = fresh("public")

    async def story() -> None:
        async with connect(guarded.url) as push:
            writer = push.stream(topic)
            await writer.write("first")
            calls = [writer.write("x" * 1_100_000), writer.write("third"), writer.end("done")]
            assert [await code_of(call) for call in calls] == ["payload_too_large"] * 3
            # Only the node knows that this topic has no rule for large payloads.
            large = push.stream(topic)
            await large.write("x" * 70_000)
            assert await code_of(large.write("third")) == "payload_too_large"
            refused = push.stream(topic)
            await refused.write("second", event="$reserved")
            assert await code_of(refused.end("done")) == "invalid_argument"
            await push.flush()

    run(story())
    blocking = Publisher(guarded.url, timeout=60).stream(topic)
    for call, data in ((blocking.write, "x" * 1_100_000), (blocking.end, "done")):
        with pytest.raises(Failure, match="64 KiB"):
            call(data)
    assert stored(guarded, topic) == ["first"]


def test_publish_many_leaves_room_for_other_messages(guarded: ClosedNode) -> None:
    prefix = fresh("public")
    messages = [(f"{prefix}.{n % 300}", n) for n in range(1_200)]

    async def story() -> None:
        async with connect(guarded.url) as push:
            bulk = asyncio.create_task(push.publish_many(iter(messages)))
            await asyncio.sleep(0)
            await asyncio.gather(*(push.publish(prefix, n) for n in range(400)))
            assert [ack.topic for ack in await bulk] == [topic for topic, _ in messages]

    run(story())
    acks = Publisher(guarded.url, timeout=60).publish_many(messages)
    assert [ack.topic for ack in acks] == [topic for topic, _ in messages]
    assert stored(guarded, f"{prefix}.7") == list(range(7, 1_200, 300)) * 2


def test_publish_many_reports_the_result_of_each_message(guarded: ClosedNode) -> None:
    topic = fresh("public")
    messages: list[Any] = [
        (topic, 1),
        (topic, "x" * 10_000_000),
        (topic, {1, 2}),
        ("a topic", 1),
        {"topic": topic, "data": 2, "event": "last"},
    ]

    async def story() -> None:
        async with connect(guarded.url) as push:
            await push.publish_many(messages)

    for call in (lambda: run(story()), lambda: Publisher(guarded.url, timeout=60).publish_many(messages)):
        with pytest.raises(BulkFailure) as failure:
            call()
        copy = pickle.loads(pickle.dumps(failure.value))
        assert codes(copy) == ["ok", "payload_too_large", "invalid_argument", "invalid_topic", "ok"]


def test_publish_many_gives_up_once_in_an_outage() -> None:
    messages = [(f"user.{n}", n) for n in range(3_000)]

    async def story(url: str) -> None:
        async with connect(url, timeout=1) as push:
            await push.publish_many(messages)

    with nobody() as url:
        for call in (lambda: run(story(url)), lambda: Publisher(url, timeout=1).publish_many(messages)):
            with pytest.raises(BulkFailure) as failure:
                call()
            assert (set(codes(failure.value)), failure.value.outcome) == ({"unreachable"}, "not_placed")
            assert sum("not sent" in str(result) for result in failure.value.results) >= 2_500


@pytest.mark.parametrize("limit", [1_000_000, 200_000])
def test_large_messages_pass_a_proxy_with_a_body_limit(guarded: ClosedNode, limit: int) -> None:
    messages = [(fresh("public"), "x" * 40_000) for _ in range(40)]

    async def story(url: str) -> None:
        async with connect(url) as push:
            await asyncio.gather(*(push.publish(*message) for message in messages))

    with proxy(guarded.url, Proxy(largest_body=limit)) as limited:
        run(story(limited.url))
        assert len(Publisher(limited.url, timeout=60).publish_many(messages)) == 40
        assert (limited.refusals == 0) == (limit == 1_000_000)


def test_a_message_that_a_new_token_allows_does_not_overtake_a_refused_one() -> None:
    tokens = iter(["t1", "t2"])

    async def story(played: Node, push: Fanfare) -> None:
        news = push.subscribe("news")
        peer = await played.accept()
        await peer.admit("news", "latest", "7-0", "7-0")
        sent = [push.publish("chat", 1)]
        first = await peer.expect("publish", data=1)
        refreshing = asyncio.create_task(push.refresh_token())
        await peer.send("refreshed", id=(await peer.expect("refresh"))["id"])
        await refreshing
        sent.append(push.publish("chat", 2))
        await peer.send("error", id=first["id"], code="forbidden", outcome="not_placed")
        for n in (1, 2):
            frame = await peer.expect("publish", data=n)
            await peer.send("ack", id=frame["id"], topic="chat", position=f"3-{n}", reached="durable")
        await asyncio.gather(*sent)
        news.close()

    play(story, token=lambda: next(tokens))


def test_common_types_are_encoded_and_an_encoder_adds_others(guarded: ClosedNode) -> None:
    class Paths(json.JSONEncoder):
        def default(self, o: Any) -> Any:
            return str(o) if isinstance(o, PurePosixPath) else super().default(o)

    topic, push = fresh("public"), Publisher(guarded.url, timeout=60, encoder=Paths)
    time = datetime(2026, 3, 1, 10, tzinfo=timezone.utc)
    push.publish(topic, [time, date(2026, 3, 1), UUID(int=0), Decimal("0.10"), PurePosixPath("/a")])
    push.publish(topic, memoryview(b"abcd")[::2])
    for mangled in ({1}, [b"x"], float("nan"), Decimal("NaN")):
        with pytest.raises((TypeError, ValueError)):
            push.publish(topic, mangled)
    encoded = ["2026-03-01T10:00:00+00:00", "2026-03-01", str(UUID(int=0)), "0.10", "/a"]
    assert stored(guarded, topic) == [encoded, b"ac"]


def test_an_error_that_httpx_does_not_wrap_fails_the_message(monkeypatch: pytest.MonkeyPatch) -> None:
    error = ImportError("the package for SOCKS is not installed")

    def broken(**_: object) -> None:
        raise error

    monkeypatch.setattr("httpx.AsyncClient", broken)

    async def story(url: str) -> None:
        async with connect(url, timeout=0.5) as push:
            with pytest.raises(Failure, match="SOCKS") as failure:
                await push.publish("news", 1)
            assert (failure.value.outcome, failure.value.__cause__) == ("not_placed", error)

    with nobody() as url:
        run(story(url))


def test_a_writer_sends_nothing_behind_a_refused_key(guarded: ClosedNode) -> None:
    topic = fresh("public")

    async def story() -> None:
        async with connect(guarded.url) as push:
            writer = push.stream(topic)
            with pytest.raises(Failure, match="idempotency_mismatch"):
                for text, key in (("a", "one"), ("b", "one"), ("c", None)):
                    await writer.write(text, key=key)
                await writer.end()

    run(story())
    assert stored(guarded, topic) == ["a"]


def test_a_proxy_may_have_forwarded_the_start_of_a_batch_that_is_too_large(guarded: ClosedNode) -> None:
    def outcomes(*messages: Any) -> list[list[str]]:
        async def story() -> None:
            async with connect(limited.url) as push:
                await push.publish_many(messages)

        results = []
        for call in (lambda: run(story()), lambda: Publisher(limited.url).publish_many(messages)):
            with pytest.raises(BulkFailure) as failure:
                call()
            results.append([getattr(result, "outcome", "acked") for result in failure.value.results])
        return results

    text = "x" * 6_000
    with proxy(guarded.url, Proxy(largest_body=10_000)) as limited:
        assert outcomes(("public.a", text), ("private.b", text)) == [["acked", "unknown"]] * 2
        # A message that is wrong in itself was not stored the first time either.
        conflict = {"topic": "public.c", "data": text, "expect": "1-1"}
        assert outcomes(conflict, ("public.d", text * 3)) == [["not_placed"] * 2] * 2


@pytest.mark.parametrize("page", [b"<h1>Too large</h1>", b'{"code":"RequestEntityTooLarge"}'])
def test_a_message_that_is_too_large_for_a_proxy_fails_alone(guarded: ClosedNode, page: bytes) -> None:
    # JSON escapes each line feed, so the request is twice as large as the payload.
    texts, topics = ["a", "\n" * 60_000, "b"], [fresh("public") for _ in range(5)]

    async def story(url: str) -> None:
        # Each client is new, because it remembers the proxy's limit.
        async with connect(url) as push:
            with pytest.raises(BulkFailure) as failure:
                await push.publish_many((topics[0], text) for text in texts)
            assert codes(failure.value) == ["ok", "http_413", "ok"]
        async with connect(url) as push:
            sent = [push.publish(topics[1], text) for text in texts]
            await sent[2]
            assert await code_of(push.flush()) == "http_413"
        async with connect(url) as push:
            await push.publish(topics[2], texts[0])
            push.publish(topics[2], texts[1])
            await push.publish(fresh("public"), "the failure is not awaited")
            await push.publish(topics[2], texts[2])

    with proxy(guarded.url, Proxy(largest_body=100_000, too_large_page=page)) as limited:
        blocking = Publisher(limited.url, timeout=30)
        with pytest.raises(BulkFailure) as failure:
            blocking.publish_many((topics[3], text) for text in texts)
        assert codes(failure.value) == ["ok", "http_413", "ok"]
        blocking.publish(topics[4], texts[0])
        with pytest.raises(Failure, match="http_413") as refusal:
            blocking.publish(topics[4], texts[1])
        assert refusal.value.outcome == "not_placed"
        blocking.publish(topics[4], texts[2])
        run(story(limited.url))
    assert [stored(guarded, topic) for topic in topics] == [["a", "b"]] * 5
