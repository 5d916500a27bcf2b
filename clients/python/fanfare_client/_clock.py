"""The clocks and random numbers that are passed to the parts of this package that do no I/O."""

from __future__ import annotations

import random
import time

# On Linux, only this clock counts the time during sleep. Elsewhere the monotonic clock does too.
_BOOTTIME = getattr(time, "CLOCK_BOOTTIME", None)


def now() -> int:
    """Returns the milliseconds of a monotonic clock that keeps running while the machine sleeps."""
    seconds = time.monotonic() if _BOOTTIME is None else time.clock_gettime(_BOOTTIME)
    return int(seconds * 1000)


def chance() -> int:
    return random.getrandbits(53)


def wall() -> int:
    """Returns the milliseconds since 1970, from a clock that may be wrong."""
    return int(time.time() * 1000)
