"""The rules for tokens: when to call the token function, which token to use, and which refusal is final.

Nothing here does I/O. Times are milliseconds, and time and randomness are arguments.
"""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Literal

from ._progress import is_pattern
from .course import back_off
from .failure import SIGNED_OUT, USER_CHANGED, Ending, Failure, Json, Verdict, token_failed
from .member import MEMBERS

Purpose = Literal["subscribe", "join", "publish", "read"]
# What a token is needed for, and in which topic.
Need = tuple[Purpose, str]
Reason = Literal["first", "expiring", "refused"]
# How a result of the token function affects the client's identity.
Effect = Literal["none", "logout", "signed_out", "user_changed"]

_CALL_TIMEOUT = 15_000
_CALL_INTERVAL = 1_000
_MAX_BACKOFF = 5_000
# The refusal of a token older than this does not indicate a faulty token function.
_NEW_TOKEN_AGE = 10_000
_MAX_STRIKES = 3
# The number of patterns that fit into one list of a token.
_MAX_TOPICS = 100
_MAX_REQUESTS = 2_000
_VISIBLE = re.compile(r"[!-~]*")
_TOPIC = re.compile(r"(?=[!-~]{1,255}\Z)([^*>.]+\.)*[^*>.]+")


def clean(value: object) -> str:
    """Returns a credential without surrounding white space. The error never contains the value."""
    if isinstance(value, (bool, int, float, dict, list, tuple)):
        raise ValueError(f"a token is a string, not {type(value).__name__}")
    # Some libraries for JWTs return bytes, or an object whose `str` is the token.
    text = value.decode(errors="replace") if isinstance(value, bytes) else str(value)
    text = text.lstrip("\ufeff").strip()
    if not _VISIBLE.fullmatch(text):
        raise ValueError("a token or API key contains only printable ASCII characters, and no spaces")
    return text


def _claims(token: str | None) -> Json:
    """Returns the unverified claims of a JWT. Other credentials have none."""
    try:
        claims = json.loads(base64.urlsafe_b64decode((token or "").split(".")[1] + "=="))
    except (LookupError, ValueError, RecursionError):
        return {}
    return claims if isinstance(claims, dict) else {}


def _milliseconds(claim: object) -> int | None:
    return int(claim * 1000) if isinstance(claim, (int, float)) and 0 < claim < 1e12 else None


def _named(topic: str) -> str | None:
    """Returns the name that the token function gets. An invalid name could make a whole token invalid."""
    name = str(topic).removeprefix(MEMBERS)
    return name if _TOPIC.fullmatch(name) else None


@dataclass(frozen=True)
class Call:
    """One call of the token function."""

    number: int
    why: Reason
    topics: tuple[str, ...]
    patterns: tuple[str, ...] = ()


