"""Subscribes to the wanted topics, and delivers the received items to their readers."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Coroutine, Iterable

from ._clock import chance
from ._clock import now as present
from ._credentials import Credential, Credentials
from ._http import Params
from ._session import Session
from ._topics import Reader, Topic
from .course import back_off
from .failure import Ending, Failure, Json, unexpected
from .message import read_item
from .position import above, follows_a_message

_log = logging.getLogger("fanfare_client")
Read = Callable[[Params], Awaitable[Json]]
Run = Callable[[Coroutine[None, None, None]], asyncio.Task[None]]


class Topics:
    """The topics of a client."""

    def __init__(
        self, credentials: Credentials, read: Read, run: Run, schedule_step: Callable[[], None]
    ) -> None:
        self._credentials = credentials
        self._read = read
        self._run = run
        self._schedule_step = schedule_step
        self._topics: dict[str, Topic] = {}
        self._catching: dict[Reader, asyncio.Task[None]] = {}

    def __len__(self) -> int:
        return len(self._topics)

    @property
    def is_wanted(self) -> bool:
        """Whether a connection is needed."""
        return any(topic.needs_stream and not self._waits_for_token(topic) for topic in self._topics.values())

    @property
    def is_held(self) -> bool:
        """Whether a subscription has been neither accepted nor refused since a logout."""
        return any(topic.is_held for topic in self._topics.values())

    def names(self) -> Iterable[str]:
        return self._topics.keys()

    def _waits_for_token(self, topic: Topic) -> bool:
        return self._credentials.is_waiting(("subscribe", topic.name))

    def join(self, reader: Reader) -> None:
        topic = self._topics.setdefault(reader.topic, Topic(reader.topic, reader.start))
        topic.since = self._credentials.calls
        topic.join(reader)
        self._schedule_step()

    def leave(self, reader: Reader) -> None:
        reader.end(None)
        task = self._catching.pop(reader, None)
        if task is not None and not task.get_loop().is_closed():
            task.cancel()
        topic = self._topics.get(reader.topic)
        if topic is not None and reader in topic.readers:
            topic.readers.remove(reader)
            if not topic.readers:
                del self._topics[reader.topic]
            self._schedule_step()

    def on_room(self, reader: Reader) -> None:
        """Resumes a reader whose queue has space again."""
        topic = self._topics.get(reader.topic)
        if topic is not None:
            topic.resume(reader)
            self._schedule_step()

    def unready(self) -> list[Reader]:
        """Returns the readers that no node has accepted yet."""
        topics = self._topics.values()
        return [reader for topic in topics for reader in topic.readers if not reader.ready.is_set()]

    def was_accepted(self, name: str) -> bool:
        return name in self._topics and self._topics[name].at is not None

    def end(self, failure: Failure | None) -> None:
        for topic in self._topics.values():
            topic.end(failure)
        self._topics.clear()

    def sync(self, session: Session | None, now: int) -> None:
        """Subscribes and unsubscribes until the session has the wanted topics, one request per topic."""
        for topic in self._topics.values():
            for reader in topic.readers:
                # Until the stream has a position, there is nothing to catch up with.
                if (
                    reader.state == "behind"
                    and reader not in self._catching
                    and (topic.at or not topic.is_wanted)
                ):
                    self._catching[reader] = self._run(self._catch_up(topic, reader))
        if session is None or not session.takes_requests:
            return
        # Unsubscribes come first, because a session has a limit on topics.
        for name, state in list(session.topics.items()):
            known = self._topics.get(name)
            if state == "on" and (known is None or known.is_stale or not known.needs_stream):
                session.unsubscribe(name)
        for topic in self._topics.values():
            is_due = topic.needs_stream and now >= topic.retry_at and not self._waits_for_token(topic)
            if is_due and session.topics.get(topic.name) in (None, "leaving"):
                topic.is_stale, topic.head = False, None
                session.subscribe(topic.name, topic.from_)

    def subscribe_all(self, session: Session) -> None:
        """Subscribes to all topics on a connection that may take over from the current one."""
        for topic in self._topics.values():
            if topic.needs_stream:
                session.subscribe(topic.name, topic.from_)

    def next_deadline(self, now: int) -> int | None:
        """Returns when to retry a refused topic."""
        return min((topic.retry_at for topic in self._topics.values() if topic.retry_at > now), default=None)

    def on_subscribed(self, session: Session, frame: Json) -> None:
        session.topics[frame["topic"]] = "on"
        session.subscribes.pop(frame["id"], None)
        topic = self._topics.get(frame["topic"])
        if topic is not None and not topic.is_stale:
            topic.on_subscribed(frame)

    def on_dropped(self) -> None:
        """Forgets the heads, which are unknown without a connection."""
        for topic in self._topics.values():
            topic.head = None

    def on_ack(self, name: str, position: str | None) -> None:
        """Advances a topic's head to the position of the client's own message."""
        topic = self._topics.get(name)
        if topic is not None and topic.head is not None and position and above(position, topic.head):
            topic.head = position

    def on_items(self, session: Session, items: list[Json]) -> None:
        for item in items:
            topic = self._topics.get(item.get("topic", ""))
            if topic is not None and session.topics.get(topic.name) in ("on", "leaving"):
                topic.on_item(item)

    def on_ended(self, name: str, reason: str) -> None:
        """Handles the end of a topic, which a node reports after its last position."""
        topic = self._topics.get(name)
        if topic is not None:
            topic.on_ended(reason)

    def on_refused(self, name: str, ending: Ending, used: Credential) -> None:
        """Handles a subscription that a node has refused or ended."""
        topic = self._topics.get(name)
        if topic is None:
            return
        topic.head = None
        verdict = self._credentials.on_error_for(("subscribe", name), topic.since, used, ending, present())
        if verdict == "retry" or (verdict is None and ending.advice != "give_up"):
            # A topic that needs a new token waits for that, so its first retry has no delay of its own.
            delay = 0 if verdict and not topic.tries else back_off(0 if verdict else topic.tries, chance())
            topic.retry_at = present() + delay + ending.retry_after
            topic.tries += 1
            return
        failure = ending.failure(topic=name)
        _log.error("the subscription to %s has ended: %s", name, failure)
        del self._topics[name]
        topic.end(failure)

    def on_takeover(self, frame: Json) -> None:
        """Reconciles a frame that arrived while the previous connection was still delivering."""
        if frame["type"] == "subscribed" and frame["topic"] in self._topics:
            self._topics[frame["topic"]].on_takeover(frame)
        elif frame["type"] == "items":
            frame["items"] = [item for item in frame["items"] if not self._is_known_gap(item)]

    def _is_known_gap(self, item: Json) -> bool:
        """Returns whether the previous connection has reported this gap, or delivered its messages."""
        topic = self._topics.get(item["topic"])
        if item["type"] != "gap" or item["reason"] == "position_ahead" or topic is None or topic.at is None:
            return False
        return not above(item["to"], topic.at)

    async def _catch_up(self, topic: Topic, reader: Reader) -> None:
        """Reads the messages that a reader has missed, up to the position of the topic's stream."""
        try:
            while reader.state == "behind":
                # What the stream delivers from here on is buffered, so that nothing is lost in between.
                reader.buffered, least, more = [], topic.at, True
                while more and not reader.is_full and reader.state == "behind":
                    params = [
                        ("topic", topic.name),
                        ("from", reader.position or reader.start),
                        ("limit", "500"),
                    ]
                    if least is not None and follows_a_message(least):
                        params.append(("min_position", least))
                    body = await self._read(params)
                    answer = body["topics"][topic.name]
                    reader.attach(answer.get("from") or answer["head"], answer["head"])
                    for raw in body["items"]:
                        item = read_item(raw, reader.head)
                        if item is not None:
                            reader.put(item)
                    more = body["more"]
                if least is None and topic.is_wanted:
                    # A stream has started meanwhile, perhaps ahead of this reader. `sync` restarts this task.
                    return
                if reader.state == "behind":
                    topic.catch_up(reader)
        except Exception as error:
            reader.end(error if isinstance(error, Failure) else unexpected(error).failure(topic=topic.name))
            self._catching.pop(reader, None)
            self.leave(reader)
        finally:
            self._catching.pop(reader, None)
            self._schedule_step()
