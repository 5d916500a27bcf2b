"""Positions of messages in a topic, as strings such as `7-42` (epoch and offset)."""

from __future__ import annotations

import re

_FORM = re.compile(r"(0|[1-9][0-9]{0,19})-(0|[1-9][0-9]{0,19})", re.ASCII)
_END = 1 << 64


def _numbers(position: str) -> tuple[int, int]:
    found = _FORM.fullmatch(position)
    if found is None or int(found[1]) >= _END or int(found[2]) >= _END:
        raise ValueError(f"{position!r} is not a position such as '7-42'")
    return int(found[1]), int(found[2])


def is_position(text: str) -> bool:
    """Returns whether a string is a position."""
    try:
        _numbers(text)
    except ValueError:
        return False
    return True


def above(a: str, b: str) -> bool:
    """Returns whether `a` is later than `b`."""
    return _numbers(a) > _numbers(b)


def distance(from_: str, to: str) -> int | None:
    """Counts the messages after `from_`, up to and including `to`. Returns `None` if the epochs differ.

    The head of a topic without messages counts as the start of any later epoch.
    """
    (epoch, first), (last_epoch, last) = _numbers(from_), _numbers(to)
    is_countable = epoch == last_epoch or (first == 0 and (epoch < last_epoch or last == 0))
    return max(0, last - first) if is_countable else None


def follows_a_message(position: str) -> bool:
    """Returns whether a position has a non-zero offset.

    Only such a position is sent as `min_position`. For a topic that does not exist, a poll may report a lower
    epoch than a stream, and would never reach the stream's position.
    """
    return not position.endswith("-0")


def received(at: str | None, position: str) -> bool:
    """Returns whether a message at `position` is new to a reader that has everything up to `at`."""
    return at is None or above(position, at)


def after_gap(at: str | None, reason: str, to: str) -> str:
    """Returns a reader's position after a gap. Only `position_ahead` moves it back."""
    return to if reason == "position_ahead" or received(at, to) else at or to


def before(position: str, count: int) -> tuple[str, int]:
    """Returns where to start reading the `count` messages before `position`, and how many there can be."""
    epoch, offset = _numbers(position)
    first = max(0, offset - 1 - count)
    return f"{epoch}-{first}", min(count, max(0, offset - 1))
