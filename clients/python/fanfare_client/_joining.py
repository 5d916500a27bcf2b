"""The client's joins, which are sent to each connection.

Each topic has one request at a time, within the node's rate limit. Times are milliseconds.
"""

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
from .failure import Ending, Failure, Json, no_presence, server_error
from .message import Encoder, to_json

_log = logging.getLogger("fanfare_client")
# A node accepts a burst of 100 `join` and `leave` frames, and one more every 500 ms. 50 ms allow for jitter.
_BURST = 100
_FRAME_INTERVAL = 550
_MAX_DATA_BYTES = 1 << 10
_MAX_ID_BYTES = 128
# Completes when a node has responded, with the failure if the request was refused.
Response = asyncio.Future[Failure | None]


def checked_data(topic: str, data: Any, encoder: Encoder) -> str:
    """Serializes and validates member data. Oversized data in a poll's URL would close the whole client."""
    text = to_json(data, encoder)
    if len(text.encode()) > _MAX_DATA_BYTES:
        raise Failure("invalid_argument", "a member has at most 1 KiB of data", field="data", topic=topic)
    return text


def checked_member(topic: str, member: str | int | None) -> str | None:
    if member is None:
        return None
    if not 1 <= len(str(member).encode()) <= _MAX_ID_BYTES:
        raise Failure("invalid_argument", "a member's id has 1 to 128 bytes", field="member", topic=topic)
    return str(member)


class Pace:
    """The rate limiter for the `join` and `leave` frames of one connection."""

    def __init__(self) -> None:
        # When the rate limit will be fully replenished.
        self._replenished_at: int | None = None

    def next_at(self, now: int) -> int:
        return (
            now
            if self._replenished_at is None
            else max(now, self._replenished_at - (_BURST - 1) * _FRAME_INTERVAL)
        )

    def on_sent(self, now: int) -> None:
        self._replenished_at = (
            now if self._replenished_at is None else max(now, self._replenished_at)
        ) + _FRAME_INTERVAL


class Membership:
    """The client's membership of one topic, shared by all its joins of that topic."""

    def __init__(self, topic: str, member: str | None, guest: bool) -> None:
        self.topic = topic
        self.member = member
        self.guest = guest
        # The wanted data as JSON, and a version that grows with each change.
        self.data: str | None = None
        self.version = 0
        # When the application set it, so that a rejoin does not override newer data from another device.
        self.data_at = 0
        # The last state that a node has accepted.
        self.was_accepted = False
        self.accepted_data: str | None = None
        self.accepted_data_at = 0
        # The time that a node gave to the accepted data.
        self.accepted_data_set: int | None = None
        self.id: str | None = None
        self.is_over = False
        self.failure: Failure | None = None
        # Set once the membership has ended and no connection holds it any more.
        self.released = asyncio.Event()
        # One event per join, which is set when that join ends.
        self.holders: set[asyncio.Event] = set()
        # The number of consecutive refusals, and the time of the next attempt.
        self.tries = 0
        self.retry_at = 0
        # The number of calls of the token function when the latest join began.
        self.since = 0
        self.sent_at = 0
        self._waiting: list[tuple[int, Response]] = []

    @property
    def data_set(self) -> int | None:
        """The time that a node gave to the wanted data. Unlike an age, it stays true in a delayed request."""
        is_accepted = (self.data, self.data_at) == (self.accepted_data, self.accepted_data_at)
        return self.accepted_data_set if is_accepted else None

    def hold(self, over: asyncio.Event) -> None:
        self.holders.add(over)
        if self.is_over:
            over.set()

    def request(self, data: str | None) -> Response:
        """Requests membership with this data, or with the current data for `None`."""
        answer: Response = asyncio.get_running_loop().create_future()
        if self.is_over:
            answer.set_result(self._why_over())
        elif data is None and self.was_accepted:
            answer.set_result(None)
        else:
            if data is not None:
                self.data, self.data_at, self.version = data, present(), self.version + 1
            self._waiting.append((self.version, answer))
        return answer

    def answer(self, version: int, failure: Failure | None) -> None:
        """Completes the requests up to this version."""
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
class _SentRequest:
    """A sent `join`, or a `leave` if it has no version."""

    membership: Membership
    version: int | None = None
    data: str | None = None
    data_at: int = 0

    def on_finished(self) -> None:
        """Keeps data that has waited behind this request newer, since a node may have handled it only now."""
        if self.version != self.membership.version:
            self.membership.data_at = present()


