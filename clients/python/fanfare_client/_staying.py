"""Joins without a WebSocket: short polls that say again and again that the client is here.

They are apart from the polls that read, since `member` and `data` hold for all joins of a request, and since
a refusal is one of the whole request.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass

from ._http import Ended, Params
from ._ws import OnEnd, OnFrame
from .failure import Ending, Json
from .message import to_json

# Seconds between polls, and for an answer.
_EVERY = 10
_WITHIN = 5
# A member stays so long after a poll: until the next one has failed, and another node was asked.
_STAY = 20
# So that the longest names fit into a URL.
_MOST = 25


@dataclass
class _Stay:
    topic: str
    # The parameters that say who, and with which data.
    who: tuple[tuple[str, str], ...]
    member: str | None
    # The unanswered request for it.
    id: int | None


class Stays:
    """The joins of a `PollLink`. Its answers are the frames of a WebSocket."""

    def __init__(
        self,
        get: Callable[[Params, float], Awaitable[Json]],
        on_frame: OnFrame,
        on_alive: Callable[[], None],
        on_end: OnEnd,
    ) -> None:
        self._get = get
        self._on_frame = on_frame
        self._on_alive = on_alive
        self._on_end = on_end
        self._stays: dict[str, _Stay] = {}
        self._wake = asyncio.Event()
        self._all_at = 0.0
        self.task: asyncio.Task[None] | None = None

    def join(self, frame: Json, subject: str | None) -> None:
        """`subject`: whom the token names."""
        who = [("member", frame["member"])] if "member" in frame else []
        who += [(name, to_json(frame[name])) for name in ("guest", "data") if name in frame]
        member = frame.get("member", subject)
        self._stays[frame["topic"]] = _Stay(frame["topic"], tuple(who), member, frame["id"])
        self._wake.set()
        if self.task is None:
            self.task = asyncio.create_task(self._repeat())

    def leave(self, topic: str) -> None:
        self._stays.pop(topic, None)

    def hurry(self) -> None:
        """Somebody wants to know whether the node answers."""
        self._all_at = 0
        self._wake.set()

    async def _repeat(self) -> None:
        clock = asyncio.get_running_loop().time
        while True:
            self._wake.clear()
            is_round = clock() >= self._all_at
            if is_round:
                self._all_at = clock() + _EVERY
            groups: dict[object, list[_Stay]] = {}
            for stay in self._stays.values():
                if is_round or stay.id is not None:
                    groups.setdefault(stay.who, []).append(stay)
            parts = [same[at : at + _MOST] for same in groups.values() for at in range(0, len(same), _MOST)]
            await asyncio.gather(*map(self._ask, parts))
            with suppress(asyncio.TimeoutError):
                await asyncio.wait_for(self._wake.wait(), self._all_at - clock())

    async def _ask(self, group: list[_Stay]) -> None:
        params = [*(("join", stay.topic) for stay in group), *group[0].who, ("stay", str(_STAY))]
        try:
            await self._get(params, _WITHIN)
        except Ended as ended:
            await self._on_refused(group, ended.ending)
            return
        for stay in group:
            number, stay.id = stay.id, None
            if number is not None:
                self._on_frame({"type": "joined", "id": number, "topic": stay.topic, "member": stay.member})
        self._on_alive()

    async def _on_refused(self, group: list[_Stay], ending: Ending) -> None:
        problem = ending.problem or {}
        if "code" not in problem or ending.advice not in ("give_up", "retry_later"):
            self._on_end(ending)
        elif len(group) > 1 and ending.advice == "give_up":
            # One of them may be at fault.
            await asyncio.gather(*(self._ask([stay]) for stay in group))
        else:
            for stay in group:
                # Unless it has left or changed meanwhile.
                if self._stays.get(stay.topic) is stay:
                    del self._stays[stay.topic]
                    kind = {"type": "left"} if stay.id is None else {"type": "error", "id": stay.id}
                    self._on_frame({**problem, **kind, "topic": stay.topic})
