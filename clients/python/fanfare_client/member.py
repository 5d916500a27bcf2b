"""Who is in a topic, as an application sees it: members, changes, and pages of members."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

from .failure import Json

# The members of `T` are the topic with this before its name.
MEMBERS = "$members."


@dataclass(frozen=True)
class Member:
    """Somebody who is here, with however many connections. `data` is JSON, or `None`."""

    id: str
    data: Any = None


@dataclass(frozen=True)
class Change:
    """Who came, has other data, or went. All are empty if only a count, a flag or the sample has changed."""

    joined: list[Member] = field(default_factory=list)
    updated: list[Member] = field(default_factory=list)
    # With the data that they had last.
    left: list[Member] = field(default_factory=list)


@dataclass(frozen=True)
class MemberPage:
    """Members of a topic, in an order that is fixed but not alphabetical."""

    members: list[Member]
    # Of the whole topic; `count` includes the guests. `None` while it is `settling`.
    count: int | None
    guests: int | None
    # Further ones follow after the last of `members`.
    more: bool
    # A new leader is still collecting the members: who is missing may be here.
    settling: bool
    # The leader has left members out for lack of memory. A page is never a sample.
    partial: bool


def read_members(body: Json, name: str) -> list[Member]:
    """One list of members of a message or an answer; an empty one may be left out there."""
    return [Member(one["id"], one.get("data")) for one in body.get(name, ())]
