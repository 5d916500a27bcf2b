"""Which transport comes next."""

from __future__ import annotations

from fanfare_client._ladder import Ladder
from fanfare_client.failure import cut, not_connected, server_error


def test_until_one_has_worked_two_addresses_are_tried_with_each() -> None:
    ladder = Ladder(("ws", "poll"), 3)
    order = []
    for _ in range(5):
        order.append(ladder.current)
        ladder.on_failed(cut("silent"))
    assert order == ["ws", "ws", "poll", "poll", "ws"]


def test_one_that_works_is_dropped_after_three_failures_in_a_row() -> None:
    ladder = Ladder(("ws", "poll"), 1)
    ladder.on_works("ws", 0)
    for _ in range(2):
        ladder.on_failed(cut("reset"))
    ladder.on_works("ws", 0)
    for _ in range(2):
        ladder.on_failed(cut("reset"))
    kept = ladder.current
    ladder.on_failed(cut("reset"))
    assert [kept, ladder.current] == ["ws", "poll"]


def test_nodes_that_are_away_or_busy_say_nothing_of_a_transport() -> None:
    ladder = Ladder(("ws", "poll"), 1)
    for _ in range(9):
        ladder.on_failed(not_connected("refused"))
        ladder.on_failed(server_error({"code": "overloaded"}, http=503))
    assert ladder.current == "ws"


def test_a_better_one_is_tried_after_1_10_and_60_minutes() -> None:
    ladder = Ladder(("ws", "poll"), 1)
    ladder.on_failed(server_error(None, http=502))
    ladder.on_works("poll", 5)
    times = []
    while (at := ladder.upgrade_at()) is not None:
        times.append(at)
        assert ladder.on_upgrade() == "ws"
        ladder.on_works("poll", at)
    assert times == [60_005, 600_005, 3_600_005]


def test_after_an_outage_the_better_one_is_tried_within_seconds() -> None:
    ladder = Ladder(("ws", "poll"), 1)
    ladder.on_works("ws", 0)
    for _ in range(3):
        ladder.on_failed(server_error(None, http=502))
    ladder.on_works("poll", 100_000)
    assert ladder.upgrade_at() == 106_000


def test_a_refusal_of_one_transport_leads_to_the_next_and_then_ends() -> None:
    ladder = Ladder(("ws", "poll"), 1)
    page = server_error(None, http=404)
    assert ladder.takes_refusal("ws", page) and ladder.current == "poll"
    assert not ladder.takes_refusal("poll", page)
    assert not Ladder(("ws", "poll"), 1).takes_refusal("ws", server_error({"code": "forbidden"}, http=403))
