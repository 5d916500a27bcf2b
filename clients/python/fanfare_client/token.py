"""Tokens for your users: your application signs them, and the nodes verify them by themselves."""

from __future__ import annotations

import base64
import hmac
import time
from collections.abc import Mapping, Sequence
from typing import Any

from .message import to_json


def grant(
    secret: str,
    user: object,
    rights: Mapping[str, Sequence[str]],
    seconds: int = 900,
    *,
    member_data: Any = None,
) -> str:
    """A token that lets a user do what `rights` says, for 15 minutes.

    `secret`: that of the nodes (`FANFARE_AUTH__SECRET`). `user`: an id that means nothing elsewhere, since
    readers see it on the messages that it publishes. `rights`: lists of topics and patterns, such as
    `{"subscribe": ["user.17.>", "chat.*"], "publish": ["chat.*"]}`. Never put a name into them that users
    choose: one called `*` would read everything. `presence` lists the topics that the user may join, and
    whose members the user may see. `member_data`: what others then see of the user, who cannot change it.
    """
    if isinstance(secret, bytes) or not secret:
        raise ValueError("secret: give the text that the nodes have as FANFARE_AUTH__SECRET")
    now = int(time.time())
    for name, patterns in rights.items():
        if isinstance(patterns, str) and name != "member_data":
            raise ValueError(f"{name}: give a list of patterns, such as [{patterns!r}]")
    granted: dict[str, Any] = {k: v if k == "member_data" else list(v) for k, v in rights.items()}
    if member_data is not None:
        granted["member_data"] = member_data
    claims = {"sub": str(user), "iat": now, "exp": now + seconds, "fanfare": granted}
    body = b".".join(_encode(to_json(part).encode()) for part in ({"alg": "HS256", "typ": "JWT"}, claims))
    return b".".join((body, _encode(hmac.digest(secret.encode(), body, "sha256")))).decode()


def _encode(raw: bytes) -> bytes:
    return base64.urlsafe_b64encode(raw).rstrip(b"=")
