"""A call does not give up on a temporary error before its timeout."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest

from fanfare_client import BulkFailure, Failure, Publisher, connect
from fanfare_client._clock import now
from fanfare_client._credentials import Credentials
from fanfare_client._http import AsyncHttp, BlockingHttp, Ended
from fanfare_client._paging import Request
from fanfare_client.course import Retry
from fanfare_client.failure import Json, cut, server_error

from .clock import Clock
from .test_cluster import run
from .test_holes import codes

STARTING = server_error({"code": "not_ready", "retry_after_ms": 1_000})
LIMITED = server_error({"code": "rate_limited", "retry_after_ms": 600_000})


def test_the_delay_that_one_node_requests_does_not_keep_a_request_from_the_others() -> None:
    credentials = Credentials("key")
    request = Request(credentials, [("topic", "news")], 3, 4_000, 0)
    assert credentials.current is not None
    assert request.on_end(credentials.current, STARTING, 3_100, 0) == Retry(0, elsewhere=True)
    assert request.on_end(credentials.current, STARTING, 3_200, 0) == Retry(500, elsewhere=True)


def test_a_delay_beyond_the_timeout_fails_a_page_at_its_timeout(
    clock: Clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    attempts = []

    def get(*_: object) -> Json:
        attempts.append(now())
        raise Ended(LIMITED)

    monkeypatch.setattr(BlockingHttp, "get", get)
    monkeypatch.setattr("fanfare_client.publisher.time", clock)
    began = now()
    with pytest.raises(Failure, match="rate_limited"):
        Publisher(timeout=100).page("news")
    assert len(attempts) == 1
    assert round((now() - began) / 100_000) == 1


@pytest.mark.parametrize("is_blocking", [True, False])
def test_a_refusal_after_a_lost_response_does_not_stop_the_other_topics_of_publish_many(
    clock: Clock, monkeypatch: pytest.MonkeyPatch, is_blocking: bool
) -> None:
    losses = [Ended(cut("reset"))]

    def post(_: object, url: str, lines: list[str], *rest: object) -> Iterator[Json]:
        if losses:
            raise losses.pop()
        for index, line in enumerate(lines):
            topic = json.loads(line)["topic"]
            if topic == "private":
                yield {"index": index, "error": {"code": "forbidden", "outcome": "not_placed"}}
            else:
                yield {"index": index, "ack": {"topic": topic, "position": "7-1", "reached": "durable"}}

    async def post_async(*arguments):
        for line in post(*arguments):
            yield line

    monkeypatch.setattr(BlockingHttp, "post_lines", post)
    monkeypatch.setattr(AsyncHttp, "post_lines", post_async)
    for module in ("_sender", "_blocking_batch"):
        monkeypatch.setattr(f"fanfare_client.{module}.chance", lambda: 0)
    # The second message is cancelled, and its outcome is unknown, too. The last ones are not queued yet.
    messages = [("private", 1), ("private", 2), *((f"user.{n}", n) for n in range(600))]

    async def story() -> None:
        async with connect("http://127.0.0.1:8080", transports=["poll"]) as push:
            await push.publish_many(messages)

    with pytest.raises(BulkFailure) as failure:
        Publisher(timeout=60).publish_many(messages) if is_blocking else run(story())
    assert codes(failure.value) == ["outcome_unknown"] * 2 + ["ok"] * 600


def test_publish_many_gives_up_once_if_every_response_is_lost(
    clock: Clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    def post(*_: object) -> Iterator[Json]:
        raise Ended(cut("reset"))

    monkeypatch.setattr(BlockingHttp, "post_lines", post)
    with pytest.raises(BulkFailure) as failure:
        Publisher().publish_many((f"user.{n}", n) for n in range(600))
    assert codes(failure.value)[0] == "outcome_unknown"
    assert codes(failure.value)[500:] == ["unreachable"] * 100


def test_a_short_last_attempt_does_not_hide_that_a_node_is_busy() -> None:
    credentials = Credentials("key")
    request = Request(credentials, [("topic", "news")], 1, 2_000, 0)
    request.on_end(credentials.current, server_error({"code": "overloaded"}), 1_200, 0)
    with pytest.raises(Failure, match="overloaded"):
        request.on_end(credentials.current, cut("no response in time"), 2_200, 0)
