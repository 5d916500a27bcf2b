"""The library's clock, with a way to skip time instead of waiting for it."""

from __future__ import annotations

import asyncio
import time

from fanfare_client import Fanfare


class Clock:
    """Replaces the module `time`. It runs like the real clock, plus the time that was skipped."""

    def __init__(self) -> None:
        self.skipped = 0.0

    def monotonic(self) -> float:
        return time.monotonic() + self.skipped

    def clock_gettime(self, _: int) -> float:
        return self.monotonic()

    def time(self) -> float:
        """Returns the real date, because nodes compare it with their own."""
        return time.time()

    def sleep(self, seconds: float) -> None:
        self.skipped += seconds

    async def skip(self, push: Fanfare, seconds: float) -> None:
        """Skips time in small steps, because the client takes a large one for a sleep of its machine."""
        for _ in range(round(seconds * 10)):
            self.skipped += 0.1
            push._engine.schedule_step()
            # These iterations of the loop run the step, an async token function, and its callback.
            for _ in range(4):
                await asyncio.sleep(0)
