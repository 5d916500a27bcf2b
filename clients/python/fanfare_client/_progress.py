"""The progress of a wildcard subscription, whose size does not depend on the number of matching topics.

Nodes send a cursor after each batch of items. The cursor of an item within a batch is the previous one,
followed by ` POSITION TOPIC` for each item up to it. A node may order topics differently when it sends those
items again, so a position is kept until a node's cursor has passed it.
"""

from __future__ import annotations

import re
from dataclasses import replace

from .failure import Json
from .message import Gap, Message, read_item
from .position import is_position, received

# How many positions are read from a cursor. They accumulate if their messages expire before they are resent.
_MAX_AHEAD = 4_000
_PATTERN = re.compile(r"(?=[!-~]{1,255}\Z)(?=.*[*>])(([^.*>]+|\*)\.)*([^.*>]+|[*>])")
# The length rules out words such as `earliest`.
_CURSOR = re.compile(r"[\w-]{10,}", re.ASCII)


def is_pattern(name: object) -> bool:
    """Returns whether a name is a valid pattern with a wildcard."""
    return isinstance(name, str) and _PATTERN.fullmatch(name) is not None


class Progress:
    """A node's cursor, and the delivered positions that it does not cover."""

    def __init__(self, start: str) -> None:
        self.cursor: str | None = None
        self._ahead: dict[str, str] = {}
        if start == "latest":
            return
        cursor, *rest = str(start).lstrip("\ufeff").split() or [""]
        rest_is_valid = len(rest) % 2 == 0 and all(map(is_position, rest[::2]))
        if not _CURSOR.fullmatch(cursor) or is_position(cursor) or not rest_is_valid:
            raise ValueError("from_: a pattern starts at 'latest', or after the `cursor` of one of its items")
        rest = rest[-2 * _MAX_AHEAD :]
        self.cursor, self._ahead = cursor, dict(zip(rest[1::2], rest[::2], strict=True))

    def __str__(self) -> str:
        return (self.cursor or "") + "".join(f" {at} {topic}" for topic, at in self._ahead.items())

    def receive(self, batch: list[Json], cursor: str | None) -> list[Message | Gap]:
        """Returns the items of a batch that are not duplicates, each with its cursor."""
        # A malformed item must raise before anything counts as delivered.
        items = [item for item in map(_read, batch) if item is not None]
        fresh: list[Message | Gap] = []
        passed, line = [], str(self)
        for item in items:
            moves_back = isinstance(item, Gap) and item.reason == "position_ahead"
            if isinstance(item, Gap) and item.pattern is not None:
                # New messages may reuse the positions of lost ones.
                if moves_back or item.reason == "data_loss":
                    self._ahead.clear()
                line = str(self)
                fresh.append(replace(item, cursor=line))
            elif moves_back or received(self._ahead.get(item.topic), item.position):
                self._ahead[item.topic] = item.position
                line += f" {item.position} {item.topic}"
                fresh.append(replace(item, cursor=line))
            if self._ahead.get(item.topic) == item.position:
                passed.append(item.topic)
        if cursor:
            self.cursor = cursor
            for topic in passed:
                self._ahead.pop(topic, None)
            if fresh:
                fresh[-1] = replace(fresh[-1], cursor=str(self))
        return fresh


def _read(item: Json) -> Message | Gap | None:
    if item["type"] == "gap" and "topic" not in item:
        pattern = item["pattern"]
        return Gap(pattern, item["reason"], "0-0", "0-0", None, item.get("by"), pattern)
    return read_item(item)
