"""Where the client wants to be: tells each connection so, one request for each topic at a time, and no faster
than a node takes them. Times are milliseconds."""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any

from ._clock import chance
from ._clock import now as present
from ._credentials import Credentials, Need
from ._session import Session
from .course import WHILE_JOINED, back_off
from .failure import Ending, Failure, Json, no_presence, told
from .message import Encoder, to_json

_log = logging.getLogger("fanfare_client")
# A node takes 100 `join` and `leave` frames at once, and one more every 500 ms. The rest is for jitter.
_BURST = 100
_EVERY = 550
_LONGEST_DATA = 1 << 10
_LONGEST_ID = 128
# Done when a node has answered: with its refusal, if it was one.
Answer = asyncio.Future[Failure | None]


def checked_data(topic: str, data: Any, encoder: Encoder) -> str:
    """Data, written down now. Too much of it in the URL of a poll would end the whole client."""
    text = to_json(data, encoder)
    if len(text.encode()) > _LONGEST_DATA:
        raise Failure("invalid_argument", "a member has at most 1 KiB of data", field="data", topic=topic)
    return text


def checked_member(topic: str, member: str | int | None) -> str | None:
    if member is None:
        return None
    if not 1 <= len(str(member).encode()) <= _LONGEST_ID:
        raise Failure("invalid_argument", "a member's id has 1 to 128 bytes", field="member", topic=topic)
    return str(member)


class Pace:
    """When one connection may send its next `join` or `leave`."""

    def __init__(self) -> None:
        # When all that was sent is paid for.
        self._paid_at: int | None = None

    def next_at(self, now: int) -> int:
        return now if self._paid_at is None else max(now, self._paid_at - (_BURST - 1) * _EVERY)

    def on_sent(self, now: int) -> None:
        self._paid_at = (now if self._paid_at is None else max(now, self._paid_at)) + _EVERY


class Place:
    """The client's place in one topic, shared by all its joins of that topic."""

    def __init__(self, topic: str, member: str | None, guest: bool) -> None:
        self.topic = topic
        self.member = member
        self.guest = guest
        # The data that is wanted, as JSON, and a number that grows with each change.
        self.data: str | None = None
        self.version = 0
        # When the application set it, so that a rejoin does not override newer data from another device.
        self.data_at = 0
        # What a node has taken last.
        self.was_taken = False
        self.taken_data: str | None = None
        self.taken_data_at = 0
        self.id: str | None = None
        self.is_over = False
        self.failure: Failure | None = None
        # It is over, and no connection has it any more.
        self.released = asyncio.Event()
        # One for each join, set at its end.
        self.holders: set[asyncio.Event] = set()
        # Refusals in a row, and when to ask again.
        self.tries = 0
        self.retry_at = 0
        # The number of calls of the token function when the latest join began.
        self.since = 0
        self.asked_at = 0
        self._waiting: list[tuple[int, Answer]] = []

    def hold(self, over: asyncio.Event) -> None:
        self.holders.add(over)
        if self.is_over:
            over.set()

    def request(self, data: str | None) -> Answer:
        """Asks to be here with this data; `None`: with what it has."""
        answer: Answer = asyncio.get_running_loop().create_future()
        if self.is_over:
            answer.set_result(self._why_over())
        elif data is None and self.was_taken:
            answer.set_result(None)
        else:
            if data is not None:
                self.data, self.data_at, self.version = data, present(), self.version + 1
            self._waiting.append((self.version, answer))
        return answer

    def answer(self, version: int, failure: Failure | None) -> None:
        """Answers the requests up to this one."""
        for wanted, answer in self._waiting:
            if wanted <= version:
                answer.set_result(failure)
        self._waiting = [one for one in self._waiting if one[0] > version]

    def end(self, failure: Failure | None) -> None:
        self.is_over, self.failure = True, failure
        self.answer(self.version, self._why_over())
        for over in self.holders:
            over.set()

    def _why_over(self) -> Failure:
        return self.failure or Failure("closed", "it has left the topic", topic=self.topic)


@dataclass(frozen=True)
class _Said:
    """A request about a place. Without a version it is a `leave`."""

    place: Place
    version: int | None = None
    data: str | None = None
    data_at: int = 0


