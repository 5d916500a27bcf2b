"""Joins without a WebSocket: short polls that say again and again that the client is here.

They are apart from the polls that read, since `member` and `data` hold for all joins of a request, and since
a refusal is one of the whole request.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass

from ._clock import now
from ._http import LONGEST_QUERY, Ended, Params, query_length, split
from ._ws import OnEnd, OnFrame
from .failure import Ending, Json, cut, told, unexpected
from .message import to_json

# Seconds between polls, and for an answer.
_EVERY = 10
_WITHIN = 5
# A member stays so long after a poll: until the next one has failed, and another node was asked.
_STAY = 20
_MOST = 25


def is_about_topics(ending: Ending, is_anonymous: bool) -> bool:
    """Whether a poll was refused because of a topic or join in it, and would be refused again."""
    if is_anonymous and ending.code == "unauthenticated":
        return True
    return ending.is_from_node and ending.advice == "give_up" and ending.code != "disconnected"


def too_long(ending: Ending) -> Ending:
    """Returns the refusal of a topic that exceeds a proxy's limit even in a request of its own."""
    why = "the URL is too long even with only this topic: shorten it, or raise a proxy's limit for headers"
    return told({"code": ending.code, "advice": "give_up", "detail": why})


@dataclass
class _Stay:
    topic: str
    # The parameters that say who, and with which data.
    who: tuple[tuple[str, str], ...]
    member: str | None
    # The unanswered request for it.
    id: int | None
    # When the application set the data.
    data_at: int | None

    @property
    def length(self) -> int:
        return query_length([("join", self.topic)])


class Stays:
    """The joins of a `PollLink`. Its answers are the frames of a WebSocket."""

    def __init__(
        self,
        get: Callable[[Params, float], Awaitable[Json]],
        on_frame: OnFrame,
        on_alive: Callable[[], None],
        on_end: OnEnd,
        is_anonymous: bool,
    ) -> None:
        self._get = get
        self._on_frame = on_frame
        self._on_alive = on_alive
        self._on_end = on_end
        self._is_anonymous = is_anonymous
        self._longest = LONGEST_QUERY
        self._sends_age = True
        self._stays: dict[str, _Stay] = {}
        self._wake = asyncio.Event()
        self._all_at = 0.0
        self.task: asyncio.Task[None] | None = None

    def __len__(self) -> int:
        return len(self._stays)

    def join(self, frame: Json, subject: str | None) -> None:
        """`subject`: whom the token names."""
        who = [("member", frame["member"])] if "member" in frame else []
        who += [(name, to_json(frame[name])) for name in ("guest", "data") if name in frame]
        member = frame.get("member", subject)
        data_at = now() - frame["data_age_ms"] if "data_age_ms" in frame else None
        self._stays[frame["topic"]] = _Stay(frame["topic"], tuple(who), member, frame["id"], data_at)
        self._wake.set()
        if self.task is None:
            self.task = asyncio.create_task(self._run())

    def leave(self, topic: str) -> None:
        self._stays.pop(topic, None)

    def hurry(self) -> None:
        """Somebody wants to know whether the node answers."""
        self._all_at = 0
        self._wake.set()

    async def _run(self) -> None:
        try:
            await self._repeat()
        except Exception as error:
            self._on_end(cut(str(unexpected(error)), error))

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
                    # A request has one age for all its joins.
                    groups.setdefault((stay.who, (stay.data_at or 0) // 1000), []).append(stay)
            parts = [part for same in groups.values() for part in self._split(same)]
            await asyncio.gather(*map(self._ask, parts))
            with suppress(asyncio.TimeoutError):
                await asyncio.wait_for(self._wake.wait(), self._all_at - clock())

    def _split(self, group: list[_Stay]) -> list[list[_Stay]]:
        return split(group, lambda stay: stay.length, _MOST, self._longest - query_length(group[0].who))

    async def _ask(self, group: list[_Stay]) -> None:
        params = [*(("join", stay.topic) for stay in group), *group[0].who, ("stay", str(_STAY))]
        times = [stay.data_at for stay in group if stay.data_at is not None]
        sends_age = self._sends_age and bool(times)
        if sends_age:
            params.append(("data_age_ms", str(max(0, now() - max(times)))))
        try:
            await self._get(params, _WITHIN)
        except Ended as ended:
            if sends_age and (ended.ending.problem or {}).get("field") == "data_age_ms":
                # An older node does not know the parameter.
                self._sends_age = False
                await self._ask(group)
            else:
                await self._on_refused(group, ended.ending)
            return
        for stay in group:
            number, stay.id = stay.id, None
            if number is not None:
                self._on_frame({"type": "joined", "id": number, "topic": stay.topic, "member": stay.member})
        self._on_alive()

    async def _on_refused(self, group: list[_Stay], ending: Ending) -> None:
        is_final = is_about_topics(ending, self._is_anonymous)
        named = [stay for stay in group if stay.topic == (ending.problem or {}).get("topic")]
        if ending.is_url_too_long and len(group) > 1:
            self._longest = (query_length(group[0].who) + sum(stay.length for stay in group)) // 2
            await asyncio.gather(*map(self._ask, self._split(group)))
        elif ending.is_url_too_long:
            self._refuse(group, too_long(ending))
        elif not is_final and not (ending.is_from_node and ending.advice == "retry_later"):
            self._on_end(ending)
        elif not is_final or len(group) == 1:
            self._refuse(group, ending)
        elif named:
            self._refuse(named, ending)
            await self._ask([stay for stay in group if stay is not named[0]])
        else:
            # An older node does not name the join that it refuses.
            middle = len(group) // 2
            await asyncio.gather(self._ask(group[:middle]), self._ask(group[middle:]))

    def _refuse(self, group: list[_Stay], ending: Ending) -> None:
        for stay in group:
            # Unless it has left or changed meanwhile.
            if self._stays.get(stay.topic) is stay:
                del self._stays[stay.topic]
                kind = {"type": "left"} if stay.id is None else {"type": "error", "id": stay.id}
                self._on_frame({**(ending.problem or {}), **kind, "topic": stay.topic})
        # The node has responded, which a `ping` or `refresh` may be waiting for.
        self._on_alive()
