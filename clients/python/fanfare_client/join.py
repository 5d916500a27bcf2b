"""Being in a topic: what `Fanfare.join` returns."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from types import TracebackType
from typing import Any

from ._engine import Engine
from ._joining import Place, checked_data, checked_member
from .failure import Failure

# For how long `leave` waits for its answer, in s. Without one the member goes after the grace.
_LEAVING = 2


class Join:
    """The client is in a topic, across reconnects, until `leave`. With `async with` it has joined when
    entered, and leaves at the end."""

    def __init__(self, engine: Engine, topic: str, member: str | int | None, guest: bool, data: Any) -> None:
        self.topic = topic
        self._joins = engine.joins
        self._encoder = engine.settings.encoder
        self._place = Place(topic, checked_member(topic, member), guest)
        self._has_left = False
        self._over = asyncio.Event()
        text = None if data is None else checked_data(topic, data, self._encoder)
        if engine.state.ending is not None:
            self._place.end(engine.state.ending.failure(topic=topic))
        else:
            self._place = self._joins.enter(self._place)
        self._place.hold(self._over)
        self._joined = self._joins.say(self._place, text)

    @property
    def member(self) -> str | None:
        """The id with which it is here; `None` for a guest, and until it has joined."""
        return self._place.id

    async def ready(self) -> None:
        """Until a node has taken the join. Raises its refusal."""
        failure = await asyncio.shield(self._joined)
        if failure is not None:
            raise failure

    async def update(self, data: Any) -> None:
        """Changes the member's data, and waits until a node has it. If that is refused, the member stays as
        it was. A node takes two changes a second: of those that wait meanwhile only the last is sent."""
        if self._has_left:
            raise Failure("closed", "it has left the topic", topic=self.topic)
        text = checked_data(self.topic, data, self._encoder)
        failure = await asyncio.shield(self._joins.say(self._place, text))
        if failure is not None:
            raise failure

    async def ended(self) -> None:
        """Until it has left or the client is closed. Raises why, if it was ended: by a new token that no
        longer allows the topic, for example."""
        await self._over.wait()
        if self._place.failure is not None:
            raise self._place.failure

    async def leave(self) -> None:
        """Leaves the topic, unless the client has another join of it. Repeating that does nothing."""
        if self._has_left:
            return
        self._has_left = True
        if self._joins.leave(self._place, self._over):
            # Whoever closes the client next would otherwise cut off the request.
            with suppress(asyncio.TimeoutError):
                await asyncio.wait_for(self._place.released.wait(), _LEAVING)

    async def __aenter__(self) -> Join:
        try:
            await self.ready()
        except BaseException:
            await self.leave()
            raise
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.leave()
