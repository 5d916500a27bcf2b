"""The messages of a topic or a pattern, as returned by `Fanfare.subscribe`."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from datetime import datetime
from types import TracebackType

from ._engine import Engine
from ._history import time_text
from ._progress import Progress, is_pattern, is_replay
from ._topics import Reader
from .failure import Failure
from .message import Gap, Message
from .position import is_position

Start = str | datetime | Callable[[], Awaitable[str]]


class Subscription:
    """The messages and gaps of a topic, for `async for`.

    Entering `async with` waits until the subscription is ready, so that everything published from then on is
    received. Leaving it unsubscribes. If the topic ends, the loop finishes after its last item.
    """

    def __init__(self, engine: Engine, topic: str, from_: Start) -> None:
        if isinstance(from_, datetime):
            from_ = time_text(from_, "from_")
        self.topic = topic
        self._engine = engine
        self._loop = asyncio.get_running_loop()
        self._load = None if isinstance(from_, str) else from_
        self._after_gap = self._is_finished = False
        self._reader = Reader(topic, from_ if isinstance(from_, str) else "latest")
        self._begun: asyncio.Task[None] | None = None
        if engine.state.ending is not None:
            self._reader.end(engine.state.ending.failure(topic=topic))
        elif self._load is None:
            engine.subscribe(self._reader)
        else:
            engine.loading.add(self._reader)
            self._begun = asyncio.create_task(_begin(engine, self._reader, self._load))

    @property
    def head(self) -> str | None:
        """The topic's last position when the subscription started, or `None` until then."""
        return self._reader.head

    @property
    def end(self) -> str | None:
        """Once the loop has finished: why the topic has ended, or `None` if the subscription was closed."""
        return self._reader.end_reason if self._is_finished else None

    @property
    def cursor(self) -> str | None:
        """For a pattern that is ready: the `from_` that resumes after the last item received."""
        return self._reader.cursor

    @property
    def leaves_out(self) -> list[str]:
        """For a pattern: the rules that make matching topics ephemeral. Such topics are not delivered."""
        return self._reader.leaves_out

    async def ready(self) -> None:
        """Waits until a node has accepted the subscription, and raises if it is refused.

        Everything published after that is received.
        """
        await self._reader.ready.wait()
        if self._reader.failure is not None:
            raise self._reader.failure

    def close(self) -> None:
        """Ends the subscription. Further calls do nothing."""
        if self._begun is not None:
            self._begun.cancel()
        self._engine.topics_of(self._reader).leave(self._reader)

    def __aiter__(self) -> Subscription:
        return self

    async def __anext__(self) -> Message | Gap:
        if self._after_gap and self._load is not None:
            # The reloaded data may cover more than the gap, so those messages are skipped.
            self._reader.drop_up_to(_checked(await self._load()))
        self._after_gap = False
        item = await self._reader.take()
        if item is None:
            if self._reader.state == "finished":
                self._is_finished = True
                self.close()
            raise StopAsyncIteration
        self._after_gap = isinstance(item, Gap) and not is_pattern(self.topic)
        if self._reader.state == "full" and self._reader.has_room_again:
            self._engine.topics_of(self._reader).on_room(self._reader)
        return item

    async def __aenter__(self) -> Subscription:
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
        reader = getattr(self, "_reader", None)
        if reader is not None and reader.state != "ended" and not self._loop.is_closed():
            self._loop.call_soon_threadsafe(self._engine.topics_of(reader).leave, reader)


async def _begin(engine: Engine, reader: Reader, load: Callable[[], Awaitable[str]]) -> None:
    try:
        start = await load()
        reader.start = _pattern_start(start) if is_pattern(reader.topic) else _checked(start)
    except Exception as error:
        reader.end(error)
        return
    except asyncio.CancelledError:
        reader.end(Failure("closed", "the function of `from_` was cancelled", topic=reader.topic))
        raise
    if reader.state == "ended":
        # A logout has ended it while the function was running.
        return
    if engine.state.ending is None:
        engine.subscribe(reader)
    else:
        reader.end(engine.state.failure)


def _pattern_start(start: str | datetime) -> str:
    if isinstance(start, datetime):
        return time_text(start, "from_")
    return start if is_replay(start) else str(Progress(start)) or "latest"


def _checked(position: str) -> str:
    if not is_position(position):
        raise ValueError(f"from_: the function returned {position!r}, which is not a position such as '7-42'")
    return position
