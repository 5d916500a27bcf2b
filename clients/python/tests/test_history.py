"""Paging backwards, starting at a time, deleting, and large payloads."""

from __future__ import annotations

import asyncio
from datetime import datetime, timedelta, timezone
from typing import Any

import pytest

from fanfare_client import Failure, Fanfare, Gap, Message, Publisher, connect, grant
from fanfare_client._http import AsyncHttp, BlockingHttp, Ended
from fanfare_client.failure import server_error

from .cluster import ClosedNode, relay
from .script import Node, message
from .test_cluster import fresh, numbers, run
from .test_rules import play
from .test_token_changes import code_of

RIGHTS = {"subscribe": [">"], "publish": [">"], "delete": ["chat.>"]}


def moderator(node: ClosedNode) -> str:
    return grant(node.secret, "moderator", RIGHTS)


def fill(push: Publisher, topic: str, count: int) -> list[str]:
    """Publishes the numbers from 1, and returns their positions."""
    return [str(ack.position) for ack in push.publish_many((topic, n + 1) for n in range(count))]


def publish_later(push: Publisher, topic: str, data: int) -> datetime:
    """Publishes a message whose time is after that of all earlier ones, and returns a time in between."""
    last = datetime.fromisoformat(push.history(topic).items[0].time.replace("Z", "+00:00"))
    between = last + timedelta(milliseconds=1)
    while datetime.now(timezone.utc) <= between:
        pass
    push.publish(topic, data)
    return between.astimezone(timezone(timedelta(hours=2)))


def read_all(push: Publisher, topic: str, before: str | datetime | None = None) -> list[Any]:
    page = push.history(topic, limit=2, before=before)
    return [item.data for item in page.items] + (read_all(push, topic, page.before) if page.more else [])


def deleted(position: str) -> dict[str, Any]:
    epoch, offset = position.split("-")
    before = f"{epoch}-{int(offset) - 1}"
    return {"type": "gap", "topic": "news", "reason": "deleted", "from": before, "to": position, "missed": 1}


def test_history_pages_backwards_and_skips_deleted_messages(guarded: ClosedNode) -> None:
    push, topic = Publisher(guarded.url, token=moderator(guarded), timeout=60), fresh("chat")
    positions = fill(push, topic, 5)
    time = publish_later(push, topic, 6)
    push.delete_message(topic, positions[2])
    assert read_all(push, topic) == [6, 5, 4, 2, 1]
    assert read_all(push, topic, time) == [5, 4, 2, 1]
    assert read_all(push, topic, positions[1]) == [1]

    last = push.page(topic, last=4)
    assert ([item.data for item in last.items], last.more) == ([None, 4, 5, 6], True)
    older = push.page(topic, last=4, before=last.items[0].position)
    assert ([item.data for item in older.items], older.more) == ([1, 2], False)


def test_a_time_is_sent_in_utc_and_only_until_there_is_a_position() -> None:
    async def story(played: Node, push: Fanfare) -> None:
        news = push.subscribe("news", from_=datetime.fromisoformat("2026-03-01T12:00:00.123456+02:00"))
        peer = await played.accept()
        await peer.admit("news", "time:2026-03-01T10:00:00.123Z", "7-41", "7-41")
        await news.ready()
        peer.cut()
        await (await played.accept()).admit("news", "7-41", "7-41", "7-41")

    play(story)


def test_a_time_without_a_zone_is_refused() -> None:
    naive = datetime.fromisoformat("2026-03-01T10:00:00")
    with pytest.raises(ValueError, match="before: give a time with a zone"):
        Publisher().history("news", before=naive)

    async def story(_: Node, push: Fanfare) -> None:
        with pytest.raises(ValueError, match="from_: give a time with a zone"):
            push.subscribe("news", from_=naive)

    play(story)


@pytest.mark.parametrize("via", ["ws", "poll"])
def test_a_subscription_starts_at_a_time_and_resumes_from_its_position(guarded: ClosedNode, via: Any) -> None:
    backend, topic = Publisher(guarded.url, token=moderator(guarded), timeout=60), fresh("chat")
    fill(backend, topic, 2)
    time = publish_later(backend, topic, 3)

    async def story() -> None:
        async with (
            relay(guarded.url) as way,
            connect(way.url, token=moderator(guarded), transports=[via]) as push,
            push.subscribe(topic, from_=time) as first,
            push.subscribe(topic, from_=time) as second,
        ):
            assert [await numbers(one, 3) for one in (first, second)] == [[3], [3]]
            way.cut()
            await push.publish(topic, 4)
            assert [await numbers(one, 4) for one in (first, second)] == [[4], [4]]

    run(story())


