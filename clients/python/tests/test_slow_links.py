"""A client times out on silence, and not on the size of what it receives or sends."""

from __future__ import annotations

import asyncio
import json

import httpx
import pytest
from websockets.frames import Frame, Opcode

from fanfare_client._http import AsyncHttp, Ended

from .responses import LOST
from .script import message
from .test_rules import play

LARGE = message("news", "7-1", "x" * 40_000)


@pytest.fixture(autouse=True)
def stopped_time(clock, monkeypatch):
    """Only skipped time passes, so that a busy machine does not look like a silent link."""
    monkeypatch.setattr(clock, "monotonic", lambda: 1_000 + clock.skipped)


def pieces(data):
    return [data[at : at + 1_000] for at in range(0, len(data), 1_000)]


def test_a_frame_may_take_longer_than_two_heartbeats(clock):
    async def story(played, push):
        news = push.subscribe("news")
        peer = await played.accept()
        await peer.admit("news", "latest", "7-0", "7-0")
        await news.ready()
        frame = Frame(Opcode.TEXT, json.dumps({"type": "items", "items": [LARGE]}).encode())
        for piece in pieces(frame.serialize(mask=False)):
            peer.socket.transport.write(piece)
            await clock.skip(push, 1)
            assert push.status.state == "live"
        assert (await anext(news)).position == "7-1"

    play(story)


def test_a_poll_may_take_longer_than_its_wait(clock, monkeypatch):
    async def story(played, push):
        chunks, requests = asyncio.Queue(), []

        async def body():
            while chunk := await chunks.get():
                yield chunk

        def respond(request):
            requests.append(request)
            return httpx.Response(200, content=body())

        client = httpx.AsyncClient(transport=httpx.MockTransport(respond))
        monkeypatch.setattr(AsyncHttp, "_open", lambda _: client)
        news = push.subscribe("news", from_="7-0")
        page = {"topics": {"news": {"from": "7-0", "head": "7-1"}}, "items": [LARGE], "more": False}
        for piece in pieces(json.dumps(page).encode()):
            chunks.put_nowait(piece)
            await clock.skip(push, 1)
        assert len(requests) == 1
        chunks.put_nowait(b"")
        assert (await anext(news)).position == "7-1"

    play(story, transports=["poll"])


@pytest.mark.parametrize(("count", "size"), [(1, 600_000), (30, 20_000)])
def test_messages_get_through_an_uplink_of_256_kbit(clock, monkeypatch, count, size):
    async def post(_, url, lines, token, seconds, *rest):
        needed = sum(map(len, lines)) / 32_000
        clock.sleep(min(needed, seconds))
        if needed > seconds:
            raise Ended(LOST)
        for index in range(len(lines)):
            yield {"index": index, "ack": {"topic": "news", "position": "7-1", "reached": "durable"}}

    async def story(played, push):
        await asyncio.gather(*(push.publish("news", "x" * size) for _ in range(count)))

    monkeypatch.setattr(AsyncHttp, "post_lines", post)
    monkeypatch.setattr("fanfare_client._sender.chance", lambda: 0)
    play(story)
