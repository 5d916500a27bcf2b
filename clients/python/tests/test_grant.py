"""What `grant` and `segment` accept, and which credentials a client takes."""

from __future__ import annotations

import base64
import json
from typing import Any
from uuid import UUID

import pytest

from fanfare_client import Failure, Publisher, connect, grant, segment

from .cluster import ClosedNode

SECRET = "s" * 32


def claims(token: str) -> Any:
    return json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))


def test_a_user_cannot_read_the_topics_of_one_with_a_longer_name(guarded: ClosedNode) -> None:
    anna, other = "anna@example.com", "anna@example.com.au"
    push = Publisher(
        guarded.url, token=grant(guarded.secret, anna, {"subscribe": [f"user.{segment(anna)}.>"]})
    )
    assert push.page(f"user.{segment(anna)}.inbox").items == []
    with pytest.raises(Failure, match="forbidden"):
        push.page(f"user.{segment(other)}.inbox")


def test_segment_escapes_what_has_a_meaning_in_topics() -> None:
    assert [segment(name) for name in ("a.b*>%", "Jü n", 17)] == ["a%2Eb%2A%3E%25", "J%C3%BC%20n", "17"]


@pytest.mark.parametrize("user", [None, "", True, float("nan"), object(), {}, b"anna"])
def test_a_user_without_an_id_gets_no_token(user: object) -> None:
    with pytest.raises(TypeError, match="an id"):
        grant(SECRET, user, {})
    with pytest.raises(TypeError, match="an id"):
        segment(user)


@pytest.mark.parametrize(
    ("rights", "error"),
    [
        ({"subscribe": ["t"] * 101}, "up to 100"),
        ({"subscribe": True}, "a list"),
        ({"subscribe": ["user.Jürgen.>"]}, "segment"),
        ({"subscribe": ["user.>.inbox"]}, "not a pattern"),
        ({"subscribe": [f"{n}" + "t" * 250 for n in range(100)]}, "16384"),
        ({"subcribe": ["news"]}, "the rights are"),
        ({"admin": "yes"}, "True or False"),
    ],
)
def test_rights_that_a_node_would_refuse_make_no_token(rights: dict[str, Any], error: str) -> None:
    with pytest.raises(ValueError, match=error):
        grant(SECRET, "anna", rights)


def test_a_uuid_may_be_an_admin() -> None:
    token = claims(grant(SECRET, UUID(int=1), {"admin": True}))
    assert (token["sub"], token["fanfare"]) == (str(UUID(int=1)), {"admin": True})


def test_a_secret_and_a_token_may_come_from_files(guarded: ClosedNode) -> None:
    token = grant(f"{guarded.secret}\n", "anna", {"publish": ["files"]})
    assert Publisher(guarded.url, token=f"\ufeff{token}\r\n").publish("files", 1).position


def test_no_error_contains_a_credential() -> None:
    for make in (connect, Publisher):
        with pytest.raises(ValueError, match="printable ASCII") as refused:
            make(token="ffk_top\nsecret")
        with pytest.raises(ValueError, match="without a user") as in_url:
            make("http://anna:secret@localhost")
        assert "secret" not in f"{refused.value} {refused.value.__cause__} {in_url.value}"
