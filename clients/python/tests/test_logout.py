"""After a logout, the application gets what was received earlier only if a node allows it again."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable
from typing import Any

import pytest

from fanfare_client import Change, Failure, Fanfare, Member, Publisher, Subscription, connect
from fanfare_client._http import AsyncHttp, BlockingHttp
from fanfare_client.message import Via

from .cluster import ClosedNode, relay
from .script import Node
from .test_cluster import fresh, numbers, run
from .test_presence import VIAS, until
from .test_presence_rules import TOPIC, item
from .test_roster import listed, named
from .test_rules import play, take
from .test_token_changes import Backend, code_of

pytestmark = pytest.mark.usefixtures("short_call_interval")


async def unread(push: Fanfare, topic: str, count: int) -> Subscription:
    """Returns a subscription that has received the numbers below `count`, and handed over none."""
    async with push.subscribe(topic) as witness:
        subscription = push.subscribe(topic)
        await subscription.ready()
        await push.publish_many((topic, n) for n in range(count))
        await numbers(witness, count - 1)
    return subscription


async def switch(push: Fanfare, backend: Backend, *users: str) -> None:
    for user in users:
        backend.user = user
        await push.refresh_token()


@pytest.mark.parametrize("via", VIAS)
def test_a_logout_ends_private_subscriptions_whoever_logs_in_next(guarded: ClosedNode, via: Via) -> None:
    public, private = fresh("public"), [fresh("private") for _ in range(3)]
    backend = Backend(guarded, *private)

    async def story() -> None:
        async with connect(guarded.url, token=backend, transports=[via]) as push:
            inboxes = [await unread(push, topic, 3) for topic in private]
            news = await unread(push, public, 3)
            assert (await anext(news)).data == 0
            await switch(push, backend, "", "ben")
            assert [await code_of(anext(inbox)) for inbox in inboxes] == ["unauthenticated"] * 3
            await push.publish(public, 3)
            assert await numbers(news, 3) == [1, 2, 3]

    run(story())


@pytest.mark.parametrize("via", VIAS)
def test_a_paused_subscription_is_checked_too(
    guarded: ClosedNode, via: Via, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("fanfare_client._topics._HIGH_WATERMARK", 4)
    monkeypatch.setattr("fanfare_client._topics._LOW_WATERMARK", 2)
    public, private = fresh("public"), fresh("private")
    backend = Backend(guarded, private)

    async def story() -> None:
        async with connect(guarded.url, token=backend, transports=[via]) as push:
            inbox, news = await unread(push, private, 10), await unread(push, public, 10)
            await switch(push, backend, "", "ben")
            assert await code_of(anext(inbox)) == "unauthenticated"
            await push.publish(public, 10)
            assert await numbers(news, 10) == list(range(11))

    run(story())


@pytest.mark.parametrize("via", VIAS)
def test_after_a_logout_while_offline_the_next_user_decides(guarded: ClosedNode, via: Via) -> None:
    own, shared = fresh("own"), fresh("shared")
    backend = Backend(guarded, own, shared)

    async def story() -> None:
        async with relay(guarded.url) as way, connect(way.url, token=backend, transports=[via]) as push:
            inbox, chat = await unread(push, own, 2), await unread(push, shared, 2)
            way.go_down()
            await switch(push, backend, "")
            reads = [asyncio.create_task(code_of(anext(inbox))), asyncio.create_task(numbers(chat, 1))]
            backend.allowed.remove(own)
            await switch(push, backend, "ben")
            assert not any(read.done() for read in reads)
            way.is_down = False
            push.retry()
            assert await asyncio.gather(*reads) == ["forbidden", [0, 1]]

    run(story())


@pytest.mark.parametrize(("user", "code"), [("ben", "user_changed"), (None, "signed_out")])
def test_a_client_that_closes_for_its_user_drops_what_is_unread(
    guarded: ClosedNode, user: Any, code: str
) -> None:
    topic = fresh("private")
    backend = Backend(guarded, topic)

    async def story() -> None:
        async with connect(guarded.url, token=backend) as push:
            inbox = await unread(push, topic, 2)
            assert await code_of(switch(push, backend, user)) == await code_of(anext(inbox)) == code

    run(story())


def test_a_refused_subscription_hands_over_the_rest_only_until_a_logout(guarded: ClosedNode) -> None:
    topic = fresh("private")
    backend = Backend(guarded, topic)

    async def story() -> None:
        async with connect(guarded.url, token=backend) as push:
            inbox, witness = await unread(push, topic, 2), push.subscribe(topic)
            backend.allowed.clear()
            await push.refresh_token()
            assert await code_of(anext(witness)) == "forbidden"
            assert (await anext(inbox)).data == 0
            await switch(push, backend, "")
            assert await code_of(anext(inbox)) == "forbidden"

    run(story())


@pytest.mark.parametrize("via", VIAS)
def test_a_logout_drops_the_members_of_a_private_topic(guarded: ClosedNode, via: Via) -> None:
    topic = fresh("private")
    backend = Backend(guarded, topic)

    async def story() -> None:
        async with connect(guarded.url, token=backend, transports=[via]) as push:
            room, witness = push.members(topic), push.members(topic)
            await asyncio.gather(room.ready(), witness.ready())
            push.join(topic)
            await until(witness, lambda: witness.count == 1)
            await switch(push, backend, "", "ben")
            assert (room.here, room.count) == ({}, None)
            assert await code_of(anext(room)) == "unauthenticated"

    run(story())


def test_a_logout_succeeds_and_hides_everything_while_a_node_does_not_decide() -> None:
    tokens = iter(["t1", ""])

    async def token() -> str:
        return next(tokens)

    async def story(played: Node, push: Fanfare) -> None:
        room = push.members("chat")
        peer = await played.accept()
        await peer.admit(TOPIC, "earliest", "9-0", "9-1")
        await peer.send("items", items=[item("9-1", listed("anna"))])
        await room.ready()
        await peer.send("items", items=[item("9-2", {"count": 2, "joined": named("ben")})])
        news = push.subscribe("news")
        await peer.subscribed(await peer.expect("subscribe"), "7-0", "7-0")
        await peer.items("news", "7-1", "7-2")
        assert await take(news, 1) == ["7-1"]
        logout = asyncio.create_task(push.refresh_token())
        peer = await played.accept()
        await peer.greet()
        reads = asyncio.gather(anext(room), take(news, 1))
        requests = [await peer.expect("subscribe") for _ in range(2)]
        await logout
        assert (room.here, reads.done()) == ({}, False)
        for request in requests:
            await peer.subscribed(request, request["from"], request["from"])
        assert await reads == [Change(joined=[Member("ben")]), ["7-2"]]
        assert list(room.here) == ["anna", "ben"]

    play(story, token=token, timeout=1)


@pytest.mark.parametrize("call", [Fanfare.page, Fanfare.who])
def test_a_response_that_arrives_after_a_logout_is_requested_again(
    guarded: ClosedNode, call: Callable[..., Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    public, private = fresh("public"), fresh("private")
    backend, get = Backend(guarded, private), AsyncHttp.get

    async def story() -> None:
        async def get_then_log_out(*args: Any) -> Any:
            body = await get(*args)
            await switch(push, backend, "")
            return body

        monkeypatch.setattr(AsyncHttp, "get", get_then_log_out)
        async with connect(guarded.url, token=backend) as push:
            assert await code_of(call(push, private)) == "unauthenticated"
            await switch(push, backend, "ben")
            assert (await push.page(public)).items == []

    run(story())


def test_a_logout_in_another_thread_fails_a_running_page(
    guarded: ClosedNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    topic = fresh("private")
    backend, get = Backend(guarded, topic), BlockingHttp.get
    push = Publisher(guarded.url, token=backend, timeout=60)

    def get_then_log_out(*args: Any) -> Any:
        body, backend.user = get(*args), ""
        logout = threading.Thread(target=push.refresh_token)
        logout.start()
        logout.join()
        return body

    monkeypatch.setattr(BlockingHttp, "get", get_then_log_out)
    with pytest.raises(Failure, match="signed_out"):
        push.page(topic)


@pytest.mark.parametrize("via", VIAS)
@pytest.mark.parametrize("is_offline", [False, True])
def test_a_logout_checks_subscriptions_whose_from_function_is_still_running(
    guarded: ClosedNode, via: Via, is_offline: bool
) -> None:
    public, private = fresh("public"), fresh("private")
    backend = Backend(guarded, private, public)

    async def story() -> None:
        loaded = asyncio.Event()

        async def load() -> str:
            await loaded.wait()
            return str(acks[0].position)

        async with relay(guarded.url) as way, connect(way.url, token=backend, transports=[via]) as push:
            acks = await push.publish_many((public, n) for n in range(3))
            inbox, news = push.subscribe(private, from_=load), push.subscribe(public, from_=load)
            if is_offline:
                way.go_down()
            await switch(push, backend, *([""] if is_offline else ["", "ben"]))
            loaded.set()
            way.is_down = False
            push.retry()
            assert await code_of(inbox.ready()) == "unauthenticated"
            assert await numbers(news, 2) == [1, 2]
            await push.publish(public, 3)
            assert await numbers(news, 3) == [3]

    run(story())


@pytest.mark.parametrize("via", VIAS)
def test_a_logout_before_the_first_token_checks_a_running_from_function(
    guarded: ClosedNode, via: Via
) -> None:
    public, private = fresh("public"), fresh("private")
    backend = Backend(guarded, private)

    async def story() -> None:
        async def hang() -> str:
            return await asyncio.Future[str]()

        async with connect(guarded.url, token=backend, transports=[via], timeout=600) as push:
            inbox, news = push.subscribe(private, from_=hang), push.subscribe(public, from_=hang)
            await switch(push, backend, "")
            # A refresh also returns if the topic that it checks already has a stream.
            async with push.subscribe(public):
                await switch(push, backend, "", "ben")
            assert await asyncio.wait_for(code_of(inbox.ready()), 10) == "unauthenticated"
            news.close()

    run(story())
