"""Paging backwards and deleting: the requests, and what their responses mean."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime, timezone

from ._http import NOT_A_NODE, Params
from .failure import UPGRADE, Failure, Json
from .message import HistoryPage, Message, is_keepalive, read_item


def time_text(time: datetime, field: str) -> str:
    """Returns a time as the protocol writes it. `field` names the argument in an error."""
    if time.utcoffset() is None:
        # Guessing between UTC and local time would skip or repeat hours of messages without an error.
        raise ValueError(f"{field}: give a time with a zone, such as `datetime.now(timezone.utc)`")
    return "time:" + time.astimezone(timezone.utc).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def history_params(topic: str, limit: int, before: str | datetime | None) -> Params:
    if not 1 <= limit <= 1000:
        raise ValueError("limit: a page has 1 to 1000 messages")
    params = [("topic", topic), ("limit", str(limit))]
    if before is not None:
        params.append(("before", time_text(before, "before") if isinstance(before, datetime) else before))
    return params


def read_history(topic: str, body: Json) -> HistoryPage:
    if not {"items", "more", "before"} <= body.keys():
        raise Failure("bad_response", NOT_A_NODE, topic=topic)
    items = (read_item(raw) for raw in body["items"])
    messages = [item for item in items if isinstance(item, Message) and not is_keepalive(item)]
    return HistoryPage(messages, body["more"], body["before"])


def deletion_params(topic: str, position: str, announce: bool) -> Params:
    return [("topic", topic), ("position", position), *([("announce", "true")] if announce else [])]


def confirm_deletion(topic: str, body: Json) -> None:
    """Raises unless a node has confirmed the deletion, because a proxy may respond with 200, too."""
    if body.get("deleted") is not True:
        raise Failure("bad_response", NOT_A_NODE, topic=topic)


@contextmanager
def explaining_old_nodes() -> Iterator[None]:
    """Translates `no_route`, which a node of an older release returns, to a clearer error."""
    try:
        yield
    except Failure as failure:
        if failure.code not in ("no_route", "method_not_allowed"):
            raise
        why = f"the node is too old for this: {UPGRADE}"
        raise Failure("unsupported", why, topic=failure.topic) from None
