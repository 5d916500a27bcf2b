"""One connection to a node: what was asked over it, what is unanswered, and whether it is still alive."""

from __future__ import annotations

import itertools
from collections import deque
from dataclasses import dataclass
from typing import Literal

from ._credentials import Credential
from ._poll import GRACE, WAIT
from ._ws import Link
from .failure import Ending, Json, cut
from .outbox import Due

# What a first answer may take, and that to a `ping`.
_ANSWER = 5_000
_REFRESH = 15_000
# Beyond a heartbeat, or after a draft, so much silence is worth a question.
_PROMPT = 3_000
# And so much to a client that has joined: it must find a dead node out, and reach another, within 15 s.
_QUIET_JOINED = 6_000


@dataclass(frozen=True)
class _Refresh:
    """A `refresh` request without a response."""

    id: int
    credential: Credential
    sent_at: int


class Session:
    """See the module. Times are milliseconds."""

    def __init__(self, link: Link, credential: Credential, heartbeat: int, now: int) -> None:
        self.link = link
        self.credential = credential
        self.refreshing: _Refresh | None = None
        # When to send a `refresh` again that the node could not verify yet.
        self.refresh_at = 0
        # The credentials before recent refreshes, each with the id of that `refresh`.
        self._replaced: deque[tuple[int, Credential]] = deque(maxlen=8)
        self.has_responded = False
        self.via = link.via
        self.node: str | None = None
        self.in_order = False
        # A poll finds out by itself whether its node takes `data_age_ms`.
        self.takes_data_age = link.via == "poll"
        # Its `welcome` does not list presence. A request is sent anyway, since the cluster may have been
        # upgraded after that; this explains a refusal.
        self.lacks_presence = False
        self.has_joins = False
        # It has delivered an answer to a request, items or a heartbeat: opening is not enough.
        self.works = False
        self.is_welcome = False
        # Drafts are to go elsewhere: it ends when those in flight are answered.
        self.leaves: Ending | None = None
        self.topics: dict[str, Literal["asked", "on", "leaving"]] = {}
        # Topics whose `subscribe` is unanswered, by their requests.
        self.subscribes: dict[int, str] = {}
        # Drafts in flight, by their requests.
        self.drafts: dict[int, Due] = {}
        # Frames that wait until this connection takes over from another.
        self.held: list[Json] | None = None
        self._heartbeat = heartbeat
        self._ids = itertools.count(1)
        self._began = self._heard_at = now
        self._pinged_at: int | None = None
        # An answer to a `ping` is awaited, and there was a reason to doubt.
        self.is_checked = False

    def ask(self, type_: str, **members: object) -> int:
        """Sends a request; its number."""
        number = next(self._ids)
        self.link.send({"type": type_, "id": number, **members})
        return number

    def subscribe(self, topic: str, from_: str) -> None:
        self.topics[topic] = "asked"
        self.subscribes[self.ask("subscribe", topic=topic, **{"from": from_})] = topic

    def unsubscribe(self, topic: str) -> None:
        self.topics[topic] = "leaving"
        self.ask("unsubscribe", topic=topic)

    def publish(self, due: Due) -> None:
        number = next(self._ids)
        self.drafts[number] = due
        order = ',"in_order":true' if due.in_order and self.in_order else ""
        self.link.send(f'{{"type":"publish","id":{number},"key_age_ms":{due.age}{order},{due.draft.rest}')

    @property
    def takes_requests(self) -> bool:
        """Whether new requests may be sent. Those that wait for a refresh are sent with the new token."""
        is_refreshing = self.refreshing is not None and self.via == "ws"
        return self.leaves is None and not is_refreshing and self.credential.refusal is None

    @property
    def can_publish(self) -> bool:
        # A message that the new token allows must not overtake one that the old token is about to refuse.
        oldest = next(iter(self.drafts), None)
        is_mixed = oldest is not None and self.credential_of({"id": oldest}) is not self.credential
        return self.is_welcome and self.takes_requests and not is_mixed

    def can_change_to(self, new: Credential) -> bool:
        """Whether `refresh` works for this credential. A login or logout needs a new connection."""
        old = self.credential
        return old.fits_frame and new.fits_frame and old.subject == new.subject

    def refresh(self, new: Credential, now: int) -> None:
        """Sends a new token, unless it is too early for that."""
        if self.via == "poll":
            self.credential = new
        elif self.refreshing is not None or not self.is_welcome or now < self.refresh_at:
            return
        self.refreshing = _Refresh(self.ask("refresh", token=new.text), new, now)

    def end_refresh(self, frame: Json) -> Credential | None:
        """Returns the new credential if the frame is the response to the pending `refresh`."""
        refresh = self.refreshing
        if refresh is None or frame.get("id") != refresh.id:
            return None
        self.refreshing = None
        if frame["type"] == "refreshed" and self.via == "ws":
            self._replaced.append((refresh.id, self.credential))
            self.credential = refresh.credential
        return refresh.credential

    def credential_of(self, frame: Json) -> Credential:
        """Returns the credential with which the node has checked what this frame is about."""
        if frame.get("id") is None:
            # A node ends the topics that a new token does not allow before it sends `refreshed`.
            return self.credential if self.refreshing is None else self.refreshing.credential
        return next((old for number, old in self._replaced if frame["id"] < number), self.credential)

    def on_frame(self, frame: Json, now: int) -> None:
        """Something was heard."""
        self._heard_at, self._pinged_at, self.is_checked = now, None, False
        self.has_responded = True
        match frame["type"]:
            case "welcome":
                self.is_welcome = True
                self.node = frame.get("node")
                self._heartbeat = frame.get("heartbeat_ms", self._heartbeat)
                self.in_order = "in_order" in frame.get("features", ())
                self.takes_data_age = "data_age" in frame.get("features", ())
                self.lacks_presence = "presence" not in frame.get("features", ())
            case "subscribed" | "joined" | "items" | "heartbeat" | "pong" | "ack":
                self.works = True

    def check(self, now: int) -> None:
        """Asks whether anybody is there."""
        self.is_checked = True
        self._ping(now)

    def _ping(self, now: int) -> None:
        if self._pinged_at is None:
            self._pinged_at = now
            self.ask("ping")

    def look(self, now: int, unanswered_for: int) -> Ending | None:
        """The end of a connection that is open and dead. `unanswered_for`: the oldest draft in flight."""
        if self._is_mute and now - self._began > _ANSWER:
            return cut("the node did not answer in time")
        if self._pinged_at is not None and now - self._pinged_at > _ANSWER:
            return cut("the connection is open, and nothing answers")
        if self.refreshing is not None and self.via == "ws" and now - self.refreshing.sent_at > _REFRESH:
            return cut("the node did not respond to a new token")
        silent = now - self._heard_at
        if silent > self._silence:
            return cut(f"nothing was heard for {silent // 1000} s")
        if self.works and (silent > self._quiet or min(silent, unanswered_for) > _PROMPT):
            self.check(now)
        elif self._is_urgent and silent > _QUIET_JOINED:
            self._ping(now)
        return None

    @property
    def _is_urgent(self) -> bool:
        # Joins over polls ask often enough by themselves.
        return self.has_joins and self.works and self.via == "ws"

    @property
    def _quiet(self) -> int:
        return (self._heartbeat if self.via == "ws" else WAIT * 1000) + _PROMPT

    @property
    def _silence(self) -> int:
        return 2 * self._heartbeat + 5_000 if self.via == "ws" else (WAIT + GRACE) * 1000

    @property
    def _is_mute(self) -> bool:
        # Of polls, the first request has a limit of its own.
        return self.via == "ws" and self._heard_at == self._began and not self.is_welcome

    def look_at(self, now: int) -> int:
        """When to look again."""
        times = [self._heard_at + self._quiet, self._heard_at + self._silence]
        if self._is_mute:
            times.append(self._began + _ANSWER)
        if self._pinged_at is not None:
            times.append(self._pinged_at + _ANSWER)
        if self.refreshing is not None:
            times.append(self.refreshing.sent_at + _REFRESH)
        times.append(self.refresh_at)
        if self._is_urgent:
            times.append(self._heard_at + _QUIET_JOINED)
        if self.drafts:
            times.append(now + 500)
        return min((at for at in times if at >= now), default=now) + 1
