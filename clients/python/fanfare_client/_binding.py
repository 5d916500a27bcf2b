"""Gives a client an engine for the event loop that uses it, one loop after another.

A client that is created at module level is used from a new loop by each `asyncio.run()`, and from a new
process after a fork. Connections cannot move to either, so each loop gets an engine of its own.
"""

from __future__ import annotations

import asyncio
import logging
import os
import threading
from collections.abc import AsyncGenerator
from contextlib import suppress

from ._engine import Engine
from ._pending import Results
from ._state import Settings, State

_log = logging.getLogger("fanfare_client")
# The engines of a parent process. Collecting them would close connections that the parent still uses.
_inherited: list[object] = []


class Binding:
    """Holds a client's current engine, and replaces it when the event loop or process changes."""

    def __init__(self, settings: Settings, state: State) -> None:
        self.current = Engine(settings, state)
        self._loop: asyncio.AbstractEventLoop | None = None
        self._process = os.getpid()
        # One for each process, because a fork could copy a lock that is held.
        self._locks: dict[int, threading.Lock] = {}

    def engine(self) -> Engine:
        """Returns the engine of the running loop."""
        try:
            loop = asyncio.get_running_loop()
        except RuntimeError:
            raise RuntimeError("no running event loop: in code without asyncio, use `Publisher`") from None
        if loop is not self._loop or self.current.is_retired:
            with self._locks.setdefault(os.getpid(), threading.Lock()):
                self._move_to(loop)
        return self.current

    def _move_to(self, loop: asyncio.AbstractEventLoop) -> None:
        old = self.current
        if self._process != os.getpid():
            _inherited.append((old, old.state.results))
            # The parent sends the messages that were waiting.
            old.state.results = Results(old.settings.timeout)
        elif self._loop is not None and self._loop is not loop and self._loop.is_running():
            raise RuntimeError(
                "this client is in use by another event loop: give each loop its own client, "
                "or use `Publisher`, which threads can share"
            )
        elif self._loop is not None:
            old.retire()
        self._loop, self._process = loop, os.getpid()
        self.current = Engine(old.settings, old.state)
        self.current.take_over()
        # The engine holds it, because a subscription may outlive the application's reference to the client.
        watcher = self.current.loop_watcher = _watch_loop(self.current)
        # Running it to its `yield` registers it with the loop.
        with suppress(StopIteration):
            watcher.asend(None).send(None)


async def _watch_loop(engine: Engine) -> AsyncGenerator[None, None]:
    """Cleans up when the loop ends: `asyncio.run()` closes its generators, and offers no other hook."""
    try:
        yield
    finally:
        if not engine.is_retired and len(engine.state.results):
            _log.warning(
                "the event loop ends while %d messages have no ack: await them, or `flush()`; "
                "they are sent only if the client is used again",
                len(engine.state.results),
            )
        engine.retire()
        await engine.http.close()
