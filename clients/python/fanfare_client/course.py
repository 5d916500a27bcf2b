"""When and where to connect again: back-off, the next address, a new token, or giving up.

Values without a clock: times are milliseconds, and time and chance are arguments.
"""

from __future__ import annotations

from dataclasses import dataclass

from .failure import Ending

# A session that lasted so long begins the count anew.
_GOOD = 30_000
_LONGEST = 30_000
_FIRST = 500
# The longest wait of a client that has joined: a member that is not back within 15 s is reported as left.
WHILE_JOINED = 4_000
# A back-off is cut short so that a last attempt begins this long before a deadline.
LAST_ATTEMPT = 300


def back_off(tries: int, chance: int, longest: int = _LONGEST) -> int:
    """A random time up to min(`longest`, 0.5 s * 2^tries)."""
    return chance % (min(longest, _FIRST << min(tries, 16)) + 1)


def without_network(chance: int) -> int:
    """Returns the delay while this machine has no network. It does not grow, since no node is loaded."""
    return _FIRST + back_off(0, chance)


@dataclass(frozen=True)
class Again:
    """Connect again: after this time, to the next known address (`elsewhere`), with a new token (`renew`)."""

    after: int
    elsewhere: bool = False
    renew: bool = False


class Course:
    """How a client fares with one purpose; it waits once it has tried all its addresses."""

    def __init__(self, addresses: int) -> None:
        self.addresses = addresses
        self.tries = 0
        self.has_joins = False
        self._good_since: int | None = None
        self._rerouted = False
        self._unreached = 0

    def on_good(self, now: int) -> None:
        """The node has answered: from now on the session is good."""
        if self._good_since is None:
            self._good_since = now

    def hurry(self) -> None:
        """Somebody is waiting: the next wait is a short one."""
        self.tries = 0

    def on_end(self, ending: Ending, now: int, chance: int) -> Again | None:
        """An attempt or a session ended. `None`: tell the application."""
        if self._good_since is not None and now - self._good_since >= _GOOD:
            self.tries = self._unreached = 0
            self._rerouted = False
        self._good_since = None
        if ending.kind == "not_connected":
            self._unreached += 1
            # Another one may be alive: whoever waited longer after each would hardly find it.
            if self._unreached < self.addresses:
                return Again(0, elsewhere=True)
        self._unreached = 0
        if ending.is_local:
            return Again(without_network(chance), elsewhere=True)
        if ending.kind != "told":
            return self._again(0, chance, elsewhere=True)
        advice = ending.advice
        if advice == "give_up":
            return None
        if advice == "reauthenticate":
            # The rules for tokens set the pace of these attempts, and say when to give up.
            return Again(back_off(0, chance) + ending.retry_after, renew=True)
        if advice == "reroute" and not self._rerouted:
            self._rerouted = True
            return Again(0, elsewhere=True)
        return self._again(ending.retry_after, chance, elsewhere=advice == "reroute")

    def _again(self, asked: int, chance: int, *, elsewhere: bool) -> Again:
        after = back_off(self.tries, chance, WHILE_JOINED if self.has_joins else _LONGEST) + asked
        self.tries += 1
        return Again(after, elsewhere)
