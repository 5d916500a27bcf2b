"""A WebSocket that carries frames: what is given to `send` leaves in order, what comes is handed on."""

from __future__ import annotations

import asyncio
import json
import logging
import ssl
from collections import deque
from collections.abc import Callable
from typing import Any, Protocol

from websockets.asyncio.client import ClientConnection, connect
from websockets.exceptions import ConnectionClosed, InvalidHandshake, InvalidStatus

from ._http import AGENT, authorization, refusal, unreached
from .failure import Ending, Json, cut, told, unexpected
from .message import Via, to_json

OnFrame = Callable[[Json], None]
OnEnd = Callable[[Ending], None]
_OPEN_TIMEOUT = 5.0
# At the level DEBUG, `websockets` logs headers and frames, which contain the token.
_socket_log = logging.getLogger("fanfare_client.websockets")
_socket_log.setLevel(logging.INFO)


class Link(Protocol):
    """A connection to a node that speaks the frames of a WebSocket, whatever carries them."""

    via: Via

    def send(self, frame: Json | str) -> None:
        """Sends a frame, or its JSON."""

    def close(self) -> None:
        """Ends it; nothing is handed on any more."""

    async def closed(self) -> None:
        """Until its connections are closed."""


class WsLink:
    """See `Link`. It connects at once; frames wait until it is open."""

    via: Via = "ws"

    def __init__(
        self, url: str, token: str | None, context: ssl.SSLContext | None, on_frame: OnFrame, on_end: OnEnd
    ) -> None:
        self._origin = url
        self._url = f"ws{url.removeprefix('http')}/v1/ws"
        self._token = token
        self._context = context
        self._on_frame = on_frame
        self._on_end = on_end
        self._out: deque[str] = deque()
        self._more = asyncio.Event()
        self._quiet = False
        self._task = asyncio.create_task(self._run())

    def send(self, frame: Json | str) -> None:
        self._out.append(frame if isinstance(frame, str) else to_json(frame))
        self._more.set()

    def close(self) -> None:
        self._quiet = True
        self._task.cancel()

    async def closed(self) -> None:
        await asyncio.wait([self._task])

    async def _run(self) -> None:
        try:
            ending = await self._carry()
        except Exception as error:
            ending = cut(f"{self._url}: {unexpected(error)}", error)
        if not self._quiet:
            self._on_end(ending)

    async def _carry(self) -> Ending:
        options: dict[str, Any] = {}
        if self._context is not None and self._url.startswith("wss:"):
            options["ssl"] = self._context
        try:
            socket = await connect(
                self._url,
                subprotocols=["fanfare.v1"],  # type: ignore[list-item]
                additional_headers=authorization(self._token),
                user_agent_header=AGENT,
                compression=None,
                open_timeout=_OPEN_TIMEOUT,
                # The node pings, and the frames are watched for silence.
                ping_interval=None,
                close_timeout=1,
                max_size=2 << 20,
                logger=_socket_log,
                **options,
            )
        except InvalidStatus as error:
            response = error.response
            return refusal(self._origin, response.status_code, response.headers, bytes(response.body or b""))
        except (TimeoutError, asyncio.TimeoutError) as error:
            return cut(f"{self._url}: no answer in time", error)
        except OSError as error:
            return unreached(self._origin, error)
        except (InvalidHandshake, EOFError) as error:
            return cut(f"{self._url}: {error}", error)
        writer = asyncio.create_task(self._write(socket))
        try:
            return await self._read(socket)
        finally:
            writer.cancel()
            await socket.close()

    async def _read(self, socket: ClientConnection) -> Ending:
        try:
            while True:
                text = await socket.recv()
                frame = json.loads(text) if isinstance(text, str) else None
                if not isinstance(frame, dict):
                    return cut("the node sent what is not a frame")
                if self._quiet:
                    return cut("closed")
                self._on_frame(frame)
        except ConnectionClosed as error:
            close = error.rcvd
            if close is None or close.code in (1005, 1006):
                return cut("the connection was cut")
            return told({"code": close.reason} if close.reason else None, close=close.code)
        except ValueError:
            return cut("the node sent what is not a frame")

    async def _write(self, socket: ClientConnection) -> None:
        try:
            while True:
                while self._out:
                    await socket.send(self._out.popleft())
                self._more.clear()
                await self._more.wait()
        except ConnectionClosed:
            # Who reads is told of the same.
            return