class Joins:
    """The joins of a client."""

    def __init__(self, credentials: Credentials, schedule_step: Callable[[], None]) -> None:
        self._credentials = credentials
        self._schedule_step = schedule_step
        self._memberships: dict[str, Membership] = {}
        # The current connection's accepted joins, by topic, and its pending requests, by id.
        self._held: dict[str, _SentRequest] = {}
        self._pending: dict[int, _SentRequest] = {}
        self._pace = Pace()

    def __len__(self) -> int:
        return len(self._memberships)

    def names(self) -> Iterable[str]:
        return self._memberships.keys()

    @property
    def is_wanted(self) -> bool:
        """Whether a connection is needed."""
        return not all(map(self._waits_for_token, self._memberships.values()))

    def _waits_for_token(self, membership: Membership) -> bool:
        return not membership.is_over and self._credentials.is_waiting(("join", membership.topic))

    def enter(self, wanted: Membership) -> Membership:
        """Registers a membership, or returns the existing one of its topic."""
        membership = self._memberships.setdefault(wanted.topic, wanted)
        if (membership.member, membership.guest) != (wanted.member, wanted.guest):
            why = "this client has joined the topic as somebody else: leave first, or use another client"
            raise Failure("invalid_argument", why, field="member", topic=wanted.topic)
        membership.since = self._credentials.calls
        return membership

    def request(self, membership: Membership, data: str | None) -> Response:
        self._schedule_step()
        return membership.request(data)

    def leave(self, membership: Membership, over: asyncio.Event) -> bool:
        """Ends one join. Returns whether a `leave` will be sent to a node."""
        membership.holders.discard(over)
        over.set()
        if membership.holders or membership.is_over:
            return False
        self._end(membership, None)
        membership.retry_at = 0
        self._schedule_step()
        return any(sent.membership is membership for sent in (*self._held.values(), *self._pending.values()))

    def end(self, failure: Failure | None) -> None:
        for membership in [*self._memberships.values()]:
            self._end(membership, failure)

    def _end(self, membership: Membership, failure: Failure | None) -> None:
        del self._memberships[membership.topic]
        membership.end(failure)

    def on_dropped(self) -> None:
        """Forgets the state of a connection that has ended, so that the next one joins everything again."""
        for sent in self._pending.values():
            sent.on_finished()
        for sent in (*self._held.values(), *self._pending.values()):
            if sent.membership.is_over:
                sent.membership.released.set()
        self._held, self._pending, self._pace = {}, {}, Pace()
        for membership in self._memberships.values():
            membership.retry_at = 0

    def sync(self, session: Session | None, now: int) -> None:
        """Sends the pending joins, updates and leaves that the rate limit allows."""
        if session is None:
            return
        session.has_joins = bool(self._memberships)
        for membership in self._due(session):
            if now < max(membership.retry_at, self._pace.next_at(now)):
                continue
            self._pace.on_sent(now)
            membership.sent_at = now
            if membership.is_over:
                self._pending[session.request("leave", topic=membership.topic)] = _SentRequest(membership)
            else:
                request = _request(membership)
                if membership.data is not None and session.takes_data_age:
                    request["data_age_ms"] = max(0, now - membership.data_at)
                if membership.data_set is not None and session.takes_data_set:
                    request["data_set_ms"] = membership.data_set
                sent = _SentRequest(membership, membership.version, membership.data, membership.data_at)
                self._pending[session.request("join", **request)] = sent

    def next_deadline(self, session: Session | None, now: int) -> int | None:
        """Returns when the next pending request may be sent."""
        due = [] if session is None else self._due(session)
        return min((max(membership.retry_at, self._pace.next_at(now)) for membership in due), default=None)

    def _due(self, session: Session) -> list[Membership]:
        """Returns the memberships that need a request, the most urgent first."""
        if not session.takes_requests or (session.via == "ws" and not session.is_welcome):
            return []
        # Leaves come first, since a session has a limit on joins.
        leaves = [sent.membership for sent in self._held.values() if sent.membership.is_over]
        joins, updates = [], []
        for membership in self._memberships.values():
            held = self._held.get(membership.topic)
            # Polls cannot carry a guest, so an accepted guest waits for the next WebSocket.
            if held is None and (
                session.via == "ws" or not membership.was_accepted or membership.id is not None
            ):
                joins.append(membership)
            elif held is not None and held.membership is membership and held.version != membership.version:
                updates.append(membership)
        updates.sort(key=lambda membership: membership.sent_at)
        busy = {sent.membership.topic for sent in self._pending.values()}
        due = (membership for membership in (*leaves, *joins, *updates) if membership.topic not in busy)
        return [membership for membership in due if not self._waits_for_token(membership)]

    def on_answer(self, frame: Json) -> None:
        """Handles `joined`, or the `left` that responds to a `leave`."""
        sent = self._pending.pop(frame["id"], None)
        if sent is None:
            return
        membership = sent.membership
        if sent.version is None:
            self._release(membership)
            return
        self._held[membership.topic] = sent
        membership.was_accepted, membership.accepted_data, membership.id = (
            True,
            sent.data,
            frame.get("member"),
        )
        membership.tries, membership.accepted_data_at = 0, sent.data_at
        membership.accepted_data_set = frame.get("data_set_ms")
        sent.on_finished()
        membership.answer(sent.version, None)

    def is_about(self, frame: Json) -> bool:
        """Returns whether an `error` is the response to a `join` or a `leave`."""
        return frame.get("id") in self._pending

    def on_refused(self, session: Session, frame: Json) -> Ending | None:
        """Handles a refused request, or a join that a node has ended. Returns the error if it is retried."""
        is_error = frame["type"] == "error"
        sent = self._pending.pop(frame["id"]) if is_error else self._held.pop(frame["topic"], None)
        if sent is None:
            return None
        membership, ending = sent.membership, server_error(frame)
        # A poll has no `welcome`, so a node without presence is recognized by the unknown parameter.
        is_unknown = frame.get("field") == "join" and ending.why.startswith("unknown parameter")
        if ending.advice == "give_up" and (session.lacks_presence or is_unknown):
            ending = no_presence(again=membership.was_accepted)
        elif ending.code == "overloaded":
            # The limit on members is per node, so another node may have space.
            ending = server_error({**frame, "advice": "reroute"})
        used = session.credential_of(frame)
        verdict = self._credentials.on_error_for(
            ("join", membership.topic), membership.since, used, ending, present()
        )
        is_final = ending.advice == "give_up" if verdict is None else verdict != "retry"
        if membership.is_over and (is_final or membership.topic not in self._held):
            self._release(membership)
        elif not is_final:
            membership.retry_at = (
                present() + back_off(membership.tries, chance(), WHILE_JOINED) + ending.retry_after
            )
            membership.tries += 1
            return ending
        elif sent.version is not None and membership.was_accepted and sent.data != membership.accepted_data:
            # Only the new data may be at fault, so the member continues with its previous data.
            membership.answer(sent.version, ending.failure(topic=membership.topic))
            if membership.version == sent.version:
                membership.data, membership.data_at = membership.accepted_data, membership.accepted_data_at
                membership.version += 1
        else:
            self._fail(membership, ending)
        return None

    def on_all_refused(self, session: Session, ending: Ending) -> None:
        """Applies the refusal of an anonymous connection to each join."""
        for membership in [*self._memberships.values()]:
            need: Need = ("join", membership.topic)
            if (
                self._credentials.on_error_for(need, membership.since, session.credential, ending, present())
                != "retry"
            ):
                self._fail(membership, ending)

    def _fail(self, membership: Membership, ending: Ending) -> None:
        failure = ending.failure(topic=membership.topic)
        _log.error("the join of %s has ended: %s", membership.topic, failure)
        self._end(membership, failure)

    def _release(self, membership: Membership) -> None:
        self._held.pop(membership.topic, None)
        membership.released.set()


def _request(membership: Membership) -> Json:
    request: Json = {"topic": membership.topic}
    if membership.member is not None:
        request["member"] = membership.member
    if membership.guest:
        request["guest"] = True
    if membership.data is not None:
        request["data"] = json.loads(membership.data)
    return request
