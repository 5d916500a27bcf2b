"""What joins and followers do when a node says this or that, over real WebSockets."""

from __future__ import annotations

import asyncio
import gc
import math
from typing import Any

import pytest

from fanfare_client import Change, Failure, Fanfare, Member, connect
from fanfare_client._joining import Pace
from fanfare_client._who import who_of
from fanfare_client.course import ReconnectPolicy
from fanfare_client.failure import cut

from .clock import Clock
from .script import LATE, Frame, Node, Peer, message, node
from .test_roster import listed, named
from .test_rules import play

TOPIC = "$members.chat"


async def take_join(peer: Peer, **members: Any) -> Frame:
    asked = await peer.expect("join", **members)
    await peer.send("joined", id=asked["id"], topic=asked["topic"], member=asked.get("member"))
    return asked


async def greeted(played: Node) -> Peer:
    peer = await played.accept()
    await peer.greet()
    return peer


def item(position: str, data: Frame) -> Frame:
    event = "$members" if "members" in data else "$change"
    return {**message(TOPIC, position, data), "event": event, "content_type": "application/json"}


def test_a_reconnect_joins_again_with_the_newest_data() -> None:
    async def story(played: Node, push: Fanfare) -> None:
        me = push.join("chat", member="anna", data=0)
        peer = await greeted(played)
        await take_join(peer, topic="chat", member="anna", data=0)
        await me.ready()
        assert (me.member, push.status.state) == ("anna", "live")
        first = asyncio.create_task(me.update(1))
        await peer.expect("join", data=1)
        rest = asyncio.gather(me.update(2), me.update(3))
        peer.cut()
        peer = await greeted(played)
        await take_join(peer, member="anna", data=3)
        await asyncio.gather(first, rest)
        leaving = asyncio.create_task(me.leave())
        asked = await peer.expect("leave", topic="chat")
        assert not leaving.done()
        await peer.send("left", id=asked["id"], topic="chat")
        await asyncio.wait_for(asyncio.gather(leaving, me.ended()), 1)
        with pytest.raises(Failure, match="closed"):
            await me.update(4)

    play(story)


def test_joins_of_one_topic_leave_with_the_last() -> None:
    async def story(played: Node, push: Fanfare) -> None:
        one, other = push.join("chat", member="anna"), push.join("chat", member="anna")
        with pytest.raises(Failure, match="somebody else"):
            push.join("chat", member="ben")
        peer = await greeted(played)
        assert "data" not in await take_join(peer)
        await one.ready()
        await one.leave()
        await asyncio.gather(other.update(1), take_join(peer, data=1))
        leaving = asyncio.create_task(other.leave())
        asked = await peer.expect("leave")
        push.join("chat", member="ben")
        await peer.send("left", id=asked["id"], topic="chat")
        await asyncio.gather(leaving, take_join(peer, member="ben"))

    play(story)


def test_refused_data_leaves_the_member_as_it_was() -> None:
    async def story(played: Node, push: Fanfare) -> None:
        me = push.join("chat", member="anna", data="good")
        peer = await greeted(played)
        await take_join(peer)
        with pytest.raises(Failure, match="1 KiB"):
            await me.update("ü" * 512)
        update = asyncio.create_task(me.update("bad"))
        asked = await peer.expect("join", data="bad")
        await peer.send("error", id=asked["id"], code="invalid_argument", advice="give_up")
        with pytest.raises(Failure, match="invalid_argument"):
            await update
        peer.cut()
        await take_join(await greeted(played), data="good")

    play(story)


def test_a_join_is_asked_for_again_unless_that_cannot_help() -> None:
    async def story(played: Node, push: Fanfare) -> None:
        me = push.join("chat", guest=True)
        peer = await greeted(played)
        asked = await peer.expect("join", guest=True)
        await peer.send("error", id=asked["id"], code="rate_limited", advice="retry_later")
        await take_join(peer)
        await me.ready()
        await peer.send("left", topic="chat", code="overloaded", advice="retry_later")
        await take_join(peer)
        await peer.send("left", topic="chat", code="forbidden", advice="give_up")
        with pytest.raises(Failure, match="forbidden"):
            await me.ended()

    play(story)


def test_a_member_moves_on_from_a_node_that_is_full() -> None:
    async def story() -> None:
        async with node() as full, node() as other, connect([full.url, other.url]) as push:
            me = push.join("chat", member="anna")
            peer = await greeted(full)
            asked = await peer.expect("join")
            await peer.send("error", id=asked["id"], code="overloaded", advice="retry_later")
            await take_join(await greeted(other), member="anna")
            await me.ready()

    asyncio.run(asyncio.wait_for(story(), 60))


def test_a_cluster_without_presence_is_named_as_the_cause() -> None:
    async def story(played: Node, push: Fanfare) -> None:
        me, chat = push.join("chat"), push.members("chat")
        peer = await played.accept()
        await peer.greet(features=["in_order"])
        for type_, code in (("subscribe", "forbidden"), ("join", "protocol_error")):
            await peer.send("error", id=(await peer.expect(type_))["id"], code=code, advice="give_up")
        for refused in (me.ready(), chat.ready()):
            with pytest.raises(Failure, match=r"unsupported.*fanfare cluster upgrade"):
                await refused

    play(story)


