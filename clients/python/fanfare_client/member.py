"""The types of presence: members, changes, and pages of members."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

from .failure import Json

# The prefix of the topic that carries the members of another topic.
MEMBERS = "$members."


@dataclass(frozen=True)
class Member:
    """A member of a topic, with any number of connections. `data` is JSON, or `None`."""

    id: str
    data: Any = None


@dataclass(frozen=True)
class Change:
    """The members that joined, changed their data, or left.

    All lists are empty if only a count, a flag or the sample has changed.
    """

    joined: list[Member] = field(default_factory=list)
    updated: list[Member] = field(default_factory=list)
    # These members have their last known data.
    left: list[Member] = field(default_factory=list)


@dataclass(frozen=True)
class MemberPage:
    """Members of a topic, in an order that is fixed but not alphabetical."""

    members: list[Member]
    # The counts for the whole topic, or `None` while it is `settling`. `count` includes the guests.
    count: int | None
    guests: int | None
    # Whether more members follow the last one in `members`.
    more: bool
    # A new leader is still rebuilding the list, so a member that is missing may be present.
    settling: bool
    # The leader has omitted members for lack of memory. A page is never a sample.
    partial: bool


def read_members(body: Json, name: str) -> list[Member]:
    """Reads one list of members from a message or response, which may omit an empty list."""
    return [Member(one["id"], one.get("data")) for one in body.get(name, ())]
