"""Which node gets the next batch, in both clients."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any

import pytest

from fanfare_client import Publisher, connect
from fanfare_client._http import AsyncHttp, BlockingHttp
from fanfare_client._rotation import Rotation
from fanfare_client.bulk import Outgoing
from fanfare_client.failure import Json

from .clock import Clock
from .responses import refused
from .test_cluster import run

URLS = ["http://n1", "http://n2", "http://n3"]
DRAINING = refused("draining", advice="reroute")
NO_QUORUM = refused("no_quorum", advice="retry_later")
UNKNOWN = refused("outcome_unknown", advice="retry_same_key", outcome="unknown")

Publish = Callable[[list[Outgoing]], None]


def publish_blocking(messages: list[Outgoing]) -> None:
    Publisher(URLS, timeout=30).publish_many(messages)


def publish_async(messages: list[Outgoing]) -> None:
    async def story() -> None:
        async with connect(URLS) as push:
            await asyncio.wait_for(push.publish_many(messages), 10)

    run(story())


@pytest.mark.parametrize("publish", [publish_blocking, publish_async])
@pytest.mark.parametrize(("refusal", "attempts"), [(DRAINING, 1), (NO_QUORUM, 2), (UNKNOWN, 2)])
def test_a_node_that_cannot_serve_is_left(
    publish: Publish, refusal: Json, attempts: int, clock: Clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    requests: list[tuple[str, list[Json]]] = []

    def post(_: object, url: str, lines: list[str], *rest: Any) -> Iterator[Json]:
        node = url.partition("/v1/")[0]
        requests.append((node, [json.loads(line) for line in lines]))
        clock.skipped += 2.5
        for index in range(len(lines)):
            ack = {"topic": "news", "position": f"7-{index + 1}", "reached": "durable"}
            yield {"index": index, **(refusal if node == URLS[0] and len(requests) < 5 else {"ack": ack})}

    async def post_async(*arguments: Any) -> AsyncIterator[Json]:
        for line in post(*arguments):
            yield line

    monkeypatch.setattr(BlockingHttp, "post_lines", post)
    monkeypatch.setattr(AsyncHttp, "post_lines", post_async)
    # With as many lines as nodes, a step for each line would end at the same node.
    publish([("news", n) for n in range(len(URLS))])
    assert [node for node, _ in requests[: attempts + 1]] == [URLS[0]] * attempts + [URLS[1]]
    stored = [line["key"] for node, lines in requests if node == URLS[1] for line in lines]
    assert stored == [line["key"] for line in requests[0][1]]


def test_a_node_that_stores_the_messages_of_other_shards_is_kept() -> None:
    rotation = Rotation(URLS)
    for at in range(0, 60_000, 5_000):
        rotation.on_line(rotation.turn, NO_QUORUM, at)
        rotation.on_line(rotation.turn, {"ack": {}}, at)
        assert rotation.url(rotation.turn) == URLS[0]
