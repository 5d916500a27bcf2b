"""Keeps a copy of a topic's state current: it loads, subscribes from there, and starts over after a gap."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from contextlib import suppress
from typing import Literal

from ._clock import chance, now
from ._engine import Engine
from ._history import explaining_old_nodes
from ._signal import Signal
from ._values import STATE_PATH, Values, read_snapshot, snapshot_after, state_params
from .course import back_off
from .failure import CLOSED, Failure
from .message import Gap, Message, Snapshot
from .position import above
from .subscription import Subscription

Phase = Literal["loading", "live", "refused"]
# A subscription that lasted this long resets the backoff of reloads, in ms.
_STABLE_AFTER = 10_000
_MAX_BACKOFF = 5_000


class StateFollower:
    """The task behind a `TopicState`. It has no reference to that, so that it can be collected."""

    def __init__(self, engine: Engine, topic: str) -> None:
        self.phase: Phase = "loading"
        self.failure: BaseException | None = None
        # Whether it has been live for the current user.
        self.was_live = False
        self.is_over = False
        # The application has closed the client, which is the normal end of a loop over the values.
        self.was_closed_while_live = False
        # This counts the changes of the values and of the phase.
        self.version = 0
        self.changed = Signal()
        self._engine = engine
        self._topic = topic
        self._values: Values | None = None
        self._identity = engine.state.credentials.identity
        self._start()
        engine.on_logout.add(self._on_logout)

    @property
    def values(self) -> Mapping[str, Message]:
        """What the application may see. A logout hides the values even if they are no longer followed."""
        if self._values is None or self._identity != self._engine.state.credentials.identity:
            return {}
        return self._values.by_name

    @property
    def end(self) -> str | None:
        return self._values.end if self._values else None

    def has(self, position: str) -> bool:
        return self._values is not None and not above(position, self._values.position)

    def close(self) -> None:
        self._task.cancel()
        self._end(None)

    def _start(self) -> None:
        self._task = self._engine.run(self._follow())
        self._task.add_done_callback(self._on_done)

    def _on_logout(self) -> None:
        self._task.cancel()
        self._values, self.was_live = None, False
        self._identity = self._engine.state.credentials.identity
        self._show("loading")
        self._start()

    def _on_done(self, task: asyncio.Task[None]) -> None:
        # A client that ends cancels its tasks.
        failure = self._engine.state.failure if task.cancelled() else task.exception()
        if task is not self._task:
            return
        if failure is None and not self.is_over and self._engine.state.ending is CLOSED:
            failure, self.was_closed_while_live = CLOSED.failure(topic=self._topic), self.was_live
        self._end(failure)

    def _end(self, failure: BaseException | None) -> None:
        if not self.is_over:
            self.is_over, self.failure = True, failure
            self._engine.on_logout.discard(self._on_logout)
            if failure is not None:
                self._show("refused")
            self.changed.notify()

    def _show(self, phase: Phase) -> None:
        self.phase = phase
        self.version += 1
        self.changed.notify()

    async def _follow(self) -> None:
        gap: Gap | None = None
        reloads = 0
        while True:
            self._values = values = Values(await self._load(gap))
            began = now()
            gap = await self._apply_until_gap(values)
            if gap is None:
                return
            self._show("loading")
            reloads = 0 if now() - began >= _STABLE_AFTER else reloads
            if reloads:
                await self._engine.pause(back_off(reloads - 1, chance(), _MAX_BACKOFF))
            reloads += 1

    async def _load(self, gap: Gap | None) -> Snapshot:
        topic = self._topic
        if gap is not None:
            # If the topic is deleted meanwhile, no node may ever reach this position. Any snapshot is a valid
            # start, so the request below does without it, and also reports the errors that are permanent.
            with suppress(Failure):
                body = await self._engine.read(state_params(topic, None, None, gap.to), STATE_PATH)
                return snapshot_after(gap, read_snapshot(topic, body))
        with explaining_old_nodes():
            body = await self._engine.read_until_done(state_params(topic, None, None, None), STATE_PATH)
        return read_snapshot(topic, body)

    async def _apply_until_gap(self, values: Values) -> Gap | None:
        """Applies the messages that follow the values. Returns `None` if the subscription ends."""
        async with Subscription(self._engine, self._topic, values.position) as subscription:
            self.was_live = True
            self._show("live")
            async for item in subscription:
                if isinstance(item, Gap):
                    return item
                self.version += values.apply(item)
                self.changed.notify()
            values.end = subscription.end
        return None
