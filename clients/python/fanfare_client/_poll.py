"""Long polls that behave like a WebSocket for reading and joining: requests in, frames out.

Topics share as few requests as the length of a URL allows. A topic that is refused fails alone.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from dataclasses import dataclass

from ._credentials import Credential
from ._http import LONGEST_QUERY, NOT_A_NODE, AsyncHttp, Ended, Params, query_length, split
from ._staying import Stays, is_about_topics, too_long
from ._ws import OnEnd, OnFrame
from .failure import Ending, Json, cut, unexpected
from .message import Via, after

# Below the timeouts of most proxies.
WAIT = 25
# What an answer may take beyond the wait asked for.
GRACE = 10
_MOST = 50
# Room in the URL for `from`, which changes from one poll to the next.
_POSITION = 48


@dataclass
class _Place:
    """A topic that is read: the unanswered request for it, and where it stands."""

    id: int | None
    at: str


class PollLink:
    """See `Link`."""

    via: Via = "poll"

    def __init__(
        self, http: AsyncHttp, url: str, credential: Credential, on_frame: OnFrame, on_end: OnEnd
    ) -> None:
        self._http = http
        self._url = f"{url}/v1/poll"
        self._token = credential.text
        self._subject = credential.subject
        self._on_frame = on_frame
        self._on_end = on_end
        self._places: dict[str, _Place] = {}
        self._asking: dict[asyncio.Task[None], list[str]] = {}
        self._retired: set[asyncio.Task[None]] = set()
        self._most, self._longest = _MOST, LONGEST_QUERY
        self._quiet = False
        self._planned = False
        # The responses to `ping` and `refresh`, which are due when the node has responded to a poll.
        self._pings: list[Json] = []
        self._stays = Stays(self._get, self._hand, self._on_alive, self._end, self._token is None)

    def send(self, frame: Json | str) -> None:
        assert isinstance(frame, dict), "messages are published by POST"
        match frame["type"]:
            case "subscribe":
                self._places[frame["topic"]] = _Place(frame["id"], frame["from"])
            case "unsubscribe":
                self._places.pop(frame["topic"], None)
                self._later({"type": "unsubscribed", "id": frame["id"], "topic": frame["topic"]})
            case "join":
                self._stays.join(frame, self._subject)
                return
            case "leave":
                self._stays.leave(frame["topic"])
                self._later({"type": "left", "id": frame["id"], "topic": frame["topic"]})
                return
            case "refresh":
                self._token = frame["token"]
                self._pings.append({"type": "refreshed", "id": frame["id"]})
                self._stays.hurry()
            case "ping":
                self._pings.append({"type": "pong", "id": frame["id"]})
                self._stays.hurry()
            case _:
                return
        self._plan()

    def close(self) -> None:
        self._quiet = True
        self._retire(list(self._asking))
        if self._stays.task is not None:
            self._retired.add(self._stays.task)
            self._stays.task.cancel()

    async def closed(self) -> None:
        if self._retired:
            await asyncio.wait(self._retired)

    def _later(self, frame: Json) -> None:
        asyncio.get_running_loop().call_soon(self._hand, frame)

    def _hand(self, frame: Json) -> None:
        if not self._quiet:
            self._on_frame(frame)

    def _on_alive(self) -> None:
        """The node has answered a poll."""
        frames, self._pings = self._pings or [{"type": "heartbeat"}], []
        for frame in frames:
            self._hand(frame)

    def _end(self, ending: Ending) -> None:
        if not self._quiet:
            self.close()
            self._on_end(ending)

    def _plan(self) -> None:
        """Asks anew, once for all changes of this moment."""
        if not self._planned:
            self._planned = True
            asyncio.get_running_loop().call_soon(self._ask_anew)

    def _ask_anew(self) -> None:
        self._planned = False
        if self._quiet:
            return
        self._retire(list(self._asking))
        for group in split(self._places, _length, self._most, self._longest):
            self._asking[asyncio.create_task(self._repeat(group))] = group
        if self._pings and not self._places and not self._stays:
            # No request is left that could bring these responses.
            self._on_alive()

    def _retire(self, tasks: Iterable[asyncio.Task[None]]) -> None:
        for task in tasks:
            del self._asking[task]
            self._retired.add(task)
            task.add_done_callback(self._retired.discard)
            task.cancel()

    async def _repeat(self, group: list[str]) -> None:
        try:
            try:
                while not self._planned and not self._quiet:
                    await self._poll(group, WAIT)
            except Ended as ended:
                await self._on_refused(group, ended.ending)
        except (KeyError, TypeError) as error:
            self._end(cut(NOT_A_NODE, error))
        except Exception as error:
            self._end(cut(str(unexpected(error)), error))

    async def _poll(self, group: list[str], wait: int) -> None:
        body = await self._ask(group, wait)
        if self._planned:
            # Something else is wanted by now: nothing of this answer counts.
            return
        frames = [self._read_topic(topic, body["topics"][topic]) for topic in group]
        for item in body["items"]:
            place = self._places[item["topic"]]
            place.at = after(place.at, item) or place.at
        frames += [{"type": "items", "items": body["items"]}] if body["items"] else []
        for frame in frames:
            if frame is not None:
                self._hand(frame)
        self._on_alive()

    async def _ask(self, group: list[str], wait: int) -> Json:
        places = [self._places[topic] for topic in group]
        # The first answer brings the positions, so that a cut before the first message loses nothing.
        if self._pings or any(place.id is not None for place in places):
            wait = 0
        params = [("topic", topic) for topic in group] + [("from", place.at) for place in places]
        if len({place.at for place in places}) == 1 and "-" not in places[0].at:
            # One word for all is what every node takes.
            params = params[: len(group) + 1]
        params += [("limit", "1000"), ("wait", str(wait))]
        return await self._get(params, wait + GRACE)

    async def _get(self, params: Params, within: float) -> Json:
        """Repeats a request if the token changes meanwhile, so that every result is about the current one."""
        while True:
            token = self._token
            try:
                body = await self._http.get(self._url, params, token, within)
            except Ended:
                if token == self._token:
                    raise
            else:
                if token == self._token:
                    return body

    def _read_topic(self, topic: str, answer: Json) -> Json | None:
        """The answer to the `subscribe` of a topic, once."""
        place = self._places[topic]
        if place.id is None:
            return None
        frame = {"type": "subscribed", "id": place.id, "topic": topic, **answer}
        place.id, place.at = None, answer.get("from") or answer["head"]
        return frame

    async def _on_refused(self, group: list[str], ending: Ending) -> None:
        if self._quiet or self._planned:
            return
        named = (ending.problem or {}).get("topic")
        has_others = len(self._places) > 1 or bool(self._stays)
        is_final = is_about_topics(ending, self._token is None and (has_others or named in group))
        if ending.is_url_too_long and len(group) > 1:
            self._longest = sum(map(_length, group)) // 2
            self._plan()
        elif ending.is_url_too_long:
            self._refuse(group[0], too_long(ending))
        elif named in group and (is_final or (has_others and ending.advice != "reauthenticate")):
            self._refuse(named, ending)
        elif not is_final:
            self._end(ending)
        elif len(group) == 1:
            self._refuse(group[0], ending)
        else:
            await self._search(group)

    async def _search(self, group: list[str]) -> None:
        """Finds the refused topic by halving the group, because an older node does not name it."""
        middle = len(group) // 2
        for half in (group[:middle], group[middle:]):
            try:
                await self._poll(half, 0)
            except Ended as ended:
                await self._on_refused(half, ended.ending)
                return
            if self._planned or self._quiet:
                return
        # Both halves work, so the node does not take this many topics in one request.
        self._most = len(group) - middle
        self._plan()

    def _refuse(self, topic: str, ending: Ending) -> None:
        place = self._places.pop(topic)
        frame = {**(ending.problem or {}), "topic": topic}
        self._plan()
        if place.id is None:
            self._hand({**frame, "type": "unsubscribed"})
        else:
            self._hand({**frame, "type": "error", "id": place.id})


def _length(topic: str) -> int:
    return query_length([("topic", topic)]) + _POSITION
