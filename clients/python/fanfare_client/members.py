"""A live view of the members of a topic, as returned by `Fanfare.members`."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from types import MappingProxyType, TracebackType

from ._roster import Roster
from .failure import Failure
from .member import MEMBERS, Change, Member
from .message import Gap
from .position import above
from .subscription import Subscription


class Members:
    """The members of a topic. It updates itself, and `async for` yields the changes.

    Entering `async with` waits for the first list, and leaving it stops the updates. The initial members are
    in `here` and in no `Change`. A slow loop receives several changes merged into one.
    """

    def __init__(self, topic: str, subscription: Subscription) -> None:
        self.topic = topic
        self._loop = asyncio.get_running_loop()
        self._follower = _Follower(subscription)
        self._reader = subscription._reader

    @property
    def _roster(self) -> Roster:
        """The list that the application may see. After a logout it is empty until a node allows the topic."""
        if not self._reader.is_held:
            return self._follower.roster
        # The application may render the empty list, so it needs a `Change` when the members are back.
        self._follower.roster.force_change()
        return Roster()

    @property
    def here(self) -> Mapping[str, Member]:
        """The current members, by id."""
        return MappingProxyType(self._roster.here)

    @property
    def count(self) -> int | None:
        """The number of members and guests. While settling, it is the last known count, if there is one."""
        return self._roster.count

    @property
    def guests(self) -> int | None:
        """How many of `count` are guests."""
        return self._roster.guests

    @property
    def settling(self) -> bool:
        """Whether a new leader is rebuilding the list. For up to 15 s, no member is removed from `here`."""
        return self._roster.settling

    @property
    def partial(self) -> bool:
        """Whether the list is too large, so that `here` is a sample and no `Change` has joins or leaves."""
        return self._roster.partial

    async def ready(self) -> None:
        """Waits until `here` has the first list, and raises if the topic is refused."""
        await self._follower.ready.wait()
        if self._follower.failure is not None:
            raise self._follower.failure

    def close(self) -> None:
        """Stops the updates. Further calls do nothing."""
        self._follower.close()

    def __aiter__(self) -> Members:
        return self

    async def __anext__(self) -> Change:
        follower = self._follower
        await follower.ready.wait()
        while not follower.is_closed:
            if self._reader.is_held and self._reader.state != "ended":
                await self._reader.changed()
                continue
            change = None if self._reader.is_held else follower.roster.take_news()
            if change is not None:
                return change
            if follower.failure is not None:
                raise follower.failure
            follower.news.clear()
            await follower.news.wait()
        raise StopAsyncIteration

    async def __aenter__(self) -> Members:
        try:
            await self.ready()
        except BaseException:
            self.close()
            raise
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def __del__(self) -> None:
        # This cleans up after `break`. It may run in another thread, or after the event loop has closed.
        follower = getattr(self, "_follower", None)
        if follower is not None and not follower.is_closed and not self._loop.is_closed():
            self._loop.call_soon_threadsafe(follower.close)


class _Follower:
    """The task that applies updates. It has no reference to its `Members`, so that one can be collected."""

    def __init__(self, subscription: Subscription) -> None:
        self.roster = Roster()
        self.ready = asyncio.Event()
        self.news = asyncio.Event()
        self.failure: Exception | None = None
        self.is_closed = False
        self._subscription = subscription
        self._task = asyncio.create_task(self._follow())

    def close(self) -> None:
        self.is_closed = True
        self._subscription.close()

    async def _follow(self) -> None:
        try:
            await self._fold()
            self.is_closed = True
        except Exception as error:
            self.failure = error
            self._subscription.close()
        finally:
            if not self.ready.is_set():
                self._begin()
            self.news.set()

    async def _fold(self) -> None:
        await self._subscription.ready()
        head = self._subscription.head
        async for item in self._subscription:
            if isinstance(item, Gap):
                # A full list follows. If the stream moved back, the initial head may never be reached.
                head = item.to if item.reason == "position_ahead" else head
                continue
            try:
                self.roster.fold(item.event, item.data)
            except (AttributeError, KeyError, TypeError) as error:
                why = "the node sent a list of members that is not JSON, or not in the expected form"
                raise Failure("bad_response", why, topic=item.topic.removeprefix(MEMBERS)) from error
            if self.ready.is_set():
                self.news.set()
            elif self.roster.has_list and not (head and above(head, item.position)):
                self._begin()

    def _begin(self) -> None:
        """Marks the view as ready. The state so far is the baseline, and is not reported as a change."""
        self.roster.take_news()
        self.ready.set()
