"""Which transport comes next. A value: times are milliseconds, and an argument."""

from __future__ import annotations

from collections.abc import Sequence

from .failure import Ending
from .message import Via

# When the best transport is tried again beside a lesser one.
_AGAIN = (60_000, 600_000, 3_600_000)
_FAILURES = 3


class Ladder:
    """The transports, best first, and how they fare.

    Until one has worked, each failure leads to the next, once two addresses (or the only one) were tried.
    Later the one that works is kept, and dropped after three failures in a row.
    """

    def __init__(self, transports: Sequence[Via], addresses: int) -> None:
        self._transports = transports
        self._first_tries = min(2, addresses)
        self._at = self._failures = self._upgrades = 0
        self._worked = False
        self._since = 0
        self._refused: set[Via] = set()

    @property
    def current(self) -> Via:
        return self._transports[self._at]

    def on_works(self, via: Via, now: int) -> None:
        if via != self.current or not self._worked:
            self._since, self._upgrades = now, 0
        self._at = self._transports.index(via)
        self._worked, self._failures = True, 0
        self._refused.clear()

    def on_failed(self, ending: Ending) -> None:
        """An attempt ended before it worked. One that reached nobody says nothing of its transport."""
        if ending.kind == "not_connected" or ending.is_from_node:
            return
        self._failures += 1
        if self._failures >= (_FAILURES if self._worked else self._first_tries):
            self._failures = 0
            self._at = (self._at + 1) % len(self._transports)

    def takes_refusal(self, via: Via, ending: Ending) -> bool:
        """Whether a final refusal is a proxy's, of this transport only, and another one is untried."""
        if ending.is_from_node:
            return False
        self._refused.add(via)
        untried = [via for via in self._transports if via not in self._refused]
        if untried:
            self._at, self._failures = self._transports.index(untried[0]), 0
        return bool(untried)

    def upgrade_at(self) -> int | None:
        """When to try the best transport again, beside the present one."""
        if self._at == 0 or not self._worked or self._upgrades >= len(_AGAIN):
            return None
        return self._since + _AGAIN[self._upgrades]

    def on_upgrade(self) -> Via:
        """It is tried now."""
        self._upgrades += 1
        return self._transports[0]
