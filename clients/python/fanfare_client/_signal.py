"""Waiting for a condition, in a way that is not tied to one event loop as `asyncio.Event` is."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from ._clock import now


class Signal:
    """Wakes the tasks that wait for a condition, so that they check it again."""

    def __init__(self) -> None:
        self._waiters: dict[asyncio.Future[None], None] = {}

    @property
    def has_waiters(self) -> bool:
        return bool(self._waiters)

    def notify(self) -> None:
        for waiter in self._waiters:
            _wake(waiter)

    async def until(self, condition: Callable[[], object], deadline: int | None = None) -> bool:
        """Returns whether the condition became true before the deadline."""
        loop = asyncio.get_running_loop()
        while not condition():
            if deadline is not None and now() >= deadline:
                return False
            waiter: asyncio.Future[None] = loop.create_future()
            timer = None if deadline is None else loop.call_later((deadline - now()) / 1000, _wake, waiter)
            self._waiters[waiter] = None
            try:
                await waiter
            finally:
                del self._waiters[waiter]
                if timer is not None:
                    timer.cancel()
        return True


def _wake(waiter: asyncio.Future[None]) -> None:
    if not waiter.done() and not waiter.get_loop().is_closed():
        waiter.set_result(None)
