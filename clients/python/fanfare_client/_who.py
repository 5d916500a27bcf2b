"""Asking once who is in a topic: which requests make an answer."""

from __future__ import annotations

from collections.abc import Generator, Iterable

from ._http import LONGEST_QUERY, Params, query_length, split
from .failure import Failure, Json, no_presence
from .member import Member, MemberPage, read_members

# So many ids fit into a request.
_MOST = 64


def who_of(
    topic: str, limit: int, after: str | None, among: Iterable[str] | None
) -> Generator[Params, Json, MemberPage]:
    """The requests to `/v1/members`: yields their parameters, takes their answers, and returns the page."""
    members: list[Member] = []
    settling = partial = False
    for params in _requests(limit, after, among):
        body = yield [("topic", topic), *params]
        members += read_members(body, "members")
        settling |= bool(body.get("settling"))
        partial |= bool(body.get("partial"))
    count, guests = (None, None) if settling else (body.get("count"), body.get("guests"))
    return MemberPage(members, count, guests, among is None and body["more"], settling, partial)


def _requests(limit: int, after: str | None, among: Iterable[str] | None) -> list[Params]:
    if not 0 <= limit <= 1000:
        raise ValueError("limit: a page has 0 to 1000 members")
    if among is None:
        return [[("limit", str(limit)), *([] if after is None else [("after", after)])]]
    if isinstance(among, str):
        raise TypeError(f"among: give a list of ids, such as [{among!r}]")
    if after is not None:
        raise ValueError("after: an answer about `among` has no pages")
    ids = [("member", id_) for id_ in dict.fromkeys(among)]
    # A request that names nobody would be answered with everybody.
    return [*split(ids, lambda id_: query_length([id_]), _MOST, LONGEST_QUERY)] or [[("limit", "0")]]


def explained(failure: Failure) -> Failure:
    """Why a request failed: a cluster without presence does not know the route."""
    return no_presence().failure(topic=failure.topic) if failure.code == "no_route" else failure