class Joins:
    """The joins of a client."""

    def __init__(self, credentials: Credentials, poke: Callable[[], None]) -> None:
        self._credentials = credentials
        self._poke = poke
        self._places: dict[str, Place] = {}
        # Of the present connection: the joins that it has, by topic, and unanswered requests, by number.
        self._held: dict[str, _Said] = {}
        self._asked: dict[int, _Said] = {}
        self._pace = Pace()

    def __len__(self) -> int:
        return len(self._places)

    def names(self) -> Iterable[str]:
        return self._places.keys()

    @property
    def is_wanted(self) -> bool:
        """Whether a connection is needed."""
        return not all(map(self._waits_for_token, self._places.values()))

    def _waits_for_token(self, place: Place) -> bool:
        return not place.is_over and self._credentials.is_waiting(("join", place.topic))

    def enter(self, wanted: Place) -> Place:
        """The place in its topic: this one, unless there is one already."""
        place = self._places.setdefault(wanted.topic, wanted)
        if (place.member, place.guest) != (wanted.member, wanted.guest):
            why = "this client has joined the topic as somebody else: leave first, or use another client"
            raise Failure("invalid_argument", why, field="member", topic=wanted.topic)
        place.since = self._credentials.calls
        return place

    def say(self, place: Place, data: str | None) -> Answer:
        self._poke()
        return place.request(data)

    def leave(self, place: Place, over: asyncio.Event) -> bool:
        """One join ends. True: a node is about to be told."""
        place.holders.discard(over)
        over.set()
        if place.holders or place.is_over:
            return False
        self._end(place, None)
        place.retry_at = 0
        self._poke()
        return any(said.place is place for said in (*self._held.values(), *self._asked.values()))

    def end(self, failure: Failure | None) -> None:
        for place in [*self._places.values()]:
            self._end(place, failure)

    def _end(self, place: Place, failure: Failure | None) -> None:
        del self._places[place.topic]
        place.end(failure)

    def on_dropped(self) -> None:
        """The connection is over. The next one knows nothing."""
        for said in (*self._held.values(), *self._asked.values()):
            if said.place.is_over:
                said.place.released.set()
        self._held, self._asked, self._pace = {}, {}, Pace()
        for place in self._places.values():
            place.retry_at = 0

    def sync(self, session: Session | None, now: int) -> None:
        """Sends what the connection does not know yet, as far as its pace allows."""
        if session is None:
            return
        session.has_joins = bool(self._places)
        for place in self._due(session):
            if now < max(place.retry_at, self._pace.next_at(now)):
                continue
            self._pace.on_sent(now)
            place.asked_at = now
            if place.is_over:
                self._asked[session.ask("leave", topic=place.topic)] = _Said(place)
            else:
                request = _request(place)
                if place.data is not None and session.takes_data_age:
                    request["data_age_ms"] = max(0, now - place.data_at)
                said = _Said(place, place.version, place.data, place.data_at)
                self._asked[session.ask("join", **request)] = said

    def look_at(self, session: Session | None, now: int) -> int | None:
        """When the next request that waits may be sent."""
        due = [] if session is None else self._due(session)
        return min((max(place.retry_at, self._pace.next_at(now)) for place in due), default=None)

    def _due(self, session: Session) -> list[Place]:
        """The places about which something is to be said, the most urgent first."""
        if not session.takes_requests or (session.via == "ws" and not session.is_welcome):
            return []
        # Leaves come first, since a session has room for only so many joins.
        leaves = [said.place for said in self._held.values() if said.place.is_over]
        joins, updates = [], []
        for place in self._places.values():
            held = self._held.get(place.topic)
            # Polls cannot carry a guest: one that was here waits for the next WebSocket.
            if held is None and (session.via == "ws" or not place.was_taken or place.id is not None):
                joins.append(place)
            elif held is not None and held.place is place and held.version != place.version:
                updates.append(place)
        updates.sort(key=lambda place: place.asked_at)
        busy = {said.place.topic for said in self._asked.values()}
        due = (place for place in (*leaves, *joins, *updates) if place.topic not in busy)
        return [place for place in due if not self._waits_for_token(place)]

    def on_answer(self, frame: Json) -> None:
        """`joined`, or a `left` that was asked for."""
        said = self._asked.pop(frame["id"], None)
        if said is None:
            return
        place = said.place
        if said.version is None:
            self._release(place)
            return
        self._held[place.topic] = said
        place.was_taken, place.taken_data, place.id = True, said.data, frame.get("member")
        place.tries, place.taken_data_at = 0, said.data_at
        place.answer(said.version, None)

    def is_about(self, frame: Json) -> bool:
        """Whether an `error` answers a `join` or a `leave`."""
        return frame.get("id") in self._asked

    def on_refused(self, session: Session, frame: Json) -> Ending | None:
        """A node refused a request, or ended a join by `left`. Why, if it will be asked again."""
        is_error = frame["type"] == "error"
        said = self._asked.pop(frame["id"]) if is_error else self._held.pop(frame["topic"], None)
        if said is None:
            return None
        place, ending = said.place, told(frame)
        # A poll has no `welcome`: a node without presence does not know its parameter.
        is_unknown = frame.get("field") == "join" and ending.why.startswith("unknown parameter")
        if ending.advice == "give_up" and (session.lacks_presence or is_unknown):
            ending = no_presence(again=place.was_taken)
        elif ending.code == "overloaded":
            # Each node has its own room for members.
            ending = told({**frame, "advice": "reroute"})
        used = session.credential_of(frame)
        verdict = self._credentials.on_error_for(("join", place.topic), place.since, used, ending, present())
        is_final = ending.advice == "give_up" if verdict is None else verdict != "retry"
        if place.is_over and (is_final or place.topic not in self._held):
            self._release(place)
        elif not is_final:
            place.retry_at = present() + back_off(place.tries, chance(), WHILE_JOINED) + ending.retry_after
            place.tries += 1
            return ending
        elif said.version is not None and place.was_taken and said.data != place.taken_data:
            # Only the new data may be at fault: the member goes on with what it had.
            place.answer(said.version, ending.failure(topic=place.topic))
            if place.version == said.version:
                place.data, place.data_at = place.taken_data, place.taken_data_at
                place.version += 1
        else:
            self._fail(place, ending)
        return None

    def on_all_refused(self, session: Session, ending: Ending) -> None:
        """A node has refused an anonymous connection, which is a refusal of each join."""
        for place in [*self._places.values()]:
            need: Need = ("join", place.topic)
            if (
                self._credentials.on_error_for(need, place.since, session.credential, ending, present())
                != "retry"
            ):
                self._fail(place, ending)

    def _fail(self, place: Place, ending: Ending) -> None:
        failure = ending.failure(topic=place.topic)
        _log.error("the join of %s has ended: %s", place.topic, failure)
        self._end(place, failure)

    def _release(self, place: Place) -> None:
        self._held.pop(place.topic, None)
        place.released.set()


def _request(place: Place) -> Json:
    request: Json = {"topic": place.topic}
    if place.member is not None:
        request["member"] = place.member
    if place.guest:
        request["guest"] = True
    if place.data is not None:
        request["data"] = json.loads(place.data)
    return request
