"""The topics that are read: where each stands, who reads it, and how many items wait for each reader.

A topic is subscribed to once, however many read it. Readers that fall behind leave the shared stream and
come back to it: alone from their own position, else by reading what they missed.
"""

from __future__ import annotations

import asyncio
from collections import deque
from dataclasses import replace
from typing import Literal

from .failure import Failure, Json
from .message import Gap, Message, after, read_item
from .position import above, after_gap, distance, received

# So many items may wait for a reader, and at so many it takes more.
_FULL = 1_000
_RESUME = 500
Item = Message | Gap


class Reader:
    """One subscription of the application, and the items that wait for it."""

    def __init__(self, topic: str, start: str) -> None:
        self.topic = topic
        self.start = start
        # `joined`: gets what the stream brings. `behind`: reads what it missed. `full`: waits for room.
        self.state: Literal["joined", "behind", "full", "ended"] = "joined"
        # Everything up to here is in the queue or was taken.
        self.position: str | None = None
        # Where it entered the topic's stream. Gaps up to here were meant for other readers.
        self.entry: str | None = None
        self.head: str | None = None
        self.failure: BaseException | None = None
        self.ready = asyncio.Event()
        # What the stream brings while it is `behind`; `None`: that was too much to keep.
        self.aside: list[Item] | None = None
        self._queue: deque[Item] = deque()
        self._news = asyncio.Event()

    def attach(self, position: str, head: str) -> None:
        """A node has answered: what follows `position` is delivered."""
        if self.position is None:
            self.position, self.entry, self.head = position, position, head
        self.ready.set()

    def put(self, item: Item) -> None:
        """Takes an item if it is new."""
        if isinstance(item, Gap):
            gap = self._own_part(item)
            if gap is None:
                return
            item, self.position = gap, after_gap(self.position, gap.reason, gap.to)
        elif received(self.position, item.position):
            self.position = item.position
        else:
            return
        self._queue.append(item)
        self._news.set()

    def _own_part(self, gap: Gap) -> Gap | None:
        """Returns what this reader misses of a gap, which may have been meant for one that is elsewhere."""
        at = self.entry
        if gap.reason == "position_ahead":
            if self.position is not None and not above(self.position, gap.to):
                return None
            self.entry = gap.to
            return gap
        if at is None or at == gap.from_:
            return gap
        if not above(gap.to, at):
            return None
        return replace(gap, from_=at, missed=distance(at, gap.to)) if above(at, gap.from_) else gap

    @property
    def is_full(self) -> bool:
        return len(self._queue) >= _FULL

    @property
    def has_room_again(self) -> bool:
        return len(self._queue) <= _RESUME

    async def take(self) -> Item | None:
        """The next item; `None` after the end."""
        while not self._queue:
            if self.state == "ended":
                if self.failure is not None:
                    raise self.failure
                return None
            self._news.clear()
            await self._news.wait()
        return self._queue.popleft()

    def drop_up_to(self, position: str) -> None:
        """The application knows everything up to there."""
        waiting = [item for item in self._queue if isinstance(item, Gap) or above(item.position, position)]
        self._queue = deque(waiting)
        if self.position is None or above(position, self.position):
            self.position = position

    def end(self, failure: BaseException | None) -> None:
        if self.state != "ended":
            self.state, self.failure = "ended", failure
            if failure is None:
                self._queue.clear()
            self.ready.set()
            self._news.set()


class Topic:
    """A topic's one stream."""

    def __init__(self, name: str, start: str) -> None:
        self.name = name
        self.start = start
        # Everything up to here was received.
        self.at: str | None = None
        # While a node sends the stream: the highest position that is known to exist.
        self.head: str | None = None
        self.readers: list[Reader] = []
        # The stream that a node may still send is not the one wanted: it must end first.
        self.is_stale = True
        # Refusals in a row, and when to ask again.
        self.tries = 0
        self.retry_at = 0
        # The number of calls of the token function when the latest reader began.
        self.since = 0

    @property
    def is_wanted(self) -> bool:
        return any(reader.state == "joined" for reader in self.readers)

    @property
    def from_(self) -> str:
        return self.at or self.start

    def join(self, reader: Reader) -> None:
        """A new reader. One that begins elsewhere than the stream reads up to it first."""
        if reader.start != "latest":
            if self.readers and (self.at is not None or reader.start != self.start):
                reader.state = "behind"
        elif self.at is not None and self.head is not None:
            if self.is_wanted and not self.is_stale and not above(self.head, self.at):
                reader.attach(self.at, self.at)
            else:
                # The stream lags, and subscribing again is the way to learn the real head.
                self.is_stale = True
        self.readers.append(reader)

    def on_subscribed(self, frame: Json) -> None:
        self.tries, self.head = 0, frame["head"]
        if self.at is None:
            self.at = frame.get("from") or frame["head"]
        for reader in self.readers:
            if reader.state == "joined":
                reader.attach(frame["head"] if reader.start == "latest" else self.at, frame["head"])

    def on_takeover(self, frame: Json) -> None:
        """Another connection brings the stream from now on. What it left out must be asked for again."""
        start = frame.get("from")
        self.is_stale |= start is not None and self.at is not None and above(start, self.at)

    def on_item(self, raw: Json) -> None:
        if self.is_stale:
            return
        others = self.is_wanted
        for reader in self.readers:
            item = read_item(raw, reader.head)
            if item is None:
                return
            # Until its stream has ended, what comes is kept by a reader that is full and alone.
            if reader.state == "joined" or (
                reader.state == "full" and not others and reader.position == self.at
            ):
                reader.put(item)
                if reader.is_full:
                    reader.state = "full"
            elif reader.state == "behind" and reader.aside is not None:
                reader.aside.append(item)
                if len(reader.aside) > _FULL:
                    reader.aside = None
        self.at = after(self.at, raw)

    def resume(self, reader: Reader) -> None:
        """A full reader has room again: it goes on alone, or reads up to the others first."""
        if self.is_wanted or reader.position is None:
            reader.state = "behind"
            return
        reader.state = "joined"
        self.is_stale |= self.at != reader.position
        self.at = reader.position

    def catch_up(self, reader: Reader) -> None:
        """A reader has everything up to where the stream was when `aside` began, or is full: it joins, if the
        rest is there."""
        aside, reader.aside, reader.entry = reader.aside, None, reader.position
        if reader.is_full:
            reader.state = "full"
        elif not self.is_wanted:
            # Nobody else reads, so the stream continues from this reader's position.
            self.resume(reader)
        elif aside is not None:
            for item in aside:
                reader.put(item)
            reader.state = "full" if reader.is_full else "joined"

    def end(self, failure: Failure | None) -> None:
        for reader in self.readers:
            reader.end(failure)
        self.readers.clear()
