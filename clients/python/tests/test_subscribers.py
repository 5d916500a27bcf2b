"""Where a subscription starts, and how polls cope with refused topics and with proxies."""

from __future__ import annotations

import asyncio
import ssl

import pytest

from fanfare_client import Failure, Fanfare, Gap, Publisher, connect, grant
from fanfare_client._topics import Reader, Topic
from fanfare_client.failure import server_error
from fanfare_client.message import Via

from .cluster import ClosedNode
from .proxy import Proxy, proxy
from .script import Node, message
from .test_cluster import fresh, numbers, run
from .test_presence import VIAS
from .test_presence_rules import TOPIC, greeted, take_join
from .test_rules import play, take
from .test_token_changes import code_of


@pytest.mark.parametrize("via", VIAS)
def test_latest_is_the_real_head_while_another_reader_is_in_the_past(guarded: ClosedNode, via: Via) -> None:
    topic = fresh("public")

    async def story() -> None:
        async with connect(guarded.url, transports=[via]) as push:
            await push.publish_many((topic, f"{n:0500}") for n in range(900))
            old, early = push.subscribe(topic, from_="earliest"), push.subscribe(topic)
            await old.ready()
            late = push.subscribe(topic)
            await push.publish(topic, "new")
            assert await numbers(early, "new") == await numbers(late, "new") == ["new"]
            assert len(await numbers(old, "new")) == 901

    run(story())


def test_a_reader_that_begins_during_an_outage_starts_at_the_head_after_it() -> None:
    async def story(played: Node, push: Fanfare) -> None:
        first = push.subscribe("news")
        peer = await played.accept()
        await peer.admit("news", "latest", "7-0", "7-0")
        await first.ready()
        peer.cut()
        peer = await played.accept()
        second = push.subscribe("news")
        await peer.admit("news", "7-0", "7-0", "7-9")
        gap = {"type": "gap", "topic": "news", "reason": "trimmed", "from": "7-0", "to": "7-8", "missed": 8}
        await peer.send("items", items=[gap, message("news", "7-9"), message("news", "7-10")])
        assert await take(first, 3) == ["7-8", "7-9", "7-10"]
        assert await take(second, 1) == ["7-10"]

    play(story)


def test_a_reader_that_is_left_alone_continues_from_its_own_position() -> None:
    topic, first, second = Topic("news", "latest"), Reader("news", "latest"), Reader("news", "7-3")
    topic.join(first)
    topic.join(second)
    topic.readers.remove(first)
    second.attach("7-3", "7-3")
    second.buffered = []
    topic.catch_up(second)
    assert topic.from_ == "7-3"


@pytest.mark.parametrize("via", VIAS)
def test_first_begins_with_a_gap_if_the_first_message_is_gone(guarded: ClosedNode, via: Via) -> None:
    topic = fresh("public")

    async def story() -> None:
        async with connect(guarded.url, transports=[via]) as push:
            await push.publish_many((topic, n) for n in range(1_010))
            for _ in range(2):
                reader = push.subscribe(topic, from_="first")
                gap = await anext(reader)
                assert isinstance(gap, Gap) and gap.missed == 10
                assert (await anext(reader)).data == 10

    run(story())


@pytest.mark.parametrize("is_old", [False, True], ids=["new node", "old node"])
def test_over_polls_a_refused_topic_or_join_fails_alone(guarded: ClosedNode, is_old: bool) -> None:
    topics = [fresh("public") for _ in range(12)]
    token = grant(guarded.secret, "anna", {"presence": ["public.*"]})

    async def story(way: Proxy) -> None:
        async with connect(way.url, token=token, transports=["poll"]) as push:
            wrong = [push.subscribe("user.Jürgen").ready(), push.join("secret", data=1).ready()]
            readers = [push.subscribe(topic) for topic in topics]
            joins = [push.join(topic, data=1) for topic in topics]
            wrong.append(push.subscribe("secret").ready())
            assert [await code_of(one) for one in wrong] == ["invalid_topic", "forbidden", "forbidden"]
            await asyncio.gather(*(one.ready() for one in readers), *(one.ready() for one in joins))
            await push.publish_many((topic, "hello") for topic in topics)
            assert [await numbers(reader, "hello") for reader in readers] == [["hello"]] * 12
            assert [path for path in way.paths if "wait=25" in path][-1].count("topic=") == 12

    with proxy(guarded.url, Proxy(imitates_old_node=is_old)) as way:
        run(story(way))


