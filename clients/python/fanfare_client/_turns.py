"""Keeps the writes of one name in the order of their calls.

An update runs alone, because it reads first and may be repeated. Other writes only need their turn to be
queued, since the client keeps the order from there on.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, nullcontext
from contextvars import ContextVar

from .message import Ack

# The updates within which the current task runs. A write from an update's function must not wait for it.
_within: ContextVar[tuple[object, ...]] = ContextVar("fanfare_updates", default=())


class Turns:
    """The pending writes of one name."""

    def __init__(self) -> None:
        self._lock = asyncio.Lock()
        self._update: object | None = None
        self._writes: set[asyncio.Event] = set()

    async def write(self, start: Callable[[], Awaitable[Ack]]) -> Ack:
        """Calls `start`, which queues a message, once the earlier updates have finished."""
        async with nullcontext() if self._update in _within.get() else self._lock:
            result, done = start(), asyncio.Event()
            self._writes.add(done)
        try:
            return await result
        finally:
            self._writes.remove(done)
            done.set()

    @asynccontextmanager
    async def update(self) -> AsyncIterator[None]:
        """Waits until all earlier writes have finished, and holds back later ones."""
        async with self._lock:
            for done in [*self._writes]:
                await done.wait()
            self._update = object()
            outer = _within.set((*_within.get(), self._update))
            try:
                yield
            finally:
                self._update = None
                _within.reset(outer)
