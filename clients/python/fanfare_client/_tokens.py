"""Where the token comes from: a text, or a function that is asked at first, before the token expires, and
after a refusal."""

from __future__ import annotations

import asyncio
import base64
import inspect
import json
import logging
import random
from collections.abc import Awaitable, Callable

from ._clock import chance
from .course import back_off

Token = str | Callable[[], str | None] | Callable[[], Awaitable[str | None]] | None
_log = logging.getLogger("fanfare_client")


class SignedOut(Exception):
    """The function for tokens returned `None`."""


class Tokens:
    """The present token of a client."""

    def __init__(self, source: Token) -> None:
        self._source = source
        self._present = source if isinstance(source, str) else None
        self._lock = asyncio.Lock()

    @property
    def is_renewable(self) -> bool:
        return callable(self._source)

    async def get(self) -> str | None:
        """The token; `None` if the client has none. One call of the function at a time, until it answers."""
        if not callable(self._source):
            return self._present
        async with self._lock:
            tries = 0
            while self._present is None:
                try:
                    found = self._source()
                    token = await found if inspect.isawaitable(found) else found
                except Exception:
                    wait = back_off(tries, chance())
                    _log.warning(
                        "no token: the function failed; asking it again in %.1f s", wait / 1000, exc_info=True
                    )
                    tries += 1
                    await asyncio.sleep(wait / 1000)
                    continue
                if token is None:
                    raise SignedOut
                self._present = str(token)
            return self._present

    def renew(self, refused: str | None) -> None:
        """Forgets a token, unless there is a newer one: the next one who needs it asks the function."""
        if self.is_renewable and refused == self._present:
            self._present = None


def renew_after(expires_in_ms: int) -> float:
    """Seconds until a token is renewed: not at the same moment as everybody else's."""
    return expires_in_ms / 1000 * random.uniform(0.75, 0.85)


def subject(token: str | None) -> str | None:
    """The `sub` of a token, unverified; an API key has none."""
    try:
        found = json.loads(base64.urlsafe_b64decode((token or "").split(".")[1] + "=="))["sub"]
    except (LookupError, TypeError, ValueError):
        return None
    return str(found)


def in_hello(token: str | None) -> bool:
    """API keys go into headers only."""
    return token is not None and not token.startswith("ffk_")
