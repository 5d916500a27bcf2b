"""A client waits as long as a busy node asks, keeps what works, and uses all of its timeout."""

from __future__ import annotations

import asyncio

import httpx
import pytest

from fanfare_client import Fanfare, Publisher, connect
from fanfare_client._http import _read_response
from fanfare_client.failure import not_connected, server_error
from fanfare_client.outbox import Draft, Outbox

from .clock import Clock
from .cluster import nobody
from .responses import Responses, until
from .script import Node
from .test_cluster import run
from .test_rules import play

BUSY = server_error(
    {"code": "overloaded", "outcome": "not_placed", "advice": "retry_later", "retry_after_ms": 30_000},
    http=503,
)


def test_a_refused_batch_delays_all_topics(clock: Clock, responses: Responses) -> None:
    async def story(url: str) -> None:
        async with connect(url, timeout=100) as push:
            responses.results.append(BUSY)
            first = push.publish("a", 1)
            await until(lambda: responses.lines)
            second = push.publish("b", 1)
            await clock.skip(push, 5)
            assert len(responses.lines) == 1
            await clock.skip(push, 26)
            await asyncio.gather(first, second)

    with nobody() as url:
        run(story(url))


@pytest.fixture
def endless_back_off(clock: Clock, monkeypatch: pytest.MonkeyPatch) -> None:
    """Makes every backoff outlast the timeout, and lets only skipped time pass."""
    monkeypatch.setattr(clock, "monotonic", lambda: 1_000 + clock.skipped)
    for module in ("outbox", "_sender"):
        monkeypatch.setattr(f"fanfare_client.{module}.back_off", lambda *_: 1_000_000)


@pytest.mark.usefixtures("endless_back_off")
def test_a_message_gets_a_last_attempt_after_an_outage(clock: Clock, responses: Responses) -> None:
    async def story(url: str) -> None:
        async with connect(url, timeout=5) as push:
            responses.results.append(not_connected("refused"))
            pending = push.publish("a", 1)
            await clock.skip(push, 6)
            await pending

    with nobody() as url:
        run(story(url))


@pytest.mark.usefixtures("endless_back_off")
def test_a_blocking_call_makes_a_last_attempt_after_a_refusal(responses: Responses) -> None:
    responses.results.append(BUSY)
    with nobody() as url:
        Publisher(url, timeout=40).publish("a", 1)


def test_a_connection_that_acks_slowly_is_kept_unless_it_omits_a_message() -> None:
    outbox = Outbox()
    for _ in range(5):
        outbox.push(Draft("news", "}"), 0)
    for due in outbox.due(0, 5)[:3]:
        assert not outbox.is_overdue(due.id * 9_000)
        outbox.on_answer(due.id, {}, due.id * 9_000, 0)
    assert outbox.is_overdue(30_001)


def test_a_rejoin_sends_the_time_of_its_data_only_to_a_node_that_understands_it() -> None:
    async def story(played: Node, push: Fanfare) -> None:
        push.join("chat", member="anna", data=1)
        for more, expected in ((["data_set"], None), (["data_set"], 70), ([], None)):
            peer = await played.accept()
            await peer.greet(features=["presence", "data_age", *more])
            asked = await peer.expect("join")
            assert asked.get("data_set_ms") == expected
            await peer.send("joined", id=asked["id"], topic="chat", member="anna", data_set_ms=70)
            await peer.socket.close(1012)

    play(story)


@pytest.mark.usefixtures("endless_back_off")
def test_an_update_stays_newer_than_a_delayed_poll_and_is_repeated_with_its_time(
    clock: Clock, responses: Responses
) -> None:
    def respond(time: str) -> None:
        response = httpx.Response(200, json={}, headers={"fanfare-data-set": time})
        responses.bodies.append(_read_response("", response))

    async def story(url: str) -> None:
        async with connect(url, transports=["poll"]) as push:
            me = push.join("chat", member="anna", data=1)
            await until(lambda: responses.queries)
            update = asyncio.ensure_future(me.update(2))
            await clock.skip(push, 3)
            respond("70")
            respond("80")
            await update
            push.retry()
            await until(lambda: len(responses.queries) == 3)

    with nobody() as url:
        run(story(url))
    sent = [(query["data"], query["data_age_ms"], query.get("_data_set")) for query in responses.queries]
    assert sent == [("1", "0", None), ("2", "0", None), ("2", "0", "80")]


def test_a_message_that_times_out_behind_refused_ones_does_not_blame_the_network() -> None:
    outbox = Outbox()
    first, second = (outbox.push(Draft(topic, "}"), 0) for topic in "ab")
    outbox.due(0, 1)
    outbox.on_answer(first, BUSY, 9_000, 0)
    failure = dict(outbox.expire(30_001))[second]
    assert (failure.code, failure.outcome, failure.topic) == ("overloaded", "not_placed", "b")