def test_a_member_outlasts_a_node_that_has_yet_to_learn_of_presence() -> None:
    async def story(played: Node, push: Fanfare) -> None:
        me = push.join("chat", member="anna")
        peer = await greeted(played)
        await take_join(peer)
        await me.ready()
        peer.cut()
        peer = await played.accept()
        await peer.greet(features=[])
        asked = await peer.expect("join")
        await peer.send("error", id=asked["id"], code="protocol_error", advice="give_up")
        await take_join(peer, member="anna")

    play(story)


def test_a_silent_node_is_pinged_early_without_alarming_anybody(clock: Clock) -> None:
    async def story(played: Node, push: Fanfare) -> None:
        me = push.join("chat", member="anna")
        peer = await greeted(played)
        await take_join(peer)
        await me.ready()
        # A client without joins waits for 18 s, which is more than this plus `LATE`.
        await clock.skip(push, 6.1)
        await peer.expect("ping")
        assert push.status.state == "live"

    play(story)


def test_a_client_that_has_joined_waits_at_most_four_seconds() -> None:
    def longest_wait(has_joins: bool) -> int:
        course = ReconnectPolicy(1)
        course.has_joins = has_joins
        agains = [course.on_end(cut("cut"), 0, chance) for chance in range(0, 60_000, 100)]
        return max(again.after for again in agains if again is not None)

    assert (longest_wait(True), longest_wait(False)) == (4_000, 30_000)


def test_the_waits_of_a_member_stop_growing(monkeypatch: pytest.MonkeyPatch) -> None:
    # With this chance every wait of up to 4 s is none, and the longer ones add up to more than `LATE`.
    monkeypatch.setattr("fanfare_client._connection.chance", lambda: math.lcm(501, 1001, 2001, 4001))

    async def story(played: Node, push: Fanfare) -> None:
        me = push.join("chat", member="anna")
        for _ in range(10):
            (await greeted(played)).cut()
        await take_join(await greeted(played))
        await me.ready()

    play(lambda played, push: asyncio.wait_for(story(played, push), LATE), transports=["ws"])


def test_a_hundred_requests_go_at_once_and_then_under_two_a_second() -> None:
    pace, now, sent = Pace(), 1_000, []
    for _ in range(103):
        now = pace.next_at(now)
        pace.on_sent(now)
        sent.append(now)
    assert sent == [1_000] * 100 + [1_550, 2_100, 2_650]


def test_what_happened_before_the_head_is_no_news() -> None:
    async def story(played: Node, push: Fanfare) -> None:
        chat = push.members("chat")
        peer = await played.accept()
        await peer.admit(TOPIC, "earliest", "9-0", "9-2")
        await peer.send("items", items=[item("9-1", listed("anna"))])
        changes = [{"count": 2, "joined": named("ben")}, {"count": 3, "joined": named("cem")}]
        await peer.send("items", items=[item("9-2", changes[0]), item("9-3", changes[1])])
        assert await anext(chat) == Change(joined=[Member("cem")])
        assert list(chat.here) == ["anna", "ben", "cem"]
        peer.cut()
        # What a reconnect brings is news, as far as it differs.
        peer = await played.accept()
        await peer.admit(TOPIC, "9-3", "9-3", "11-1")
        gap = {"type": "gap", "topic": TOPIC, "reason": "epoch_changed", "from": "9-3", "to": "11-0"}
        await peer.send("items", items=[gap, item("11-1", listed("anna", "cem"))])
        assert await anext(chat) == Change(left=[Member("ben")])
        await peer.send("unsubscribed", topic=TOPIC, code="forbidden", advice="give_up")
        with pytest.raises(Failure, match="forbidden"):
            await anext(chat)

    play(story)


def test_the_largest_messages_fit() -> None:
    async def story(played: Node, push: Fanfare) -> None:
        chat = push.members("chat")
        peer = await played.accept()
        await peer.admit(TOPIC, "earliest", "9-0", "9-0")
        await peer.send("items", items=[item("9-1", listed())])
        await chat.ready()
        joined = [{"id": str(n), "data": "x" * 600} for n in range(1000)]
        await peer.send("items", items=[item("9-2", {"count": 1000, "joined": joined})])
        assert len((await anext(chat)).joined) == 1000

    play(story)


def test_a_follower_that_is_dropped_unsubscribes() -> None:
    async def story(played: Node, push: Fanfare) -> None:
        chat = push.members("chat")
        peer = await played.accept()
        await peer.admit(TOPIC, "earliest", "9-0", "9-1")
        await peer.send("items", items=[item("9-1", listed("anna"))])
        await chat.ready()
        del chat
        gc.collect()
        await peer.expect("unsubscribe", topic=TOPIC)

    play(story)


def test_a_question_that_makes_no_sense_is_not_asked() -> None:
    with pytest.raises(TypeError, match="list of ids"):
        next(who_of("chat", 100, None, "anna"))
    with pytest.raises(ValueError, match="after"):
        next(who_of("chat", 100, "anna", ["ben"]))
    with pytest.raises(ValueError, match="limit"):
        next(who_of("chat", 1001, None, None))
