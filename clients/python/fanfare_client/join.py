"""Membership of a topic, as returned by `Fanfare.join`."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from types import TracebackType
from typing import Any

from ._engine import Engine
from ._joining import Membership, checked_data, checked_member
from .failure import Failure

# How long `leave` waits for its response, in seconds. Without one, the member leaves after the grace period.
_LEAVE_TIMEOUT = 2


class Join:
    """The client's membership of a topic, which lasts across reconnects until `leave`.

    Entering `async with` waits until the client has joined, and leaving it leaves the topic.
    """

    def __init__(self, engine: Engine, topic: str, member: str | int | None, guest: bool, data: Any) -> None:
        self.topic = topic
        self._joins = engine.joins
        self._encoder = engine.settings.encoder
        self._membership = Membership(topic, checked_member(topic, member), guest)
        self._has_left = False
        self._over = asyncio.Event()
        text = None if data is None else checked_data(topic, data, self._encoder)
        if engine.state.ending is not None:
            self._membership.end(engine.state.ending.failure(topic=topic))
        else:
            self._membership = self._joins.enter(self._membership)
        self._membership.hold(self._over)
        self._joined = self._joins.request(self._membership, text)

    @property
    def member(self) -> str | None:
        """The member id, or `None` for a guest and until the client has joined."""
        return self._membership.id

    async def ready(self) -> None:
        """Waits until a node has accepted the join, and raises if it is refused."""
        failure = await asyncio.shield(self._joined)
        if failure is not None:
            raise failure

    async def update(self, data: Any) -> None:
        """Changes the member's data, and waits until a node has it.

        If the change is refused, the member keeps its previous data. A node accepts two changes a second, and
        of those that queue up in between only the last is sent.
        """
        if self._has_left:
            raise Failure("closed", "it has left the topic", topic=self.topic)
        text = checked_data(self.topic, data, self._encoder)
        failure = await asyncio.shield(self._joins.request(self._membership, text))
        if failure is not None:
            raise failure

    async def ended(self) -> None:
        """Waits until the client has left or is closed.

        Raises the reason if the join was ended, for example by a new token that no longer allows the topic.
        """
        await self._over.wait()
        if self._membership.failure is not None:
            raise self._membership.failure

    async def leave(self) -> None:
        """Leaves the topic, unless the client has another join of it. Further calls do nothing."""
        if self._has_left:
            return
        self._has_left = True
        if self._joins.leave(self._membership, self._over):
            # Otherwise, closing the client right afterwards would abort the request.
            with suppress(asyncio.TimeoutError):
                await asyncio.wait_for(self._membership.released.wait(), _LEAVE_TIMEOUT)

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
