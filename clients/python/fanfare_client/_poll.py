"""Long polls that behave like a WebSocket for reading and joining: requests in, frames out.

All topics share one request. Nodes of older releases take positions of one topic at a time: then each topic
has its own.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from dataclasses import dataclass

from ._http import AsyncHttp, Ended, Params
from ._staying import Stays
from ._tokens import subject
from ._ws import OnEnd, OnFrame
from .failure import Ending, Json, cut
from .message import Via, after

# Below the timeouts of most proxies.
WAIT = 25
# What an answer may take beyond the wait asked for.
GRACE = 10
# So that the longest names fit into a URL.
_MOST = 50


@dataclass
class _Place:
    """A topic that is read: the unanswered request for it, and where it stands."""

    id: int | None
    at: str


class PollLink:
    """See `Link`."""

    via: Via = "poll"

    def __init__(
        self, http: AsyncHttp, url: str, token: str | None, on_frame: OnFrame, on_end: OnEnd
    ) -> None:
        self._http = http
        self._url = f"{url}/v1/poll"
        self._token = token
        self._on_frame = on_frame
        self._on_end = on_end
        self._places: dict[str, _Place] = {}
        self._asking: dict[asyncio.Task[None], list[str]] = {}
        self._retired: set[asyncio.Task[None]] = set()
        self._apart = False
        self._quiet = False
        self._planned = False
        self._pings: list[Json] = []
        self._stays = Stays(self._get, self._hand, self._on_alive, self._end)

    def send(self, frame: Json | str) -> None:
        assert isinstance(frame, dict), "messages are published by POST"
        match frame["type"]:
            case "subscribe":
                self._places[frame["topic"]] = _Place(frame["id"], frame["from"])
            case "unsubscribe":
                self._places.pop(frame["topic"], None)
                self._later({"type": "unsubscribed", "id": frame["id"], "topic": frame["topic"]})
            case "join":
                self._stays.join(frame, subject(self._token))
                return
            case "leave":
                self._stays.leave(frame["topic"])
                self._later({"type": "left", "id": frame["id"], "topic": frame["topic"]})
                return
            case "refresh":
                # From the next request on.
                self._token = frame["token"]
                self._later({"type": "refreshed", "id": frame["id"]})
                return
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
        topics, size = list(self._places), 1 if self._apart else _MOST
        for start in range(0, len(topics), size):
            group = topics[start : start + size]
            self._asking[asyncio.create_task(self._repeat(group))] = group

    def _retire(self, tasks: Iterable[asyncio.Task[None]]) -> None:
        for task in tasks:
            del self._asking[task]
            self._retired.add(task)
            task.add_done_callback(self._retired.discard)
            task.cancel()

    async def _repeat(self, group: list[str]) -> None:
        try:
            while True:
                body = await self._ask(group)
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
        except Ended as ended:
            self._on_refused(group, ended.ending)
        except (KeyError, TypeError):
            self._end(cut("the answer is not that of a fanfare node"))

    async def _ask(self, group: list[str]) -> Json:
        places = [self._places[topic] for topic in group]
        # The first answer brings the positions, so that a cut before the first message loses nothing.
        wait = 0 if self._pings or any(place.id is not None for place in places) else WAIT
        params = [("topic", topic) for topic in group] + [("from", place.at) for place in places]
        if len({place.at for place in places}) == 1 and "-" not in places[0].at:
            # One word for all is what every node takes.
            params = params[: len(group) + 1]
        params += [("limit", "1000"), ("wait", str(wait))]
        return await self._get(params, wait + GRACE)

    async def _get(self, params: Params, within: float) -> Json:
        return await self._http.get(self._url, params, self._token, within)

    def _read_topic(self, topic: str, answer: Json) -> Json | None:
        """The answer to the `subscribe` of a topic, once."""
        place = self._places[topic]
        if place.id is None:
            return None
        frame = {"type": "subscribed", "id": place.id, "topic": topic, **answer}
        place.id, place.at = None, answer.get("from") or answer["head"]
        return frame

    def _on_refused(self, group: list[str], ending: Ending) -> None:
        if (
            self._quiet
            or ending.advice != "give_up"
            or ending.problem is None
            or "code" not in ending.problem
        ):
            self._end(ending)
            return
        named = ending.problem.get("topic")
        if len(group) > 1:
            # The others are asked for again. Who names none takes positions of one topic only, maybe.
            self._apart |= named not in group
            self._plan()
            if named not in group:
                return
        topic = named if named in group else group[0]
        place = self._places.pop(topic)
        frame = {**ending.problem, "topic": topic}
        if place.id is None:
            self._hand({**frame, "type": "unsubscribed"})
        else:
            self._hand({**frame, "type": "error", "id": place.id})
