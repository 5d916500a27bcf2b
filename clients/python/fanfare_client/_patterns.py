"""Wildcard subscriptions.

Each has a connection of its own, because a session allows only a few patterns, and none that overlap with
each other or with its topics. On that connection the pattern acts as the only topic, and its cursor as the
position, so that reconnects, tokens and backpressure work as they do for topics.
"""

from __future__ import annotations

from ._connection import Connection, Owner
from ._joining import Joins
from ._poll import GRACE, PollLink
from ._progress import Progress, is_replay, start_members
from ._reading import Topics
from ._session import Session
from ._topics import Reader, Topic
from .failure import Json, server_error

# The number of items in a poll, which also limits the length of their cursors.
_POLL_LIMIT = 250
# Another node may already be upgraded, so this is temporary.
_TOO_OLD = {
    "code": "unsupported",
    "advice": "reroute",
    "detail": "the node is too old for patterns: upgrade all nodes, then run `fanfare cluster upgrade`",
}
_OTHER_CURSOR = {"code": "bad_cursor", "detail": "the cursor is not of this pattern: start without it"}


class _Stream(Topic):
    """The stream of a pattern, which has one reader."""

    def __init__(self, reader: Reader) -> None:
        super().__init__(reader.topic, reader.start)
        self.progress = Progress("latest" if is_replay(reader.start) else reader.start)
        self._requested = reader.start

    @property
    def from_(self) -> str:
        return self.progress.cursor or self._requested

    def on_subscribed(self, frame: Json) -> None:
        self.tries = 0
        self.receive([], self.progress.cursor or frame["cursor"])
        for reader in self.readers:
            reader.leaves_out = frame.get("leaves_out", [])
            reader.release()
            reader.ready.set()

    def receive(self, items: list[Json], cursor: str | None) -> None:
        fresh = self.progress.receive(items, cursor)
        for reader in self.readers:
            reader.extend(fresh, str(self.progress))

    def resume(self, reader: Reader) -> None:
        reader.state = "joined"


class _OnePattern(Topics):
    """The subscriptions of a pattern's connection."""

    def join(self, reader: Reader) -> None:
        self.stream = self._topics[reader.topic] = _Stream(reader)
        super().join(reader)

    def on_takeover(self, frame: Json) -> None:
        # Two streams cannot be merged, so the new connection subscribes again from the current cursor.
        self.stream.is_stale = True


class _PatternPolls(PollLink):
    """Long polls of one pattern."""

    def send(self, frame: Json | str) -> None:
        if isinstance(frame, dict) and "pattern" in frame:
            frame = {"from": frame.get("cursor", "latest"), **frame, "topic": frame["pattern"]}
        super().send(frame)

    async def _poll(self, group: list[str], wait: int) -> None:
        (pattern,) = group
        subscription = self._subscriptions[pattern]
        # The first response returns a cursor immediately, so that an early disconnect loses nothing.
        wait = 0 if self._pings or subscription.id is not None else wait
        params = [("pattern", pattern), ("limit", str(_POLL_LIMIT)), ("wait", str(wait))]
        body = await self._get([*params, *start_members(subscription.at).items()], wait + GRACE)
        if self._is_restart_scheduled:
            return
        request, cursor = subscription.id, body["cursor"]
        subscription.id, subscription.at = None, cursor
        if request is not None:
            # The first poll of a replay also has the cursor before its items.
            self._emit({"cursor": cursor, **body["patterns"][pattern], "type": "subscribed", "id": request})
        self._emit({"type": "items", "items": body["items"], "cursor": cursor})
        self._on_alive()


class PatternConnection(Connection):
    """The connection of one wildcard subscription."""

    _poll_link = _PatternPolls
    _publishes = False

    def __init__(self, engine: Owner, reader: Reader) -> None:
        super().__init__(engine)
        topics = _OnePattern(self._credentials, engine.read, engine.run, engine.schedule_step)
        topics.join(reader)
        self._topics, self._stream = topics, topics.stream
        self._joins = Joins(self._credentials, engine.schedule_step)

    def step(self, at: int) -> list[int | None]:
        """Connects and subscribes. Returns the times at which there may be more to do."""
        self.maintain(at)
        self._topics.sync(self.session, at)
        return [self._topics.next_deadline(at), *self.next_deadline(at)]

    def _dispatch(self, session: Session, frame: Json) -> None:
        stream, kind = self._stream, frame["type"]
        if kind in ("items", "heartbeat"):
            if session.topics.get(stream.name) == "on" and not stream.is_stale:
                stream.receive(frame.get("items", []), frame.get("cursor"))
        elif frame.get("answer") == "latest" and stream.progress.cursor and not stream.is_stale:
            # Continuing would skip messages without a gap.
            self._on_refused(session, stream.name, _OTHER_CURSOR)
        else:
            super()._dispatch(session, {**frame, "topic": stream.name})

    def _on_refused(self, session: Session, topic: str, frame: Json) -> None:
        is_unknown = frame.get("code") == "invalid_argument" and frame.get("field") in ("topic", "pattern")
        ending = server_error(_TOO_OLD if is_unknown else frame)
        if ending.advice in ("retry_later", "reroute"):
            # The connection has no other use, and the status then shows the reason.
            self.on_end(session, ending)
        else:
            super()._on_refused(session, topic, frame)
