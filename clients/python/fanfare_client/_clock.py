"""Time and chance, as the values of this package want them."""

from __future__ import annotations

import random
import time

# Elsewhere the monotonic clock also runs while the machine sleeps; on Linux only this one does.
_BOOTTIME = getattr(time, "CLOCK_BOOTTIME", None)


def now() -> int:
    """Milliseconds of a clock that never steps and runs while the machine sleeps."""
    seconds = time.monotonic() if _BOOTTIME is None else time.clock_gettime(_BOOTTIME)
    return int(seconds * 1000)


def chance() -> int:
    return random.getrandbits(53)


def wall() -> int:
    """Milliseconds since 1970, by a clock that may be wrong."""
    return int(time.time() * 1000)
