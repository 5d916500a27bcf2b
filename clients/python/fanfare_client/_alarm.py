"""A timer that detects when its machine has slept."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from ._clock import now

# The timers of an event loop stop during sleep, so the real clock is checked at this interval, in ms.
_CHECK_INTERVAL = 1_000
# A timer that fires this late means that the machine has slept.
_SLEEP_THRESHOLD = 5_000


class Alarm:
    """Calls `on_due` at the time that was set, or `on_wake` right after a sleep."""

    def __init__(self, on_due: Callable[[], None], on_wake: Callable[[], None]) -> None:
        self._on_due = on_due
        self._on_wake = on_wake
        self._timer: asyncio.TimerHandle | None = None
        self._check_at: int | None = None

    def set(self, due: int | None) -> None:
        self.check_sleep()
        self.cancel()
        if due is not None:
            at = now()
            self._check_at = min(due, at + _CHECK_INTERVAL)
            self._timer = asyncio.get_running_loop().call_later((self._check_at - at) / 1000, self._ring, due)

    def cancel(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = self._check_at = None

    def check_sleep(self) -> None:
        if self._check_at is not None and now() - self._check_at > _SLEEP_THRESHOLD:
            self._check_at = None
            self._on_wake()

    def _ring(self, due: int) -> None:
        if now() < due:
            self.set(due)
        else:
            self._on_due()
