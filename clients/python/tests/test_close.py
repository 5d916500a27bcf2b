"""The outcome of a message whose request is under way when the client closes."""

from __future__ import annotations

import asyncio
from contextlib import suppress

import httpx
import pytest

from fanfare_client import Failure, connect
from fanfare_client.failure import CLOSED

from .test_cluster import run


@pytest.mark.parametrize(
    ("attempts", "code", "outcome"),
    [
        (["connecting"], "closed", "not_placed"),
        (["sent"], "outcome_unknown", "unknown"),
        (["lost", "connecting"], "outcome_unknown", "unknown"),
        (["refused", "connecting"], "closed", "not_placed"),
    ],
)
def test_a_message_is_unknown_only_if_it_was_sent(
    monkeypatch: pytest.MonkeyPatch, attempts: list[str], code: str, outcome: str
) -> None:
    script = iter(attempts)
    stalled: asyncio.Queue[asyncio.Task[object] | None] = asyncio.Queue()
    late: list[httpx.Request] = []

    async def handle(_: object, request: httpx.Request) -> httpx.Response:
        attempt, trace = next(script), request.extensions["trace"]
        if attempt != "connecting":
            await trace("http11.send_request_headers.started", {})
        if attempt == "lost":
            raise httpx.ReadError("reset")
        if attempt == "refused":
            problem = {"code": "not_ready", "outcome": "not_placed", "advice": "retry_later"}
            return httpx.Response(503, json=problem)
        stalled.put_nowait(asyncio.current_task())
        # Even a request that misses its cancellation must send nothing afterwards.
        with suppress(asyncio.CancelledError):
            await asyncio.Event().wait()
        await trace("http11.send_request_headers.started", {})
        late.append(request)
        raise httpx.ReadError("reset")

    async def story() -> None:
        async with connect("http://node.invalid") as push:
            pending = push.publish("news", "hi")
            post = await stalled.get()
            # `close` does this once its wait for acks is over.
            push._engine.end(CLOSED)
            with pytest.raises(Failure) as failure:
                await pending
            assert (failure.value.code, failure.value.outcome) == (code, outcome)
            assert post is not None
            await asyncio.wait([post])
            assert not late

    monkeypatch.setattr(httpx.AsyncHTTPTransport, "handle_async_request", handle)
    monkeypatch.setattr("fanfare_client._sender.chance", lambda: 0)
    run(story())
