"""Tokens that change while a client runs: new permissions, expiry, revocation, login and logout."""

from __future__ import annotations

import asyncio
import itertools
import logging
import sqlite3
import threading
from collections.abc import Awaitable, Callable
from functools import partial

import pytest

from fanfare_client import Failure, Fanfare, Publisher, connect, grant
from fanfare_client.message import Via

from .clock import Clock
from .cluster import ClosedNode, relay
from .script import Node
from .test_cluster import fresh, numbers, reaches, run
from .test_presence import VIAS
from .test_rules import play, take


class Backend:
    """An application's token endpoint, which grants those of the requested topics that it allows."""

    def __init__(self, node: ClosedNode, *allowed: str, seconds: int = 900) -> None:
        self.node, self.allowed, self.seconds = node, set(allowed), seconds
        self.user = fresh("anna")
        self.calls: list[list[str]] = []

    def __call__(self, topics: list[str]) -> str:
        self.calls.append(topics)
        granted = [topic for topic in topics if topic in self.allowed]
        rights = {"subscribe": granted, "publish": granted, "presence": granted}
        return self.user and grant(self.node.secret, self.user, rights, self.seconds)


async def code_of(call: Awaitable[object]) -> str:
    with pytest.raises(Failure) as failure:
        await call
    return failure.value.code


@pytest.mark.parametrize("via", VIAS)
@pytest.mark.usefixtures("short_call_interval")
def test_a_new_permission_reaches_a_running_client(guarded: ClosedNode, via: Via) -> None:
    news, chat, room, mail, archive = topics = [fresh(name) for name in "abcde"]
    backend = Backend(guarded, *topics)

    async def story() -> None:
        async with (
            connect(guarded.url, token=backend, transports=[via]) as push,
            push.subscribe(news) as first,
        ):
            assert backend.calls == [[news]]
            reader, denied, me = push.subscribe(chat), push.subscribe("denied"), push.join(room)
            sent = [push.publish(mail, n) for n in range(20)]
            await asyncio.gather(reader.ready(), me.ready(), push.page(archive), *sent)
            assert [item.data for item in (await push.page(mail)).items] == list(range(20))
            assert await code_of(denied.ready()) == await code_of(push.publish("denied", 1)) == "forbidden"
            await push.publish(news, "still here")
            assert await numbers(first, "still here") == ["still here"]

    run(story())


@pytest.mark.parametrize("via", VIAS)
def test_a_user_who_is_removed_from_a_room_keeps_the_others(guarded: ClosedNode, via: Via) -> None:
    kept, lost = fresh("kept"), fresh("lost")
    backend = Backend(guarded, kept, lost)
    admin = grant(guarded.secret, "operator", {"admin": True})

    async def story() -> None:
        async with connect(guarded.url, token=backend, transports=[via]) as push:
            one, other = push.subscribe(kept), push.subscribe(lost)
            await asyncio.gather(one.ready(), other.ready())
            backend.allowed.remove(lost)
            for n in range(2):
                await asyncio.to_thread(guarded.command, "token", "revoke", backend.user, token=admin)
                await push.publish(kept, n)
            assert await code_of(anext(other)) == "forbidden"
            assert await numbers(one, 1) == [0, 1]

    run(story())


def test_polls_renew_their_token_before_it_expires(guarded: ClosedNode, clock: Clock) -> None:
    topic = fresh("news")
    backend, reasons = Backend(guarded, topic, seconds=30), []

    async def token(why: str, topics: list[str]) -> str:
        reasons.append(why)
        # Tokens of the same second would otherwise be equal.
        backend.seconds += 1
        return backend(topics)

    async def story() -> None:
        async with (
            connect(guarded.url, token=token, transports=["poll"]) as push,
            push.subscribe(topic) as news,
        ):
            for n in (1, 2):
                while len(reasons) == n:
                    await clock.skip(push, 1)
                assert clock.skipped < 30 * n
                await push.publish(topic, n)
                assert await numbers(news, n) == [n]
            assert reasons[:3] == ["first", "expiring", "expiring"]

    run(story())


@pytest.mark.parametrize("via", VIAS)
@pytest.mark.usefixtures("short_call_interval")
def test_login_and_logout_keep_public_subscriptions(guarded: ClosedNode, via: Via) -> None:
    public, private = fresh("public"), fresh("private")
    backend = Backend(guarded, private)
    backend.user = ""

    async def story() -> None:
        async with (
            connect(guarded.url, token=backend, transports=[via]) as push,
            push.subscribe(public) as news,
        ):
            assert await code_of(push.subscribe(private).ready()) == "unauthenticated"
            for user in ("anna", "ben"):
                backend.user = user
                await push.refresh_token()
                inbox, me = push.subscribe(private), push.join(private)
                await asyncio.gather(inbox.ready(), me.ready(), push.publish(public, user))
                assert me.member == user
                backend.user = ""
                await push.refresh_token()
                assert await code_of(anext(inbox)) == "unauthenticated"
                assert await code_of(me.ended()) == "signed_out"
            await push.publish(public, "nobody")
            items = [await anext(news) for _ in range(3)]
            assert [(item.data, item.by) for item in items] == [("anna",) * 2, ("ben",) * 2, ("nobody", None)]

    run(story())


