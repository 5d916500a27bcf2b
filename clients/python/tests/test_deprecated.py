"""Deprecated names keep working, and print no warning."""

from __future__ import annotations

from typing import Any

import pytest

from fanfare_client import Publisher, connect, course, failure, outbox

pytestmark = pytest.mark.filterwarnings("error::DeprecationWarning")


@pytest.mark.parametrize(
    ("options", "milliseconds"),
    [({"timeout": 2}, 2_000), ({"patience": 3}, 3_000), ({"timeout": 2, "patience": 3}, 2_000)],
)
def test_patience_is_an_alias_and_timeout_wins(options: dict[str, Any], milliseconds: int) -> None:
    assert connect(**options)._binding.current.settings.timeout == milliseconds
    assert Publisher(**options)._timeout == milliseconds


def test_the_previous_names_of_classes_and_functions_are_aliases() -> None:
    assert (course.Course, course.Again) == (course.ReconnectPolicy, course.Retry)
    assert (failure.told, failure.own) == (failure.server_error, failure.client_error)
    timeouts = outbox.Patience(refused=1_000)
    assert outbox.Outbox(patience=timeouts).timeouts == outbox.Timeouts(refused=1_000)
