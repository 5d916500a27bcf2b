"""Fetching the members of a topic once, with as many requests as that needs."""

from __future__ import annotations

from collections.abc import Generator, Iterable

from ._http import MAX_QUERY_LENGTH, Params, query_length, split
from .failure import Failure, Json, no_presence
from .member import Member, MemberPage, read_members

# The maximum number of ids in one request.
_MAX_IDS = 64


def who_of(
    topic: str, limit: int, after: str | None, among: Iterable[str] | None
) -> Generator[Params, Json, MemberPage]:
    """Yields the parameters of each request to `/v1/members`, receives its response, and returns the page."""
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
        raise ValueError("after: a query with `among` has no pages")
    ids = [("member", id_) for id_ in dict.fromkeys(among)]
    # A request without ids would return all members.
    return [*split(ids, lambda id_: query_length([id_]), _MAX_IDS, MAX_QUERY_LENGTH)] or [[("limit", "0")]]


def explain_unsupported(failure: Failure) -> Failure:
    """Translates `no_route`, which a cluster without presence returns, to a clearer error."""
    return no_presence().failure(topic=failure.topic) if failure.code == "no_route" else failure
