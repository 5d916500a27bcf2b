"""What becomes of messages on their way: which is sent next and with which age, which is sent again, and
when one is given up.

A value without a clock: times are milliseconds, and time and chance are arguments.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from .course import back_off, without_network
from .failure import Ending, Failure, Json, Verdict, awaiting_token, earlier_failed

# An answer may take so long on its way, beyond the time that the server has.
_GRACE = 5_000
# One more with each ack makes twice as many in the time of an answer: from so many on there is no limit.
_OPEN = 256


@dataclass(frozen=True)
class Patience:
    """How long to try, in ms: with a draft that may be placed (at most half of the time for which a node
    knows its key), with one that surely is not, and what the server may take for one sending."""

    unknown: int = 60_000
    refused: int = 30_000
    sending: int = 5_000


@dataclass(frozen=True)
class Draft:
    """A message to publish, with a key."""

    topic: str
    # The members of its line in `/v1/publish/batch` as JSON, without the first brace.
    rest: str
    payload_size: int = 0

    @property
    def size(self) -> int:
        """The bytes of its line, including the age of its key."""
        return len(self.rest.encode()) + 32


@dataclass(frozen=True)
class Due:
    """A draft that leaves now."""

    id: int
    draft: Draft
    age: int
    # Others of its topic are on their way, and it may not overtake them.
    in_order: bool

    @property
    def line(self) -> str:
        return f'{{"key_age_ms":{self.age},{self.draft.rest}'


@dataclass
class _Row:
    draft: Draft
    taken: int
    # When it is to be sent, or was sent (in flight).
    at: int
    is_bulk: bool = False
    in_flight: bool = False
    # Since when it may be placed: its key is as old.
    first_sent: int | None = None
    # A sending may have placed it.
    unknown: bool = False
    tries: int = 0
    last: Ending | None = None
    # Why it must not be sent again. `expire` reports it as soon as it is not in flight.
    cancelled: Ending | None = None


@dataclass
class _Lane:
    """The drafts of one topic: after a refusal the first goes alone, then more and more at a time."""

    drafts: int = 0
    in_flight: int = 0
    window: int = _OPEN
    # The first waits to be sent again: what is acked meanwhile left before.
    held: bool = False
    # When one was acked last, and how long a node asked to wait since then.
    moved: int = 0
    asked: int = 0

    @property
    def has_room(self) -> bool:
        return self.window >= _OPEN or self.in_flight < self.window


def leaves_hole(failure: Failure, verdict: Verdict) -> bool:
    """Whether a final refusal is not the fault of the message, so that later ones must not follow it."""
    is_from_proxy = failure.code.startswith("http_") and failure.code != "http_413"
    return failure.outcome == "unknown" or verdict == "fail_all" or is_from_proxy


class BatchLimit:
    """How much one request may carry. It stays below 1 MB, a common limit of proxies."""

    def __init__(self) -> None:
        self.count = 256
        self.bytes = 900_000

    def shrinks(self, batch: list[Due], ending: Ending) -> bool:
        """Whether a request was refused as a whole for its size, so that it is sent again in parts."""
        if ending.http != 413 or len(batch) < 2:
            return False
        self.bytes = sum(due.draft.size for due in batch) // 2
        return True


@dataclass
class Outbox:
    """Drafts in the order they were taken, each with a number."""

    patience: Patience = field(default_factory=Patience)
    _next: int = 1
    _rows: dict[int, _Row] = field(default_factory=dict)
    _lanes: dict[str, _Lane] = field(default_factory=dict)
    _in_flight: int = 0
    _acked_at: int = 0

    def __len__(self) -> int:
        return len(self._rows)

    @property
    def in_flight(self) -> int:
        return self._in_flight

    def push(self, draft: Draft, now: int, *, is_bulk: bool = False) -> int:
        """Takes a draft; its number."""
        number = self._next
        self._next += 1
        self._rows[number] = _Row(draft, taken=now, at=now, is_bulk=is_bulk)
        self._lanes.setdefault(draft.topic, _Lane()).drafts += 1
        return number

    def topics(self) -> Iterable[str]:
        return self._lanes.keys()

    def due(
        self,
        now: int,
        most: int,
        most_bytes: int | None = None,
        *,
        before: int | None = None,
        is_paused: Callable[[str], bool] = lambda _: False,
    ) -> list[Due]:
        """What to send now: in the first order, and of a topic nothing before an earlier one that waits.

        The first draft is returned even if it exceeds `most_bytes`. Drafts from the number `before` on wait.
        """
        out: list[Due] = []
        held: set[str] = set()
        for number, row in self._rows.items():
            if len(out) >= most or (before is not None and number >= before):
                break
            topic = row.draft.topic
            if row.in_flight or topic in held:
                continue
            lane = self._lanes[topic]
            if row.at > now or not lane.has_room or row.cancelled is not None or is_paused(topic):
                held.add(topic)
                continue
            if most_bytes is not None:
                most_bytes -= row.draft.size
                if most_bytes < 0 and out:
                    break
            row.first_sent = now if row.first_sent is None else row.first_sent
            row.at, row.in_flight = now, True
            self._in_flight += 1
            lane.in_flight += 1
            lane.held = False
            out.append(Due(number, row.draft, now - row.first_sent, lane.in_flight > 1))
        return out

    def on_answer(
        self, number: int, answer: Json | Ending, now: int, chance: int, verdict: Verdict = None
    ) -> Json | Failure | None:
        """What a sending came to: an ack, or why there is none. Returns what is final."""
        row = self._rows.get(number)
        if row is None or not row.in_flight:
            return None
        self._on_back(row)
        topic = row.draft.topic
        lane = self._lanes[topic]
        if not isinstance(answer, Ending):
            lane.moved, lane.asked, self._acked_at = now, 0, now
            if not lane.held:
                lane.window = min(lane.window + 1, _OPEN)
            self._forget(number, row)
            return answer
        unknown = not answer.placed_nothing
        row.unknown |= unknown or answer.code == "idempotency_expired"
        if not row.unknown:
            # It is placed nowhere, so its key is as new as it was.
            row.first_sent = None
        row.last = awaiting_token(answer) if verdict == "retry" else answer
        is_final = answer.advice == "give_up" if verdict is None else verdict != "retry"
        if is_final and not unknown and answer.kind == "told":
            failure = self._end(number, row)
            if leaves_hole(failure, verdict):
                behind = [n for n, one in self._rows.items() if n > number and one.draft.topic == topic]
                self.cancel(behind, earlier_failed(failure))
            return failure
        row.at = now
        excused = 0
        if not self._is_behind(number, topic):
            # A draft that needs a new token waits for that instead.
            delay = back_off(0 if verdict == "retry" else row.tries, chance)
            row.at = now + (without_network(chance) if answer.is_local else delay) + answer.retry_after
            row.tries += 1
            excused = answer.retry_after if answer.code == "rate_limited" else 0
        lane.window, lane.held = 1, True
        lane.asked += excused
        return None

    def on_broken(self, ending: Ending, now: int) -> list[tuple[int, Failure]]:
        """The connection is gone, or never was: what was in flight is due again at once."""
        for row in self._rows.values():
            if row.in_flight:
                self._on_back(row)
                row.unknown |= ending.kind != "not_connected"
                if not row.unknown:
                    row.first_sent = None
                row.last, row.at = ending, now
                row.tries += 1
        return self.expire(now)

    def on_unreachable(self, ending: Ending) -> None:
        """No node can be reached, or none takes us: what waits hears of it."""
        for row in self._rows.values():
            if not row.in_flight and not row.unknown:
                row.last = ending

    def hurry(self, now: int) -> None:
        """A node may be reached again: what waits for that is due."""
        for row in self._rows.values():
            if not row.in_flight and row.last is not None and row.last.kind == "not_connected":
                row.at = min(row.at, now)

    def expire(self, now: int) -> list[tuple[int, Failure]]:
        """Reports what has waited too long, what is behind that in its topic, and what is cancelled."""
        reports = []
        broken: dict[str, Ending] = {}
        for number, row in list(self._rows.items()):
            topic = row.draft.topic
            row.cancelled = row.cancelled or broken.get(topic)
            if row.in_flight:
                continue
            if now > self._limit(row):
                reports.append((number, self._end(number, row)))
                if topic not in broken:
                    broken[topic] = earlier_failed(reports[-1][1])
            elif row.cancelled is not None:
                row.last = row.cancelled
                reports.append((number, self._end(number, row)))
        return reports

    def cancel(self, numbers: Iterable[int], ending: Ending) -> None:
        """These drafts are not sent any more. One that is in flight may still be acked."""
        for number in numbers:
            row = self._rows.get(number)
            if row is not None and row.cancelled is None:
                row.cancelled = ending

    def end(self, ending: Ending) -> list[tuple[int, Failure]]:
        """There will be no other sending: reports everything."""
        self.on_unreachable(ending)
        rows = list(self._rows.items())
        for _, row in rows:
            if row.in_flight:
                self._on_back(row)
                row.unknown, row.last = True, ending
        return [(number, self._end(number, row)) for number, row in rows]

    def is_overdue(self, now: int) -> bool:
        """Whether an answer is missing for so long that the connection is as good as broken."""
        return self.unanswered_for(now) > self.patience.sending + _GRACE

    def unanswered_for(self, now: int) -> int:
        """For how long the oldest draft in flight has had no answer."""
        if not self._in_flight:
            return 0
        return now - min(row.at for row in self._rows.values() if row.in_flight)

    def due_at(self) -> int | None:
        """When `due` gives the next draft. One without room waits for an answer."""
        seen: set[str] = set()
        soonest: int | None = None
        for row in self._rows.values():
            topic = row.draft.topic
            if row.in_flight or topic in seen:
                continue
            seen.add(topic)
            if self._lanes[topic].has_room and (soonest is None or row.at < soonest):
                soonest = row.at
        return soonest

    def _is_behind(self, number: int, topic: str) -> bool:
        """Whether an earlier one of the topic waits: then this one failed for that one's sake."""
        for other, row in self._rows.items():
            if other == number:
                return False
            if row.draft.topic == topic and not row.in_flight:
                return True
        return False

    def _limit(self, row: _Row) -> int:
        if row.unknown and row.first_sent is not None:
            return row.first_sent + self.patience.unknown
        # While others of its topic are placed its turn is to come, and waiting as asked is no failure.
        lane = self._lanes[row.draft.topic]
        # The same holds for bulk messages that wait for their first turn while those of other topics move.
        moved = self._acked_at if row.is_bulk and row.last is None else lane.moved
        return max(row.taken, moved) + lane.asked + self.patience.refused

    def _on_back(self, row: _Row) -> None:
        row.in_flight = False
        self._in_flight -= 1
        self._lanes[row.draft.topic].in_flight -= 1

    def _forget(self, number: int, row: _Row) -> None:
        del self._rows[number]
        lane = self._lanes[row.draft.topic]
        lane.drafts -= 1
        if lane.drafts == 0:
            del self._lanes[row.draft.topic]

    def _end(self, number: int, row: _Row) -> Failure:
        self._forget(number, row)
        topic = row.draft.topic
        if row.unknown:
            why = row.last.why if row.last else "no answer in time"
            text = f"an answer was lost, so the message may have been sent; no better answer came: {why}"
            failure = Failure("outcome_unknown", text, outcome="unknown", topic=topic)
            failure.__cause__ = row.last.cause if row.last else None
            return failure
        if row.last is not None:
            return row.last.failure("not_placed", topic)
        return Failure("unreachable", "no node was reached in time", outcome="not_placed", topic=topic)