@pytest.mark.parametrize("limit", [8_192, 3_000])
def test_long_names_pass_a_proxy_under_a_path(guarded: ClosedNode, limit: int) -> None:
    topics = [f"{fresh('public')}.{'@' * 80}" for _ in range(50)]
    token = grant(guarded.secret, "anna", {"presence": ["public.>"]})

    async def story(url: str) -> None:
        async with connect(url, token=token, transports=["poll"]) as push:
            readers, joins = (
                [push.subscribe(topic) for topic in topics],
                [push.join(topic) for topic in topics],
            )
            await asyncio.gather(*(one.ready() for one in readers), *(one.ready() for one in joins))
            await asyncio.to_thread(Publisher(url, timeout=60).publish, topics[-1], "hello")
            assert await numbers(readers[-1], "hello") == ["hello"]

    with proxy(guarded.url, Proxy(base_path="/push", longest_url=limit)) as way:
        run(story(f"{way.url}/"))
        assert (way.refusals == 0) == (limit == 8_192)


def test_an_ssl_context_does_not_keep_a_plain_address_from_websockets(guarded: ClosedNode) -> None:
    async def story() -> None:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        async with connect(guarded.url, ssl=context) as push, push.subscribe("public.news"):
            assert push.status.via == "ws"

    run(story())


def test_a_member_list_that_is_not_json_is_an_error() -> None:
    async def story(played: Node, push: Fanfare) -> None:
        chat = push.members("chat")
        peer = await played.accept()
        await peer.admit(TOPIC, "earliest", "9-0", "9-1")
        await peer.send(
            "items", items=[{**message(TOPIC, "9-1"), "event": "$members", "data_base64": "e30="}]
        )
        with pytest.raises(Failure, match="bad_response"):
            await chat.ready()

    play(story)


def test_a_rejoin_says_how_old_its_data_is_if_the_node_takes_that() -> None:
    async def story(played: Node, push: Fanfare) -> None:
        me = push.join("chat", member="anna", data="available")
        peer = await greeted(played)
        assert "data_age_ms" not in await take_join(peer)
        await me.ready()
        await asyncio.sleep(0.05)
        peer.cut()
        peer = await played.accept()
        await peer.greet(features=["presence", "data_age"])
        assert (await take_join(peer, data="available"))["data_age_ms"] >= 49

    play(story)


@pytest.mark.parametrize("start", ["first", "last:5"])
def test_a_second_reader_of_a_topic_without_messages_becomes_ready(guarded: ClosedNode, start: str) -> None:
    topic = fresh("public")

    async def story() -> None:
        async with connect(guarded.url) as push:
            # Other topics raise the epoch that a WebSocket reports for a topic that does not exist.
            await push.publish_many((fresh("public"), "") for _ in range(20))
            async with push.subscribe(topic) as one:
                two = push.subscribe(topic, from_=start)
                await asyncio.wait_for(two.ready(), 20)
                await push.publish(topic, "new")
                assert await numbers(one, "new") == await numbers(two, "new") == ["new"]

    run(story())


def test_a_request_that_is_too_large_for_a_proxy_is_not_blamed_on_the_address() -> None:
    assert "too large for a proxy" in str(server_error(None, http=413).failure())


@pytest.mark.parametrize("via", VIAS)
def test_a_topic_that_fits_into_no_url_fails_alone(guarded: ClosedNode, via: Via) -> None:
    huge = "public." + "x" * 70_000

    async def story() -> None:
        async with connect(guarded.url, transports=[via], timeout=5) as push:
            other = push.subscribe(fresh("public"))
            calls = [push.page(huge), push.who(huge), push.subscribe(huge).ready(), push.join(huge).ready()]
            for call in calls:
                assert await code_of(call) in ("invalid_topic", "http_414")
            await other.ready()

    run(story())
