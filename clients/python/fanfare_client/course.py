"""The reconnect policy: backoff, the next address, a new token, or giving up.

Nothing here reads a clock. Times are milliseconds, and the time and a random integer (`chance`) are
arguments.
"""

from __future__ import annotations

from dataclasses import dataclass

from .failure import Ending

# A session that lasted this long resets the backoff.
_STABLE_AFTER = 30_000
_MAX_BACKOFF = 30_000
_INITIAL_BACKOFF = 500
# The maximum backoff of a client that has joined, because a member has only 15 s to return.
WHILE_JOINED = 4_000
# A backoff is shortened so that a last attempt starts this long before a deadline.
LAST_ATTEMPT = 300


def back_off(tries: int, chance: int, longest: int = _MAX_BACKOFF) -> int:
    """Returns a random delay of up to min(`longest`, 0.5 s * 2^tries)."""
    return chance % (min(longest, _INITIAL_BACKOFF << min(tries, 16)) + 1)


def longest_back_off(timeout: int) -> int:
    """Returns the limit with which several attempts fit into a timeout, however long an outage has lasted."""
    return min(_MAX_BACKOFF, max(_INITIAL_BACKOFF, timeout // 4))


def before_deadline(at: int, deadline: int, failed_at: int, asked: int = 0) -> int:
    """Moves a retry forward for a last attempt, but not into the delay that a node has asked for."""
    last = deadline - LAST_ATTEMPT
    return max(failed_at + asked, min(at, last)) if last > failed_at else at


def without_network(chance: int) -> int:
    """Returns the delay while this machine has no network. It does not grow, since no node sees any load."""
    return _INITIAL_BACKOFF + back_off(0, chance)


@dataclass(frozen=True)
class Retry:
    """A decision to reconnect after a delay, to the next address (`elsewhere`) or with a new token."""

    after: int
    elsewhere: bool = False
    renew: bool = False


class ReconnectPolicy:
    """The retry state of one connection or request. It backs off only after trying all addresses."""

    def __init__(self, addresses: int) -> None:
        self.addresses = addresses
        self.tries = 0
        self.has_joins = False
        self._good_since: int | None = None
        self._rerouted = False
        self._unreached = 0

    def on_good(self, now: int) -> None:
        """Records that a node has responded, which starts a healthy session."""
        if self._good_since is None:
            self._good_since = now

    def hurry(self) -> None:
        """Resets the backoff, so that the next delay is short."""
        self.tries = 0

    def on_end(self, ending: Ending, now: int, chance: int) -> Retry | None:
        """Returns what to do after an attempt or session has ended, or `None` if the error is permanent."""
        if self._good_since is not None and now - self._good_since >= _STABLE_AFTER:
            self.tries = self._unreached = 0
            self._rerouted = False
        self._good_since = None
        if ending.kind == "not_connected":
            self._unreached += 1
            # Another address may be reachable, so all are tried before the backoff.
            if self._unreached < self.addresses:
                return Retry(0, elsewhere=True)
        self._unreached = 0
        if ending.is_local:
            return Retry(without_network(chance), elsewhere=True)
        if ending.kind != "told":
            return self._retry(0, chance, elsewhere=True)
        advice = ending.advice
        if advice == "give_up":
            return None
        if advice == "reauthenticate":
            # `Credentials` limits the rate of these attempts, and decides when to give up.
            return Retry(back_off(0, chance) + ending.retry_after, renew=True)
        if advice == "reroute" and not self._rerouted:
            self._rerouted = True
            return Retry(0, elsewhere=True)
        return self._retry(ending.retry_after, chance, elsewhere=advice == "reroute")

    def _retry(self, asked: int, chance: int, *, elsewhere: bool) -> Retry:
        after = back_off(self.tries, chance, WHILE_JOINED if self.has_joins else _MAX_BACKOFF) + asked
        self.tries += 1
        return Retry(after, elsewhere)


# Deprecated: use `ReconnectPolicy` and `Retry`.
Course = ReconnectPolicy
Again = Retry