@dataclass(eq=False)
class Credential:
    """A token or API key, and what is known about it. Without `text` the client is anonymous."""

    text: str | None = field(repr=False)
    # The latest call that returned it. A fixed token has none.
    call: Call | None = None
    # Until when a refusal counts as a strike.
    fresh_until: int = 0
    renew_at: int | None = None
    expires_at: int | None = None
    is_accepted: bool = False
    refusal: Ending | None = None
    refused_at: int = 0
    is_last_strike: bool = False

    @property
    def subject(self) -> str | None:
        subject = _claims(self.text).get("sub")
        return None if subject is None else str(subject)

    @property
    def fits_frame(self) -> bool:
        """Whether it can be sent in `hello` and `refresh`. API keys go only into headers."""
        return self.text is not None and not self.text.startswith("ffk_")

    def is_newer(self, since: int) -> bool:
        """Returns whether it came from a call that began after `Credentials.calls` was `since`."""
        return self.call is None or self.call.number > since

    def was_fetched_for(self, topic: str, since: int) -> bool:
        """Returns whether the application had the opportunity to grant the topic, so a refusal is final."""
        name = _named(topic)
        return self.call is None or (self.is_newer(since) and (name is None or name in self.call.topics))

    def is_expired(self, now: int) -> bool:
        return self.expires_at is not None and now >= self.expires_at

    def set_lifetime(self, left: int, now: int, chance: int) -> None:
        """Sets the remaining lifetime that a node has reported."""
        self.expires_at = now + left
        self.renew_at = now + _renewal_delay(left, chance)

    def read_lifetime(self, now: int, wall: int, chance: int) -> None:
        """Reads the lifetime from the claims. The wall clock is trusted only if it agrees with them."""
        claims = _claims(self.text)
        expiry, issued = _milliseconds(claims.get("exp")), _milliseconds(claims.get("iat"))
        if expiry is None:
            return
        left = expiry - wall
        if issued is not None and expiry > issued:
            lifetime = expiry - issued
            self.expires_at = now + lifetime
            # A short-lived token may expire while a slow node holds its request, which is not a strike.
            self.fresh_until = min(self.fresh_until, now + lifetime // 2)
            # The minimum keeps a clock that is almost one lifetime ahead from causing a call each second.
            left = max(left, lifetime // 20) if 0 < left <= lifetime else lifetime
        if left > 0:
            self.renew_at = now + _renewal_delay(left, chance)

    def postpone_renewal(self, now: int, wall: int) -> None:
        """Handles a token that was returned again, as a cache does until shortly before its expiry."""
        if self.is_expired(now):
            # Only a node can determine whether it still works.
            self.expires_at = self.renew_at = None
        elif self.renew_at is not None and self.renew_at <= now:
            by_clock = (_milliseconds(_claims(self.text).get("exp")) or 0) - wall
            left = [time for time in (by_clock, (self.expires_at or 0) - now) if time > 0]
            self.renew_at = now + max(_CALL_INTERVAL, min(left) // 2) if left else None


def _renewal_delay(lifetime: int, chance: int) -> int:
    """Returns 75 to 85 percent, so that clients that connected together do not renew together."""
    return lifetime * (750 + chance % 101) // 1000


class Credentials:
    """The token of a client. Its owner calls the token function at the time that `call_at` returns."""

    def __init__(self, token: object) -> None:
        self.is_renewable = callable(token)
        self.current: Credential | None = None
        if not self.is_renewable:
            try:
                self.current = Credential(None if token is None else clean(token) or None)
            except ValueError as error:
                raise ValueError(f"token: {error}") from None
        # An operation notes this number when it begins, to recognize tokens that were fetched later.
        self.calls = 0
        # This changes when a user's session ends, and `identity_end` says why.
        self.identity = 0
        self.identity_end = SIGNED_OUT
        # Why the latest token could not be fetched or used, for the status.
        self.failure: Failure | None = None
        self._problem: Ending | None = None
        self._user: str | None = None
        self._delivered = 0
        self._called_at = self._requested_at = -_CALL_INTERVAL
        # While the latest call is running: when it is abandoned.
        self._abandon_at: int | None = None
        self._retry_at = self._tries = 0
        self._strikes = self._first_strike_at = self._refusals = 0
        # Refused operations that wait for a token, with the number of calls when they began.
        self._requests: dict[Need, int] = {}
        self._refused_topics: dict[str, None] = {}
        self._refresh_since: int | None = None

    def usable(self, now: int) -> Credential | None:
        """Returns the credential for a new connection or request, unless a new one is needed first."""
        current = self.current
        if current is None or not self.is_renewable:
            return current
        return None if current.refusal is not None or current.is_expired(now) else current

    def is_waiting(self, need: Need) -> bool:
        """Returns whether an operation was refused, and must not be retried until there is a new token."""
        return need in self._requests

    def check_identity(self, identity: int, topic: str) -> None:
        """Raises if the user who began a piece of work is gone, so that none of it is sent as another."""
        if self.identity != identity:
            raise self.identity_end.failure("not_placed", topic)

    @property
    def problem(self) -> Ending:
        """Why an operation did not get a token in time."""
        return self._problem or token_failed("the token function has not returned")

    # Calls of the function.

    def call_at(self, now: int) -> int | None:
        """Returns when to call the function, provided that the client is in use."""
        if not self.is_renewable:
            return None
        if self._refresh_since == self.calls:
            return now
        current = self.usable(now)
        times = []
        if current is None or self._refresh_since is not None:
            times.append(now)
        if self._requests:
            times.append(self._requested_at + _CALL_INTERVAL)
        if current is not None and current.renew_at is not None:
            times.append(max(current.renew_at, self._called_at + _CALL_INTERVAL))
        return max(min(times), self._retry_at, self._abandon_at or 0) if times else None

    def begin_call(self, now: int, in_use: Iterable[str], waiting: Iterable[str]) -> Call:
        """Starts a call.

        `in_use` has the topics of subscriptions and joins, and `waiting` those of pending requests.
        """
        if self._abandon_at is not None and now - self._called_at >= _CALL_TIMEOUT:
            self._set_problem(token_failed("the token function has not returned for 15 s"))
        in_use = list(in_use)
        topics = dict.fromkeys(filter(None, map(_named, in_use)))
        # Refused requests must make progress even if the subscriptions alone fill the list. That includes
        # those that have a token by now, or each renewal would take their grant away again.
        waiting = list(waiting)
        urgent = [topic for _, topic in self._requests] + [t for t in waiting if t in self._refused_topics]
        limit = max(_MAX_TOPICS, len(topics) + min(len(urgent), 10))
        for topic in (*urgent, *waiting, *reversed(self._refused_topics)):
            name = _named(topic)
            if len(topics) >= limit:
                break
            if name is not None:
                topics[name] = None
        self.calls += 1
        self._called_at, self._abandon_at = now, now + _CALL_TIMEOUT
        if self._requests:
            self._requested_at = now
        why: Reason = "first"
        if self.current is not None:
            why = "refused" if self._requests or self.current.refusal else "expiring"
        return Call(self.calls, why, tuple(topics), tuple(dict.fromkeys(filter(is_pattern, in_use))))

    def on_result(self, call: Call, result: object, now: int, wall: int, chance: int) -> Effect:
        """Handles the result of a call. `wall` is the time in milliseconds since 1970."""
        if call.number <= self._delivered:
            return "none"
        try:
            text = None if result is None else clean(result)
        except ValueError as error:
            self.on_error(call, error, now, chance)
            return "none"
        self._delivered = call.number
        if call.number == self.calls:
            self._abandon_at = None
        new = Credential(text or None, call, now + _NEW_TOKEN_AGE)
        subject = new.subject
        if text is None or (subject is not None and self._user not in (None, subject)):
            self.current = None
            self._end_identity(SIGNED_OUT if text is None else USER_CHANGED)
            return "signed_out" if text is None else "user_changed"
        old = self.current
        if old is not None and old.text == new.text:
            self._on_same_token(old, call, now, wall, chance)
            return "none"
        new.read_lifetime(now, wall, chance)
        self._use(new)
        self._user = subject or self._user
        if new.text is None and old is not None:
            self._end_identity(SIGNED_OUT)
            return "logout"
        return "none"

    def on_error(self, call: Call, error: BaseException, now: int, chance: int) -> None:
        """Handles a call that has raised an exception, or has not returned a credential."""
        if call.number != self.calls:
            return
        problem = token_failed(f"the token function failed: {type(error).__name__}: {error}", error)
        self._abandon_at = None
        self._set_problem(problem)
        self._back_off(now, chance, _CALL_INTERVAL if problem.is_local else _MAX_BACKOFF)

    def refresh(self) -> int:
        """Requests an immediate call, even if one is running. Returns the `since` for `is_newer`."""
        self._refresh_since = self.calls
        return self.calls

    def hurry(self) -> None:
        """Resets the backoff, and repeats a call that is running."""
        if self._tries:
            self._retry_at = self._tries = 0
        if self._abandon_at is not None:
            # The interval leaves a slow function time to return if this is called in a loop.
            self._abandon_at = self._called_at + _CALL_INTERVAL

    def forget_calls(self) -> None:
        """Forgets the running calls, which will never return because their event loop or thread is gone."""
        self._abandon_at, self._retry_at = None, 0

    def _use(self, credential: Credential) -> None:
        self.current = credential
        self._retry_at = self._tries = 0
        self._set_problem(None)
        self._requests = {
            need: since
            for need, since in self._requests.items()
            if not credential.was_fetched_for(need[1], since)
        }
        if self._refresh_since is not None and credential.is_newer(self._refresh_since):
            self._refresh_since = None

    def _on_same_token(self, token: Credential, call: Call, now: int, wall: int, chance: int) -> None:
        token.call = call
        if token.refusal is not None:
            # A node may accept it later: it may not be valid yet, or the node may not know its key yet.
            if token.refusal.code == "token_expired" or now - token.refused_at < _MAX_BACKOFF:
                self._set_problem(token.refusal)
                self._back_off(now, chance, _MAX_BACKOFF)
                return
            token.refusal, token.is_last_strike, token.fresh_until = None, False, 0
        token.postpone_renewal(now, wall)
        self._use(token)

    def _back_off(self, now: int, chance: int, longest: int) -> None:
        self._retry_at = now + max(100, back_off(self._tries, chance, longest))
        self._tries += 1

    def _set_problem(self, problem: Ending | None) -> None:
        if problem is not self._problem:
            self._problem, self.failure = problem, None if problem is None else problem.failure()

    def _end_identity(self, why: Ending) -> None:
        self.identity += 1
        self.identity_end = why
        self._user = None
        self._refused_topics.clear()

    # Responses from nodes.

    def on_accepted(self, used: Credential) -> None:
        if not used.is_accepted and used.refusal is None:
            used.is_accepted = True
            self._strikes = self._refusals = 0

    def on_offline(self) -> None:
        """Records an outage, during which the token may expire or be revoked before a node has seen it."""
        if self.current is not None:
            self.current.fresh_until = 0

    def on_refused(self, used: Credential, ending: Ending, now: int) -> bool:
        """Records that a node has refused the token itself. Returns whether to retry with a new one."""
        if not self.is_renewable:
            return False
        if used.refusal is None:
            used.refusal, used.refused_at = ending, now
            if used is self.current:
                self._count_refusal(used, now)
                self._set_problem(ending)
        return not used.is_last_strike

    def _count_refusal(self, used: Credential, now: int) -> None:
        if self._refusals:
            self._retry_at = max(self._retry_at, now + _CALL_INTERVAL)
        self._refusals += 1
        if used.is_accepted or now > used.fresh_until:
            return
        if self._strikes == 0:
            self._first_strike_at = now
        self._strikes += 1
        # A revocation also covers the tokens that are issued later in the same second.
        if self._strikes >= _MAX_STRIKES and now - self._first_strike_at >= _CALL_INTERVAL:
            used.is_last_strike, self._strikes = True, 0

    def on_error_for(self, need: Need, since: int, used: Credential, ending: Ending, now: int) -> Verdict:
        """Classifies the error of an operation. Returns `None` if the token is not the reason."""
        is_about_token = ending.advice == "reauthenticate"
        if not is_about_token and ending.code != "forbidden":
            return None
        if not self.is_renewable:
            return "fail"
        if is_about_token and used.text is not None:
            return "retry" if self.on_refused(used, ending, now) else "fail_all"
        self.on_accepted(used)
        purpose, topic = need
        if purpose in ("publish", "read"):
            # Later tokens should grant it, too, or each renewal would cause another refusal.
            self._refused_topics.pop(topic, None)
            self._refused_topics[topic] = None
            if len(self._refused_topics) > _MAX_TOPICS:
                del self._refused_topics[next(iter(self._refused_topics))]
        if used.was_fetched_for(topic, since):
            return "fail"
        is_needed = self.current is None or not self.current.was_fetched_for(topic, since)
        if is_needed and len(self._requests) < _MAX_REQUESTS:
            self._requests[need] = max(since, self._requests.get(need, 0))
        return "retry"
