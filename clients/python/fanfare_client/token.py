"""Tokens for your users. Your application signs them, and nodes verify them without contacting it."""

from __future__ import annotations

import base64
import hmac
import math
import re
import time
import unicodedata
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from ._user_id import user_id
from .message import to_json

_LISTS = ("subscribe", "publish", "history", "presence", "delete", "author")
_MAX_PATTERNS = 100
_MAX_TOKEN_BYTES = 16 << 10
_PATTERN = re.compile(r"(?=[!-~]{1,255}\Z)((\*|[^*>.]+)\.)*(\*|>|[^*>.]+)")


def grant(
    secret: str,
    user: object,
    rights: Mapping[str, Sequence[str] | bool],
    seconds: int = 900,
    *,
    member_data: Any = None,
) -> str:
    """Signs a token that gives a user `rights` for `seconds` (default: 15 minutes).

    `secret`: the nodes' secret (`FANFARE_AUTH__SECRET`).
    `user`: an opaque id, because subscribers see it on the messages that this user publishes.
    `rights`: lists of up to 100 topics and patterns, such as `{"subscribe": ["user.17.>", "chat.*"],
    "publish": ["chat.*"]}`, or `{"admin": True}`. Escape names in them with `segment`, or a user named `*`
    could read everything. `presence` lists the topics that the user may join, and whose members the user may
    see. `delete` lists those whose messages the user may delete, or the topics as a whole. `author` lists
    those in which the user may publish in the name of others, which only a backend should.
    `member_data`: the member data that others see for this user, who cannot change it.
    """
    key, subject = _secret(secret), _subject(user)
    granted = {name: _right(name, value) for name, value in rights.items() if value is not None}
    if member_data is not None:
        granted["member_data"] = member_data
    now = int(time.time())
    claims = {"sub": subject, "iat": now, "exp": now + math.ceil(seconds), "fanfare": granted}
    body = b".".join(_encode(to_json(part).encode()) for part in ({"alg": "HS256", "typ": "JWT"}, claims))
    token = b".".join((body, _encode(hmac.digest(key, body, "sha256")))).decode()
    if len(token) > _MAX_TOKEN_BYTES:
        why = f"the token has {len(token)} bytes, and nodes accept {_MAX_TOKEN_BYTES}"
        raise ValueError(f"rights: {why}: grant fewer topics, or use patterns")
    return token


def segment(name: object) -> str:
    """Escapes an id so that it is exactly one segment of a topic: `anna@example.com` is `anna@example%2Ecom`.

    Without it, `f"user.{name}.>"` would also cover the topics of `anna@example.com.au`.
    """
    raw = user_id(name).encode()
    return "".join(chr(byte) if 32 < byte < 127 and byte not in b".*>%" else f"%{byte:02X}" for byte in raw)


def _secret(secret: object) -> bytes:
    if not isinstance(secret, str) or not secret:
        raise ValueError("secret: give the text that the nodes have as FANFARE_AUTH__SECRET")
    # Nodes trim white space around a secret, such as the line feed at the end of a file.
    key = secret.removeprefix("\ufeff").strip().encode()
    if len(key) < 32:
        raise ValueError("secret: a secret has at least 32 bytes; `openssl rand -hex 32` makes one")
    return key


def _subject(user: object) -> str:
    text = user_id(user)
    if len(text.encode()) > 128:
        raise ValueError("user: the id of a user has at most 128 bytes")
    if text.startswith("$") or any(unicodedata.category(character) == "Cc" for character in text):
        raise ValueError("user: the id of a user has no control characters and does not begin with `$`")
    return text


def _right(name: str, value: object) -> object:
    """Checks one entry of `rights`, since nodes would refuse the whole token for a mistake in it."""
    if name == "member_data":
        return value
    if name == "admin":
        if not isinstance(value, bool):
            raise ValueError("admin: give True or False")
        return value
    if name not in _LISTS:
        raise ValueError(f"{name}: the rights are {', '.join(_LISTS)}, admin and member_data")
    if isinstance(value, str):
        raise ValueError(f"{name}: give a list of patterns, such as [{value!r}]")
    patterns: list[Any] = list(value) if isinstance(value, Iterable) else [value]
    if len(patterns) > _MAX_PATTERNS or not all(isinstance(pattern, str) for pattern in patterns):
        raise ValueError(f"{name}: give a list of up to {_MAX_PATTERNS} patterns, such as ['chat.*']")
    for pattern in patterns:
        if not _PATTERN.fullmatch(pattern):
            raise ValueError(f"{name}: {pattern!r} is not a pattern: put ids through `segment`")
    return patterns


def _encode(raw: bytes) -> bytes:
    return base64.urlsafe_b64encode(raw).rstrip(b"=")
