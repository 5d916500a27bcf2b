"""Presence at real nodes: on both transports, and through the death of a node."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import AsyncExitStack

import pytest

from fanfare_client import Change, Failure, Member, Members, Publisher, connect
from fanfare_client.message import Via

from .cluster import Cluster, relay
from .test_cluster import LATE, fresh, run

VIAS: list[Via] = ["ws", "poll"]


async def until(members: Members, condition: Callable[[], bool]) -> list[Change]:
    """The changes until the list is settled and the condition holds."""
    changes = []
    while members.settling or not condition():
        changes.append(await asyncio.wait_for(anext(members), LATE))
    return changes


@pytest.mark.parametrize("via", VIAS)
def test_a_member_is_seen_from_another_node(nodes: Cluster, via: Via) -> None:
    async def story() -> None:
        topic = fresh("chat")
        async with (
            connect(nodes.urls[0], transports=[via]) as anna,
            connect(nodes.urls[1], transports=[via]) as ben,
            ben.members(topic) as chat,
        ):
            await until(chat, lambda: chat.count == 0)
            async with anna.join(topic, member="anna & ü", data={"n": 1}) as me:
                assert (me.member, anna.status.via) == ("anna & ü", via)
                assert await anext(chat) == Change(joined=[Member("anna & ü", {"n": 1})])
                await me.update({"n": 2})
                assert await anext(chat) == Change(updated=[Member("anna & ü", {"n": 2})])
                # A second follower of one client begins with a list of its own.
                async with ben.members(topic) as again:
                    assert again.here == chat.here
                    ben.join(topic, member="ben")
                    assert await anext(again) == await anext(chat) == Change(joined=[Member("ben")])

    run(story())


def test_who_leaves_and_closes_is_gone_at_once(nodes: Cluster) -> None:
    async def story() -> None:
        topic = fresh("chat")
        async with connect(nodes.urls[1]) as ben, ben.members(topic) as chat:
            await until(chat, lambda: chat.count == 0)
            async with connect(nodes.url) as anna, anna.join(topic, member="anna"), ben.join(topic) as guest:
                await until(chat, lambda: chat.count == 2)
                assert (guest.member, chat.guests, list(chat.here)) == (None, 1, ["anna"])
            changes = await asyncio.wait_for(until(chat, lambda: chat.count == 0), 10)
            assert [member.id for change in changes for member in change.left] == ["anna"]

    run(story())


def test_behind_a_proxy_without_websockets_members_join_and_guests_are_told(nodes: Cluster) -> None:
    async def story() -> None:
        topic = fresh("chat")
        async with relay(nodes.url) as proxy, connect(proxy.url) as push:
            proxy.refuses_ws = True
            bad, good = push.join("a topic", member="anna"), push.join(topic, member="anna")
            await good.ready()
            assert push.status.via == "poll"
            with pytest.raises(Failure, match="invalid_topic"):
                await bad.ready()
            with pytest.raises(Failure, match="invalid_argument"):
                await push.join(fresh("chat"), guest=True).ready()
            # The WebSocket takes the join over.
            proxy.refuses_ws = False
            upgraded = asyncio.Event()
            push.watch(lambda status: upgraded.set() if status.via == "ws" else None)
            push.retry()
            await upgraded.wait()
            await good.update("by WebSocket")
            async with push.members(topic) as chat:
                await until(chat, lambda: chat.here == {"anna": Member("anna", "by WebSocket")})

    run(story())


def test_many_updates_keep_to_the_rate_that_a_node_takes(nodes: Cluster) -> None:
    async def story() -> None:
        topic = fresh("chat")
        clock = asyncio.get_running_loop().time
        began = clock()
        async with connect(nodes.url) as push, push.join(topic, member="anna") as me:
            for n in range(103):
                await me.update(n)
            assert clock() - began > 2
            async with push.members(topic) as chat:
                await until(chat, lambda: chat.here == {"anna": Member("anna", 102)})

    run(story())


def test_a_backend_asks_in_pages_and_for_some(nodes: Cluster) -> None:
    async def story() -> None:
        topic, ids = fresh("chat"), ["anna", "ben", "cem"]
        async with AsyncExitStack() as stack:
            for id_ in ids:
                push = await stack.enter_async_context(connect(nodes.url))
                push.join(topic, member=id_)
            chat = await stack.enter_async_context(push.members(topic))
            await until(chat, lambda: chat.count == 3)
            first = await push.who(topic, limit=2)
            second = await push.who(topic, limit=2, after=first.members[-1].id)
            assert sorted(member.id for member in first.members + second.members) == ids
            assert (first.more, second.more, first.count, first.guests) == (True, False, 3, 0)
            friends = ["cem", *(f"{'ü' * 62}{n}" for n in range(200)), "anna", "cem"]
            some = await asyncio.to_thread(Publisher(nodes.urls[2], timeout=60).who, topic, among=friends)
            assert (some.members, some.more) == ([Member("cem"), Member("anna")], False)
            nobody = await push.who(topic, among=[])
            assert (nobody.members, nobody.count) == ([], 3)

    run(story())


def test_a_member_whose_node_is_killed_is_never_reported_as_left(nodes: Cluster) -> None:
    """This is the last test of the module, because it does not restart the node."""

    async def story() -> None:
        # So many that the node which dies leads some of them, and others not.
        topics = [f"room.{n}" for n in range(24)]
        async with AsyncExitStack() as stack:
            followers = []
            for via in VIAS:
                push = await stack.enter_async_context(connect(nodes.urls, transports=[via]))
                for topic in topics:
                    push.join(topic, member=via)
                    followers.append(push.members(topic))
            # Nobody but the first node is known to this one: its going shows that the grace is over.
            stranded = await stack.enter_async_context(connect(nodes.url))
            for topic in topics:
                stranded.join(topic, member="stranded")

            async def story_of(room: Members, count: int) -> list[Change]:
                await room.ready()
                return await until(room, lambda: room.count == count)

            await asyncio.gather(*(story_of(room, 3) for room in followers))
            # A list that was complete before anything read it still has the joins to report.
            for room in followers:
                room._roster.take_news()
            watching = asyncio.gather(*(story_of(room, 2) for room in followers))
            await asyncio.to_thread(nodes.act, 0, "kill")
            for room, changes in zip(followers, await watching, strict=True):
                assert [change for change in changes if change != Change()] == [
                    Change(left=[Member("stranded")])
                ], room.topic
                assert sorted(room.here) == ["poll", "ws"]

    run(story())
