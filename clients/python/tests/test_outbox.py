"""Publishers at nodes that refuse, lose and break off at random: all is placed once, and in order."""

from __future__ import annotations

import random
from collections import deque

import pytest

from fanfare_client.failure import Ending, Failure, Json, cut, not_connected, server_error
from fanfare_client.outbox import Draft, Due, Outbox, Timeouts

TOPICS = ("chat", "news")
DRAFTS = 60
CODES = ("rate_limited", "overloaded", "not_ready", "no_quorum", "outcome_unknown")


class Node:
    """A node with one stream, and all that it has placed: topics and the numbers of their drafts."""

    def __init__(self, chance: random.Random, refuses: int) -> None:
        self.chance = chance
        self.refuses = refuses
        self.log: list[tuple[str, int]] = []
        # Topics whose last draft was refused for now: what may not overtake it is refused, too.
        self.holds: set[str] = set()

    def judge(self, due: Due) -> Json | Ending:
        row = (due.draft.topic, due.id)
        if due.in_order and due.draft.topic in self.holds:
            return refusal("overloaded")
        self.holds.discard(due.draft.topic)
        if self.chance.randrange(100) >= self.refuses:
            return self.place(row)
        self.holds.add(due.draft.topic)
        code = self.chance.choice(CODES)
        if code == "outcome_unknown" and self.chance.random() < 0.5:
            self.place(row)
        return refusal(code)

    def place(self, row: tuple[str, int]) -> Json:
        known = row in self.log
        if not known:
            self.log.append(row)
        return {"topic": row[0], "position": f"7-{self.log.index(row) + 1}", "duplicate": known}


def refusal(code: str) -> Ending:
    return server_error({"code": code, "outcome": "unknown" if code == "outcome_unknown" else "not_placed"})


def run(seed: int, refuses: int, timeouts: Timeouts) -> tuple[Node, dict[int, Json | Failure]]:
    """A publisher and its node until every draft has its report."""
    chance = random.Random(seed)
    node, outbox = Node(chance, refuses), Outbox(timeouts)
    up: deque[Due] = deque()
    down: deque[tuple[int, Json | Ending]] = deque()
    reports: dict[int, Json | Failure] = {}
    now, taken = 1_000, 0
    while len(reports) < DRAFTS:
        reports.update(outbox.expire(now))
        what = chance.randrange(100)
        if what < 30:
            if taken < DRAFTS and len(outbox) < 24:
                taken = outbox.push(Draft(chance.choice(TOPICS), "}"), now)
        elif what < 60:
            up.extend(outbox.due(now, 64))
        elif what < 80 and up:
            due = up.popleft()
            down.append((due.id, node.judge(due)))
        elif what < 98 and down:
            number, answer = down.popleft()
            report = outbox.on_answer(number, answer, now, chance.getrandbits(53))
            if report is not None:
                reports[number] = report
        elif what == 98:
            # The connection breaks; some of what the node has not read it still reads.
            for due in list(up)[: chance.randrange(8)]:
                node.judge(due)
            up.clear()
            down.clear()
            node.holds.clear()
            reports.update(outbox.on_broken(cut("reset"), now))
        else:
            now += chance.randrange(4_000)
    assert len(outbox) == outbox.in_flight == 0
    return node, reports


def placed(node: Node, topic: str) -> list[int]:
    return [number for name, number in node.log if name == topic]


@pytest.mark.parametrize("seed", range(50))
def test_whatever_is_refused_between_all_is_placed_once_and_in_order(seed: int) -> None:
    forever = Timeouts(unknown=10**12, refused=10**12)
    node, reports = run(seed, 5 + seed % 60, forever)
    assert not [report for report in reports.values() if isinstance(report, Failure)]
    assert len(node.log) == DRAFTS
    for topic in TOPICS:
        assert placed(node, topic) == sorted(placed(node, topic))


def test_who_gives_up_says_which_are_missing() -> None:
    missing = 0
    for seed in range(50):
        node, reports = run(seed, 90, Timeouts())
        there = {number for _, number in node.log}
        for topic in TOPICS:
            assert placed(node, topic) == sorted(placed(node, topic))
        for number, report in reports.items():
            if not isinstance(report, Failure):
                assert number in there
            elif report.outcome == "not_placed":
                assert number not in there
                missing += 1
    assert missing > 0


def test_a_bulk_message_does_not_time_out_while_those_before_it_are_acked() -> None:
    outbox = Outbox(Timeouts(refused=1_000))
    for n in range(3):
        outbox.push(Draft(f"user.{n}", "}"), 0, is_bulk=True)
    for now in (900, 1_800):
        outbox.on_answer(outbox.due(now, 1)[0].id, {"position": "7-1"}, now, 0)
        assert outbox.expire(now + 800) == []
    assert [number for number, _ in outbox.expire(2_801)] == [3]


def test_what_reached_nobody_leaves_together_and_its_keys_are_new() -> None:
    outbox = Outbox()
    for _ in range(3):
        outbox.push(Draft("news", "}"), 0)
    assert len(outbox.due(0, 64)) == 3
    assert outbox.on_broken(not_connected("refused"), 5_000) == []
    assert [due.age for due in outbox.due(5_000, 64)] == [0, 0, 0]
    outbox.on_broken(cut("reset"), 6_000)
    assert [due.age for due in outbox.due(7_000, 64)] == [2_000, 2_000, 2_000]
