"""What the client does when a node says this or that, over real WebSockets."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from fanfare_client import Failure, Fanfare, Gap, Message, Subscription, connect

from .clock import Clock
from .script import LATE, Node, Peer, message, node

Story = Callable[[Node, Fanfare], Awaitable[None]]


def play(story: Story, **options: object) -> None:
    """Runs a story with a node of its own, and a client of that."""

    async def run() -> None:
        async with node() as played, connect(played.url, **options) as push:  # type: ignore[arg-type]
            await story(played, push)

    asyncio.run(asyncio.wait_for(run(), 60))


async def take(subscription: Subscription, count: int) -> list[str]:
    """Where the next items stand."""

    async def next_one() -> str:
        return (await anext(subscription)).position

    return [await asyncio.wait_for(next_one(), LATE) for _ in range(count)]


def test_a_reconnect_continues_after_the_last_item_received() -> None:
    async def story(played: Node, push: Fanfare) -> None:
        news = push.subscribe("news", from_="last:2")
        peer = await played.accept()
        await peer.admit("news", "last:2", "7-40", "7-42")
        await peer.items("news", "7-41", "7-42")
        assert await take(news, 2) == ["7-41", "7-42"]
        assert news.head == "7-42"
        peer.cut()
        peer = await played.accept()
        await peer.admit("news", "7-42", "7-42", "7-43")
        # What came before is dropped.
        await peer.items("news", "7-42", "7-43")
        assert await take(news, 1) == ["7-43"]

    play(story)


def test_messages_know_whether_they_existed_before() -> None:
    async def story(played: Node, push: Fanfare) -> None:
        news = push.subscribe("news", from_="earliest")
        peer = await played.accept()
        await peer.admit("news", "earliest", "7-0", "7-1")
        await peer.items("news", "7-1", "7-2")
        items = [await anext(news), await anext(news)]
        assert [isinstance(one, Message) and one.backlog for one in items] == [True, False]

    play(story)


def test_a_gap_is_an_item_and_the_stream_continues_after_it() -> None:
    async def story(played: Node, push: Fanfare) -> None:
        news = push.subscribe("news", from_="7-42")
        peer = await played.accept()
        await peer.admit("news", "7-42", "7-42", "7-9")
        gap = {
            "type": "gap",
            "topic": "news",
            "reason": "position_ahead",
            "from": "7-42",
            "to": "7-9",
            "missed": None,
        }
        await peer.send("items", items=[gap, message("news", "7-10")])
        first = await anext(news)
        assert isinstance(first, Gap) and first.data is None
        assert (first.reason, first.position) == ("position_ahead", "7-9")
        assert await take(news, 1) == ["7-10"]

    play(story)


def test_unknown_frames_members_and_items_are_ignored() -> None:
    async def story(played: Node, push: Fanfare) -> None:
        news = push.subscribe("news")
        peer = await played.accept()
        await peer.admit("news", "latest", "7-0", "7-0")
        await peer.send("eclipse", colour="red")
        await peer.send(
            "items", items=[{"type": "comet", "topic": "news"}, {**message("news", "7-1"), "mood": "good"}]
        )
        assert await take(news, 1) == ["7-1"]

    play(story)


def test_a_draft_follows_the_subscriptions_that_were_asked_for_before_it() -> None:
    async def story(played: Node, push: Fanfare) -> None:
        push.subscribe("news")
        kept = push.subscribe("chat")
        sent = push.publish("chat", {"n": 1}, event="line")
        peer = await played.accept()
        await peer.greet()
        asked = [await peer.expect("subscribe", topic="chat")]
        await peer.subscribed(asked[0], "7-0", "7-0")
        draft = await peer.expect("publish", topic="chat", data={"n": 1}, event="line", key=sent.key)
        await peer.send(
            "ack", id=draft["id"], topic="chat", position="7-1", reached="durable", duplicate=False
        )
        assert (await sent).position == "7-1"
        kept.close()

    play(story)


def test_what_was_in_flight_is_sent_again_with_its_key_and_age_and_in_order() -> None:
    async def story(played: Node, push: Fanfare) -> None:
        kept = push.subscribe("chat")
        peer = await played.accept()
        await peer.admit("chat", "latest", "7-0", "7-0")
        sent = [push.publish("chat", n) for n in range(3)]
        orders = [(await peer.expect("publish", data=n)).get("in_order") for n in range(3)]
        assert orders == [None, True, True]
        await asyncio.sleep(0.05)
        peer.cut()
        peer = await played.accept()
        await peer.admit("chat", "7-0", "7-0", "7-1")
        for n, one in enumerate(sent):
            draft = await peer.expect("publish", data=n, key=one.key)
            assert draft["key_age_ms"] >= 50
            await peer.send(
                "ack",
                id=draft["id"],
                topic="chat",
                position=f"7-{n + 1}",
                reached="durable",
                duplicate=n == 0,
            )
        assert [(await one).duplicate for one in sent] == [True, False, False]
        kept.close()

    play(story)


def test_a_refused_topic_ends_alone() -> None:
    async def story(played: Node, push: Fanfare) -> None:
        chat, secret = push.subscribe("chat"), push.subscribe("secret")
        peer = await played.accept()
        await peer.greet()
        await peer.subscribed(await peer.expect("subscribe", topic="chat"), "7-0", "7-0")
        asked = await peer.expect("subscribe", topic="secret")
        await peer.send(
            "error", id=asked["id"], code="forbidden", outcome="none", advice="give_up", detail="no"
        )
        with pytest.raises(Failure) as refused:
            await anext(secret)
        assert (refused.value.code, refused.value.topic) == ("forbidden", "secret")
        await peer.items("chat", "7-1")
        assert await take(chat, 1) == ["7-1"]

    play(story)


def test_a_reader_that_falls_behind_is_not_fed_until_it_has_room() -> None:
    async def story(played: Node, push: Fanfare) -> None:
        news = push.subscribe("news")
        peer = await played.accept()
        await peer.admit("news", "latest", "7-0", "7-0")
        await peer.items("news", *[f"7-{n}" for n in range(1, 1101)])
        left = await peer.expect("unsubscribe", topic="news")
        # This one was on its way.
        await peer.items("news", "7-1101")
        await peer.send("unsubscribed", id=left["id"], topic="news")
        # Taking queued items does not yield to the event loop, so the client must read these frames first.
        pong = await peer.socket.ping()
        await pong
        assert await take(news, 601) == [f"7-{n}" for n in range(1, 602)]
        await peer.subscribed(await peer.expect("subscribe", **{"from": "7-1101"}), "7-1101", "7-1102")
        await peer.items("news", "7-1102")
        assert await take(news, 501) == [f"7-{n}" for n in range(602, 1103)]

    play(story)


def test_a_reader_that_has_room_before_the_node_has_unsubscribed_gets_each_message_once() -> None:
    async def story(played: Node, push: Fanfare) -> None:
        news = push.subscribe("news")
        peer = await played.accept()
        await peer.admit("news", "latest", "7-0", "7-0")
        await peer.items("news", *[f"7-{n}" for n in range(1, 1101)])
        left = await peer.expect("unsubscribe", topic="news")
        assert await take(news, 601) == [f"7-{n}" for n in range(1, 602)]
        asked = await peer.expect("subscribe", **{"from": "7-1100"})
        # These two belong to the first subscription.
        await peer.items("news", "7-1101")
        await peer.send("unsubscribed", id=left["id"], topic="news")
        await peer.subscribed(asked, "7-1100", "7-1102")
        await peer.items("news", "7-1101", "7-1102")
        assert await take(news, 501) == [f"7-{n}" for n in range(602, 1103)]

    play(story)


def test_leaving_a_loop_ends_its_subscription() -> None:
    async def story(played: Node, push: Fanfare) -> None:
        async def first() -> str:
            async for item in push.subscribe("news"):
                return item.position
            raise AssertionError

        reading = asyncio.create_task(first())
        peer = await played.accept()
        await peer.admit("news", "latest", "7-0", "7-0")
        await peer.items("news", "7-1")
        assert await reading == "7-1"
        await peer.expect("unsubscribe", topic="news")

    play(story)


def test_a_node_that_leaves_is_followed_at_once() -> None:
    async def story(played: Node, push: Fanfare) -> None:
        news = push.subscribe("news")
        peer = await played.accept()
        await peer.admit("news", "latest", "7-5", "7-5")
        await peer.send(
            "disconnect", code="draining", advice="reroute", retry_after_ms=9000, detail="leaving"
        )
        began = asyncio.get_running_loop().time()
        peer = await played.accept()
        assert asyncio.get_running_loop().time() - began < 5
        await peer.admit("news", "7-5", "7-5", "7-5")
        await peer.items("news", "7-6")
        assert await take(news, 1) == ["7-6"]

    play(story)


def test_an_expired_token_is_renewed_and_signing_out_ends_the_client() -> None:
    tokens = ["t1", "t2", None]

    async def story(played: Node, push: Fanfare) -> None:
        news = push.subscribe("news")
        peer = await played.accept()
        assert (await peer.greet())["token"] == "t1"
        await peer.socket.close(4501, "token_expired")
        peer = await played.accept()
        assert (await peer.greet(expires_in_ms=100))["token"] == "t2"
        await peer.subscribed(await peer.expect("subscribe"), "7-0", "7-0")
        with pytest.raises(Failure) as ended:
            await anext(news)
        assert ended.value.code == "signed_out"
        assert push.status.state == "closed"
        with pytest.raises(Failure):
            await push.publish("news", "late")

    play(story, token=lambda: tokens.pop(0))


def test_a_token_is_renewed_before_it_expires_and_the_session_continues() -> None:
    tokens = iter(["t1", "t2"])

    async def token() -> str:
        return next(tokens)

    async def story(played: Node, push: Fanfare) -> None:
        news = push.subscribe("news")
        peer = await played.accept()
        await peer.greet(expires_in_ms=200)
        await peer.subscribed(await peer.expect("subscribe"), "7-0", "7-0")
        fresh = await peer.expect("refresh", token="t2")
        await peer.send("refreshed", id=fresh["id"], expires_in_ms=900000)
        await peer.items("news", "7-1")
        assert await take(news, 1) == ["7-1"]

    play(story, token=token)


def test_a_function_loads_the_data_first_and_after_each_gap() -> None:
    loads = iter(["7-5", "7-100"])

    async def load() -> str:
        return next(loads)

    async def story(played: Node, push: Fanfare) -> None:
        news = push.subscribe("news", from_=load)
        peer = await played.accept()
        await peer.admit("news", "7-5", "7-5", "7-90")
        gap = {"type": "gap", "topic": "news", "reason": "trimmed", "from": "7-5", "to": "7-90", "missed": 85}
        await peer.send("items", items=[gap, *(message("news", f"7-{n}") for n in range(91, 103))])
        assert isinstance(await anext(news), Gap)
        assert await take(news, 2) == ["7-101", "7-102"]

    play(story)


def test_silence_ends_a_connection_that_is_open_and_dead(clock: Clock) -> None:
    async def story(played: Node, push: Fanfare) -> None:
        news = push.subscribe("news")
        peer = await played.accept()
        hello = await peer.expect("hello")
        await peer.send("welcome", id=hello["id"], heartbeat_ms=200)
        await peer.subscribed(await peer.expect("subscribe"), "7-0", "7-0")
        await news.ready()
        states: list[str] = []
        push.watch(lambda status: None if status.state in states[-1:] else states.append(status.state))
        await clock.skip(push, 3.3)
        await peer.expect("ping")
        await clock.skip(push, 2.2)
        again: Peer = await played.accept()
        await again.admit("news", "7-0", "7-0", "7-1")
        await again.items("news", "7-1")
        assert await take(news, 1) == ["7-1"]
        assert states == ["live", "checking", "connecting", "live"]

    play(story)
