"""Transport fallback: which transport to try next. Times are milliseconds, and are passed as arguments."""

from __future__ import annotations

from collections.abc import Sequence

from .failure import Ending
from .message import Via

# When the preferred transport is retried while a fallback is in use.
_UPGRADE_DELAYS = (60_000, 600_000, 3_600_000)
# If the preferred transport worked last, it was probably given up only because of an outage.
_AFTER_OUTAGE = (6_000, *_UPGRADE_DELAYS)
_MAX_FAILURES = 3


class Ladder:
    """The transports in order of preference, and their recent failures.

    Until one has worked, the next is tried after failures at two addresses (or at the only one). After that,
    the working transport is kept until it fails three times in a row.
    """

    def __init__(self, transports: Sequence[Via], addresses: int) -> None:
        self._transports = transports
        self._first_tries = min(2, addresses)
        self._at = self._failures = self._upgrades = 0
        self._worked = self._preferred_worked_last = False
        self._delays: Sequence[int] = _UPGRADE_DELAYS
        self._since = 0
        self._refused: set[Via] = set()

    @property
    def current(self) -> Via:
        return self._transports[self._at]

    def on_works(self, via: Via, now: int) -> None:
        if via != self.current or not self._worked or self._preferred_worked_last:
            self._since, self._upgrades = now, 0
            self._delays = _AFTER_OUTAGE if self._preferred_worked_last else _UPGRADE_DELAYS
        self._at = self._transports.index(via)
        self._preferred_worked_last = self._at == 0
        self._worked, self._failures = True, 0
        self._refused.clear()

    def on_failed(self, ending: Ending) -> None:
        """Counts an attempt that ended before it worked, unless the transport was not at fault."""
        if ending.kind == "not_connected" or ending.is_from_node:
            return
        self._failures += 1
        if self._failures >= (_MAX_FAILURES if self._worked else self._first_tries):
            self._failures = 0
            self._at = (self._at + 1) % len(self._transports)

    def takes_refusal(self, via: Via, ending: Ending) -> bool:
        """Switches to an untried transport if a proxy has refused this one. Returns whether it did."""
        if ending.is_from_node:
            return False
        self._refused.add(via)
        untried = [via for via in self._transports if via not in self._refused]
        if untried:
            self._at, self._failures = self._transports.index(untried[0]), 0
        return bool(untried)

    def upgrade_at(self) -> int | None:
        """Returns when to retry the preferred transport in parallel with the current one."""
        if self._at == 0 or not self._worked or self._upgrades >= len(self._delays):
            return None
        return self._since + self._delays[self._upgrades]

    def on_upgrade(self) -> Via:
        """Records an attempt to upgrade, and returns the preferred transport."""
        self._upgrades += 1
        return self._transports[0]