@pytest.mark.parametrize(("user", "code"), [("ben", "user_changed"), ("", "signed_out")])
def test_waiting_messages_never_leave_as_somebody_else(guarded: ClosedNode, user: str, code: str) -> None:
    topic = fresh("public")
    backend = Backend(guarded, topic)

    async def story() -> None:
        async with relay(guarded.url) as way, connect(way.url, token=backend) as push:
            writer = push.stream(topic)
            await push.publish(topic, "online")
            way.go_down()
            waiting = push.publish(topic, "offline")
            backend.user = user
            await asyncio.gather(push.refresh_token(), return_exceptions=True)
            way.is_down = False
            assert await code_of(waiting) in (code, "outcome_unknown")
            assert await code_of(writer.write("later")) == code
            assert (push.status.state == "closed") == (code == "user_changed")

    run(story())
    assert [item.data for item in Publisher(guarded.url).page(topic).items] == ["online"]


def test_a_token_that_a_node_cannot_verify_yet_is_sent_again() -> None:
    tokens = (f"t{n}" for n in itertools.count(1))

    async def story(played: Node, push: Fanfare) -> None:
        news = push.subscribe("news")
        peer = await played.accept()
        await peer.admit("news", "latest", "7-0", "7-0")
        refreshing = asyncio.create_task(push.refresh_token())
        first = await peer.expect("refresh", token="t2")
        await peer.send("error", id=first["id"], code="not_ready", advice="reroute")
        second = await peer.expect("refresh", token="t2")
        assert not refreshing.done()
        await peer.send("refreshed", id=second["id"])
        await refreshing
        await peer.items("news", "7-1")
        assert await take(news, 1) == ["7-1"]

    play(story, token=lambda: next(tokens))


def test_a_function_that_blocks_delays_no_call_beyond_its_timeout(guarded: ClosedNode) -> None:
    released, is_stuck = threading.Event(), True

    def token() -> str:
        if is_stuck:
            released.wait()
        return grant(guarded.secret, "anna", {"subscribe": ["news"]})

    async def story() -> None:
        nonlocal is_stuck
        async with connect(guarded.url, token=token, timeout=1) as push:
            news = push.subscribe("news")
            calls: list[Awaitable[object]] = [
                push.publish("news", 1),
                push.page("news"),
                push.who("news"),
                push.refresh_token(),
            ]
            blocking = Publisher(guarded.url, token=token, timeout=1)
            calls += [
                asyncio.to_thread(blocking.publish, "news", 1),
                asyncio.to_thread(blocking.page, "news"),
            ]
            assert await asyncio.gather(*map(code_of, calls)) == ["token_failed"] * 6
            is_stuck = False
            push.retry()
            await news.ready()

    try:
        run(story())
    finally:
        released.set()


def test_a_function_that_raises_shows_in_the_status(guarded: ClosedNode) -> None:
    error: Exception | None = ConnectionError("the login server is away")

    async def token() -> str:
        if error is not None:
            raise error
        return ""

    async def story() -> None:
        nonlocal error
        async with connect(guarded.url, token=token, timeout=1) as push:
            news = push.subscribe("public.news")
            with pytest.raises(Failure, match=r"token_failed.*login server") as failure:
                await push.publish("public.news", 1)
            assert (failure.value.outcome, failure.value.__cause__) == ("not_placed", error)
            assert push.status.why is not None and push.status.why.__cause__ is error
            error = None
            await news.ready()
            await reaches(push, "live")
            assert [push.status.why] == [None]

    run(story())


@pytest.mark.usefixtures("short_call_interval")
def test_functions_that_need_their_own_thread_still_work(guarded: ClosedNode) -> None:
    token, db = grant(guarded.secret, "anna", {"publish": ["news"]}), sqlite3.connect(":memory:")

    def from_database() -> str:
        return str(db.execute("SELECT ?", (token,)).fetchone()[0])

    def from_executor() -> Awaitable[str]:
        return asyncio.get_running_loop().run_in_executor(None, lambda: token)

    def for_topics(topics: list[str]) -> str:
        return grant(guarded.secret, "anna", {"publish": topics})

    async def story(function: Callable[[], str] | Callable[[], Awaitable[str]]) -> None:
        async with connect(guarded.url, token=function) as push:
            await push.publish("news", 1)
            assert await code_of(push.publish("secret", 1)) == "forbidden"

    for function in (from_database, from_executor, partial(for_topics, topics=["news"])):
        run(story(function))
    assert Publisher(guarded.url, token=from_database).publish("news", 1).position
    db.close()


@pytest.mark.usefixtures("short_call_interval")
def test_the_blocking_publisher_follows_the_same_rules(guarded: ClosedNode) -> None:
    first, second, third = topics = [fresh(name) for name in "abc"]
    backend = Backend(guarded, *topics)
    push = Publisher(guarded.url, token=backend, timeout=30)
    push.publish(first, 1)
    push.publish(second, 2)
    assert push.page(third).items == []
    with pytest.raises(Failure, match="forbidden"):
        push.publish("denied", 3)
    backend.user = "ben"
    with pytest.raises(Failure, match="user_changed"):
        push.refresh_token()
    push.publish(third, 4)
    assert [item.by for item in push.page(third).items] == ["ben"]


@pytest.mark.usefixtures("short_call_interval")
def test_wrong_tokens_fail_a_request_after_three_attempts(guarded: ClosedNode) -> None:
    count = itertools.count()
    with pytest.raises(Failure, match="unauthenticated"):
        Publisher(guarded.url, token=lambda: f"wrong{next(count)}", timeout=60).publish("news", 1)
    assert next(count) == 3


def test_no_log_line_contains_the_token(guarded: ClosedNode, caplog: pytest.LogCaptureFixture) -> None:
    async def story() -> None:
        async with connect(guarded.url, token="ffk_secret") as push:
            assert await code_of(push.subscribe("news").ready()) == "unauthenticated"

    with caplog.at_level(logging.DEBUG):
        run(story())
    assert "ffk_secret" not in caplog.text
