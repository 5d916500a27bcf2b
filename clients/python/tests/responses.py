"""HTTP responses that a test scripts, for both clients and without a socket."""

from __future__ import annotations

import asyncio
import json
from collections import deque
from collections.abc import Callable
from typing import Any

import pytest

from fanfare_client._http import AsyncHttp, BlockingHttp, Ended
from fanfare_client.failure import Ending, Json, cut

from .script import LATE

LOST = cut("the response was lost")


def refused(code: str, **members: Any) -> Json:
    return {"error": {"code": code, "outcome": "not_placed", "advice": "give_up", **members}}


def ended(reason: str) -> Json:
    return refused("topic_ended", head="7-9", end=reason)


async def until(condition: Callable[[], object]) -> None:
    async def check() -> None:
        while not condition():  # noqa: ASYNC110
            await asyncio.sleep(0.001)

    await asyncio.wait_for(check(), LATE)


class Responses:
    """Reads get the next of `bodies`. Messages get the next of `results`, or else `result`, or an ack."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.bodies: deque[Json | Ending] = deque()
        self.results: deque[Json | Ending] = deque()
        self.result: Json | None = None
        self.end_after_ms: int | None = 30_000
        self.queries: list[dict[str, str]] = []
        self.lines: list[Json] = []

        async def send(_: object, method: str, url: str, params: Any, *rest: Any, **body: Any) -> Json:
            self.queries.append(dict(params))
            await until(lambda: self.bodies)
            return self._next_body()

        def send_blocking(_: object, method: str, url: str, params: Any, *rest: Any, **body: Any) -> Json:
            self.queries.append(dict(params))
            return self._next_body()

        async def post_lines(_: object, url: str, lines: list[str], *rest: Any) -> Any:
            for line in self._publish(lines):
                yield line

        monkeypatch.setattr(AsyncHttp, "send", send)
        monkeypatch.setattr(AsyncHttp, "post_lines", post_lines)
        monkeypatch.setattr(BlockingHttp, "send", send_blocking)
        monkeypatch.setattr(BlockingHttp, "post_lines", lambda _, url, lines, *rest: self._publish(lines))

    def sent(self, *members: str) -> list[tuple[Any, ...]]:
        """These members of each message that was sent."""
        return [tuple(line.get(member) for member in members) for line in self.lines]

    def _next_body(self) -> Json:
        body = self.bodies.popleft()
        if isinstance(body, Ending):
            raise Ended(body)
        return body

    def _publish(self, lines: list[str]) -> Any:
        for index, line in enumerate(map(json.loads, lines)):
            self.lines.append(line)
            ack = {"topic": line["topic"], "position": f"7-{len(self.lines)}", "reached": "durable"}
            ack |= {"end_after_ms": self.end_after_ms} if self.end_after_ms else {}
            result = self.results.popleft() if self.results else self.result or {"ack": ack}
            if isinstance(result, Ending):
                raise Ended(result)
            yield {"index": index, **result}
