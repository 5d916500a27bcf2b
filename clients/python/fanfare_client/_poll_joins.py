"""Joins without a WebSocket: repeated short polls that keep the client a member.

They are separate from the polls that read, because `member` and `data` apply to all joins of a request, and
because a refusal fails the whole request.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass

from ._clock import now
from ._http import MAX_QUERY_LENGTH, Ended, Params, query_length, split
from ._ws import OnEnd, OnFrame
from .failure import Ending, Json, cut, server_error, unexpected
from .message import to_json

# The interval between polls and their timeout, in seconds.
_POLL_INTERVAL = 10
_REQUEST_TIMEOUT = 5
# How long a member stays after a poll: long enough for the next one to fail and another node to be tried.
_STAY_SECONDS = 20
_MAX_JOINS = 25


def is_about_topics(ending: Ending, is_anonymous: bool) -> bool:
    """Returns whether a poll was refused because of a topic or join in it, and would be refused again."""
    if is_anonymous and ending.code == "unauthenticated":
        return True
    return ending.is_from_node and ending.advice == "give_up" and ending.code != "disconnected"


def too_long(ending: Ending) -> Ending:
    """Returns the refusal of a topic that exceeds a proxy's limit even in a request of its own."""
    why = "the URL is too long even with only this topic: shorten it, or raise a proxy's limit for headers"
    return server_error({"code": ending.code, "advice": "give_up", "detail": why})


@dataclass
class _PollJoin:
    topic: str
    # The query parameters with the member's identity and data.
    who: tuple[tuple[str, str], ...]
    member: str | None
    # The id of its pending `join`.
    id: int | None
    # When the application set the data.
    data_at: int | None
    # The time that a node gave to the data.
    data_set: int | None

    @property
    def length(self) -> int:
        return query_length([("join", self.topic)])


class PollJoins:
    """The joins of a `PollLink`. It responds with the frames that a WebSocket would deliver."""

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
        self._max_query_length = MAX_QUERY_LENGTH
        self._sends_age = True
        self._joins: dict[str, _PollJoin] = {}
        self._wake = asyncio.Event()
        self._all_at = 0.0
        self.task: asyncio.Task[None] | None = None

    def __len__(self) -> int:
        return len(self._joins)

    def join(self, frame: Json, subject: str | None) -> None:
        """Adds or updates a join. `subject` is the `sub` of the token."""
        who = [("member", frame["member"])] if "member" in frame else []
        who += [(name, to_json(frame[name])) for name in ("guest", "data") if name in frame]
        member = frame.get("member", subject)
        data_at = now() - frame["data_age_ms"] if "data_age_ms" in frame else None
        self._joins[frame["topic"]] = _PollJoin(
            frame["topic"], tuple(who), member, frame["id"], data_at, frame.get("data_set_ms")
        )
        self._wake.set()
        if self.task is None:
            self.task = asyncio.create_task(self._run())

    def leave(self, topic: str) -> None:
        self._joins.pop(topic, None)

    def hurry(self) -> None:
        """Polls immediately, to check whether the node responds."""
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
                self._all_at = clock() + _POLL_INTERVAL
            groups: dict[object, list[_PollJoin]] = {}
            for entry in self._joins.values():
                if is_round or entry.id is not None:
                    # A request has one age and one time for all its joins.
                    key = (entry.who, (entry.data_at or 0) // 1000, entry.data_set is None)
                    groups.setdefault(key, []).append(entry)
            parts = [part for same in groups.values() for part in self._split(same)]
            await asyncio.gather(*map(self._request, parts))
            with suppress(asyncio.TimeoutError):
                await asyncio.wait_for(self._wake.wait(), self._all_at - clock())

    def _split(self, group: list[_PollJoin]) -> list[list[_PollJoin]]:
        return split(
            group, lambda entry: entry.length, _MAX_JOINS, self._max_query_length - query_length(group[0].who)
        )

    async def _request(self, group: list[_PollJoin]) -> None:
        params = [*(("join", entry.topic) for entry in group), *group[0].who, ("stay", str(_STAY_SECONDS))]
        times = [entry.data_at for entry in group if entry.data_at is not None]
        sends_age = self._sends_age and bool(times)
        if sends_age:
            params.append(("data_age_ms", str(max(0, now() - max(times)))))
        if data_set := min(entry.data_set or 0 for entry in group):
            params.append(("_data_set", str(data_set)))
        try:
            body = await self._get(params, _REQUEST_TIMEOUT)
        except Ended as ended:
            if sends_age and (ended.ending.problem or {}).get("field") == "data_age_ms":
                # An older node does not know the parameter.
                self._sends_age = False
                await self._request(group)
            else:
                await self._on_refused(group, ended.ending)
            return
        for entry in group:
            entry.data_set = entry.data_set or body.get("data_set_ms")
            number, entry.id = entry.id, None
            if number is not None:
                joined = {"type": "joined", "id": number, "topic": entry.topic, "member": entry.member}
                self._on_frame({**joined, "data_set_ms": entry.data_set})
        self._on_alive()

    async def _on_refused(self, group: list[_PollJoin], ending: Ending) -> None:
        is_final = is_about_topics(ending, self._is_anonymous)
        named = [entry for entry in group if entry.topic == (ending.problem or {}).get("topic")]
        if ending.is_url_too_long and len(group) > 1:
            self._max_query_length = (query_length(group[0].who) + sum(entry.length for entry in group)) // 2
            await asyncio.gather(*map(self._request, self._split(group)))
        elif ending.is_url_too_long:
            self._refuse(group, too_long(ending))
        elif not is_final and not (ending.is_from_node and ending.advice == "retry_later"):
            self._on_end(ending)
        elif not is_final or len(group) == 1:
            self._refuse(group, ending)
        elif named:
            self._refuse(named, ending)
            await self._request([entry for entry in group if entry is not named[0]])
        else:
            # An older node does not name the join that it refuses.
            middle = len(group) // 2
            await asyncio.gather(self._request(group[:middle]), self._request(group[middle:]))

    def _refuse(self, group: list[_PollJoin], ending: Ending) -> None:
        for entry in group:
            # A join that has left or changed meanwhile is skipped.
            if self._joins.get(entry.topic) is entry:
                del self._joins[entry.topic]
                kind = {"type": "left"} if entry.id is None else {"type": "error", "id": entry.id}
                self._on_frame({**(ending.problem or {}), **kind, "topic": entry.topic})
        # The node has responded, which a `ping` or `refresh` may be waiting for.
        self._on_alive()
