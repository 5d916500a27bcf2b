"""How lists and changes are folded, and which of them are news."""

from __future__ import annotations

from typing import Any

from fanfare_client import Change, Member
from fanfare_client._roster import Roster

ANNA, BEN, CEM = Member("anna"), Member("ben"), Member("cem")


def named(*ids: str) -> list[dict[str, Any]]:
    return [{"id": id_} for id_ in ids]


def listed(*ids: str, **rest: Any) -> dict[str, Any]:
    counts = {} if rest.get("settling") else {"count": len(ids), "guests": 0}
    return {"members": named(*ids), **counts, **rest}


def begun(*ids: str, **rest: Any) -> Roster:
    roster = Roster()
    roster.fold("$members", listed(*ids, **rest))
    roster.take_news()
    return roster


def test_a_change_is_news_once() -> None:
    roster = begun("anna", "ben")
    anna = {"id": "anna", "data": 1}
    roster.fold("$change", {"count": 2, "joined": named("cem"), "updated": [anna], "left": ["ben"]})
    assert roster.take_news() == Change([CEM], [Member("anna", 1)], [BEN])
    assert roster.take_news() is None
    assert list(roster.here) == ["anna", "cem"]


def test_guests_change_the_counts_alone() -> None:
    roster = begun("anna")
    roster.fold("$change", {"count": 3, "guests": 2})
    assert (roster.take_news(), roster.count, roster.guests) == (Change(), 3, 2)


def test_a_list_is_compared_with_what_was_known() -> None:
    roster = begun("anna", "ben")
    roster.fold("$members", listed("ben", "anna"))
    assert roster.take_news() is None
    roster.fold("$members", listed("anna", "cem"))
    assert roster.take_news() == Change(joined=[CEM], left=[BEN])


def test_settling_takes_nobody_out_until_it_ends() -> None:
    roster = begun("anna", "ben")
    roster.fold("$members", listed(settling=True))
    assert (roster.take_news(), list(roster.here), roster.count) == (Change(), ["anna", "ben"], 2)
    roster.fold("$change", {"settling": True, "updated": named("anna", "cem")})
    assert roster.take_news() == Change(joined=[CEM])
    roster.fold("$members", listed("anna", "cem"))
    assert (roster.take_news(), roster.settling) == (Change(left=[BEN]), False)


def test_who_begins_while_it_is_settling_cannot_tell_who_is_new() -> None:
    roster = begun("anna", settling=True)
    assert roster.count is None
    roster.fold("$change", {"settling": True, "updated": named("ben")})
    assert (roster.take_news(), list(roster.here)) == (Change(), ["anna", "ben"])
    roster.fold("$members", listed("anna", "ben", "dora"))
    roster.fold("$change", {"count": 4, "guests": 0, "joined": named("cem")})
    assert roster.take_news() == Change(joined=[CEM])


def test_a_sample_makes_nobody_join_or_leave() -> None:
    roster = begun("anna", "ben", "cem")
    roster.fold("$members", listed("anna", partial=True, count=1001))
    assert (roster.take_news(), list(roster.here), roster.partial) == (Change(), ["anna"], True)
    roster.fold("$change", {"count": 1002, "partial": True, "joined": named("dora"), "left": ["anna"]})
    assert (roster.take_news(), list(roster.here), roster.count) == (Change(), ["dora"], 1002)
    # A new leader that has heard of few so far.
    roster.fold("$members", listed("ben", settling=True))
    assert (roster.take_news(), roster.partial) == (Change(), True)
    roster.fold("$members", listed("anna", "ben", "cem"))
    assert (roster.take_news(), roster.partial) == (Change(), False)
    roster.fold("$change", {"count": 2, "left": ["anna"]})
    assert roster.take_news() == Change(left=[ANNA])


def test_changes_between_two_looks_are_one() -> None:
    roster = begun("anna")
    before = roster.here
    roster.fold("$change", {"count": 2, "joined": named("ben", "cem"), "left": ["anna"]})
    roster.fold("$change", {"count": 2, "joined": named("anna"), "left": ["ben"]})
    assert roster.take_news() == Change(joined=[CEM])
    assert before == {"anna": ANNA}


def test_an_unknown_event_changes_nothing() -> None:
    roster = begun("anna")
    roster.fold("$later", {"left": ["anna"]})
    assert roster.take_news() is None