@pytest.mark.parametrize("via", ["ws", "poll"])
def test_subscribers_learn_of_deletions(guarded: ClosedNode, via: Any) -> None:
    topic = fresh("chat")
    positions = fill(Publisher(guarded.url, token=moderator(guarded), timeout=60), topic, 2)

    async def story() -> None:
        async with connect(guarded.url, token=moderator(guarded), transports=[via]) as push:
            async with push.subscribe(topic) as live:
                await push.delete_message(topic, positions[0], announce=True)
                told = await anext(live)
                assert (told.event, told.data) == ("$deleted", {"position": positions[0]})
            async with push.subscribe(topic, from_="first") as late:
                gap, kept, _ = [await anext(late) for _ in range(3)]
                assert isinstance(gap, Gap) and isinstance(kept, Message)
                assert (gap.reason, gap.to, gap.missed, kept.data) == ("deleted", positions[0], 1, 2)
                assert [item.event for item in (await push.history(topic)).items] == ["$deleted", None]
                assert [await push.delete_topic(topic), await push.delete_topic(topic)] == [True, False]
                end = await anext(late)
                assert isinstance(end, Gap) and end.reason == "epoch_changed"

    run(story())


def test_a_deletion_needs_its_right_and_a_position_that_the_topic_has(guarded: ClosedNode) -> None:
    push, topic = Publisher(guarded.url, token=moderator(guarded), timeout=60), fresh("chat")
    [position] = fill(push, topic, 1)
    user = Publisher(guarded.url, token=grant(guarded.secret, "anna", {"publish": [">"]}), timeout=60)
    with pytest.raises(Failure, match="forbidden"):
        user.delete_message(topic, position)
    with pytest.raises(Failure, match="forbidden"):
        user.delete_topic(topic)
    with pytest.raises(Failure, match="expectation_failed") as failure:
        push.delete_message(topic, f"{position}0")
    assert failure.value.head == position
    assert [push.delete_topic(topic), push.delete_topic(topic)] == [True, False]


def test_an_old_node_and_a_page_of_a_proxy_are_errors(monkeypatch: pytest.MonkeyPatch) -> None:
    def old(*_: object) -> None:
        raise Ended(server_error({"code": "no_route", "advice": "give_up"}, http=404))

    monkeypatch.setattr(BlockingHttp, "get", old)
    monkeypatch.setattr(BlockingHttp, "send", lambda *_, **__: {"hello": "sign in"})
    with pytest.raises(Failure, match="unsupported"):
        Publisher().history("news")
    with pytest.raises(Failure, match="bad_response"):
        Publisher().delete_topic("news")


def test_a_deletion_is_not_retried_after_a_logout(monkeypatch: pytest.MonkeyPatch) -> None:
    tokens, attempts = [grant("s" * 32, "anna", RIGHTS)], []

    async def story(_: Node, push: Fanfare) -> None:
        async def log_out(*request: object, **_: object) -> None:
            attempts.append(request)
            tokens.append("")
            await push.refresh_token()
            raise Ended(server_error({"code": "no_quorum", "advice": "retry_later"}, http=503))

        monkeypatch.setattr(AsyncHttp, "send", log_out)
        assert await code_of(push.delete_message("news", "7-1")) == "signed_out"

    play(story, token=lambda: tokens[-1])
    assert len(attempts) == 1


def test_a_run_of_deleted_messages_loads_the_data_once_more() -> None:
    loaded = ["7-1", "7-4"]

    async def load() -> str:
        return loaded.pop(0)

    async def story(played: Node, push: Fanfare) -> None:
        news = push.subscribe("news", from_=load)
        peer = await played.accept()
        await peer.admit("news", "7-1", "7-1", "7-5")
        await peer.send("items", items=[deleted("7-2"), deleted("7-3")])
        assert (await anext(news)).position == "7-2"
        following = asyncio.ensure_future(anext(news))
        await peer.send("items", items=[deleted("7-4"), message("news", "7-5")])
        assert (await following).position == "7-5"

    play(story)
    assert loaded == []


@pytest.mark.parametrize("via", ["ws", "poll"])
def test_a_payload_of_a_mebibyte_needs_a_rule(guarded: ClosedNode, via: Any) -> None:
    admin = grant(guarded.secret, "operator", {"admin": True})
    guarded.command("topic", "set", "large.>", "--max-payload=1MiB", "--retain-bytes=16MiB", token=admin)
    large, small = fresh("large"), fresh("chat")
    sent = [b"\x07" * (1 << 20), "x" * (1 << 20), "last"]

    async def story() -> None:
        async with (
            connect(guarded.url, token=moderator(guarded), transports=[via]) as push,
            push.subscribe(large) as files,
        ):
            await asyncio.gather(*(push.publish(large, data) for data in sent))
            assert await numbers(files, "last") == sent
            # As JSON, this text has 6 MiB.
            await push.publish(large, b"\x01" * (1 << 20), content_type="text/plain")
            assert (await anext(files)).data == "\x01" * (1 << 20)
            # The second client may not publish to any large topic, so the node skips most of its frame.
            limited = grant(guarded.secret, "anna", {"publish": ["chat.>"]})
            async with connect(guarded.url, token=limited, transports=[via]) as other:
                for sender in (push, other):
                    refused, following = sender.publish(small, sent[0]), sender.publish(small, "next")
                    assert await code_of(refused) == "payload_too_large"
                    await following

    run(story())
    blocking = Publisher(guarded.url, token=moderator(guarded), timeout=60)
    blocking.publish(large, sent[0])
    assert blocking.history(large).items[0].data == sent[0]
