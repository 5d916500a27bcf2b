"""Reads the JSON that a node sends, which contains the payloads of other users."""

from __future__ import annotations

import json
from decimal import Decimal
from typing import Any


def _integer(text: str) -> int | Decimal:
    try:
        return int(text)
    except ValueError:
        return Decimal(text)


def read_json(text: str | bytes) -> Any:
    """Like `json.loads`, but an integer with more digits than Python converts becomes a `Decimal`.

    One such payload would otherwise make its whole frame unreadable, on every reconnect.
    """
    try:
        return json.loads(text)
    except ValueError:
        # `parse_int` is slow, so it is used only when needed.
        return json.loads(text, parse_int=_integer)
