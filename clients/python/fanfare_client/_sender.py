"""Messages on their way out: over the WebSocket if one is open, else by POST, all that wait at once.

Those in flight never use two connections at a time, so their order holds.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass

from ._clock import chance, now
from ._credentials import Credential, Credentials
from ._http import NOT_A_NODE, AsyncHttp, Ended
from ._pending import Pending, Results
from ._session import Session
from ._topics import Reader
from .course import back_off, without_network
from .failure import Ending, Failure, Json, Verdict, cut, not_connected, told, unexpected
from .message import read_ack
from .outbox import BatchLimit, Draft, Due, leaves_hole

# A node reads no further on a WebSocket.
_WINDOW = 64
# A draft waits so long for subscriptions that were asked for before it, in ms.
_GATE = 5_000
# How often timeouts are checked, in ms.
_TICK = 250
_LONGEST_DELAY = 30_000


@dataclass(frozen=True)
class _Gated:
    number: int
    behind: list[Reader]
    until: int


class Sender:
    """The requests that empty the outbox."""

    def __init__(
        self,
        urls: list[str],
        http: AsyncHttp,
        credentials: Credentials,
        results: Results,
        on_ack: Callable[[str, str | None], None],
        on_change: Callable[[], None],
    ) -> None:
        self._urls = urls
        self._http = http
        self._credentials = credentials
        self._results = results
        self._outbox = results.outbox
        self._on_ack = on_ack
        self._on_change = on_change
        self._gated: deque[_Gated] = deque()
        self._limit = BatchLimit()
        self._url = 0
        self._post: asyncio.Task[None] | None = None
        # Requests in a row whose connection broke, and when the next one may begin.
        self._breaks = 0
        self._post_at = 0
        self._look_at = 0

    def take(self, pending: Pending, draft: Draft, behind: list[Reader]) -> None:
        """Takes a message. It is published after these readers have begun, so that they receive it."""
        at = now()
        number = self._results.queue(pending, draft, self._credentials.calls, at)
        if number is not None and behind:
            self._gated.append(_Gated(number, behind, at + min(_GATE, self._outbox.patience.refused // 2)))

    def pump(self, session: Session | None, waits_for_ws: bool, at: int) -> Ending | None:
        """Sends what is due. The end of the session, if an answer is overdue."""
        while self._gated and (
            at >= self._gated[0].until or all(r.ready.is_set() for r in self._gated[0].behind)
        ):
            self._gated.popleft()
        credential = self._credentials.usable(at)
        is_ws = session is not None and session.via == "ws"
        if self._outbox and at >= self._look_at:
            self._look_at = at + _TICK
            if credential is None and not is_ws:
                self._outbox.on_unreachable(self._credentials.problem)
            self._results.settle_all(self._outbox.expire(at), True)
            if session is not None and session.drafts and self._outbox.is_overdue(at):
                return cut("the answer to a message is overdue")
        if self._post is not None:
            return None
        if session is not None and is_ws:
            if session.can_publish:
                for due in self._due(at, _WINDOW - self._outbox.in_flight, None):
                    session.publish(due)
        elif credential is not None and not (waits_for_ws or self._outbox.in_flight or at < self._post_at):
            batch = self._due(at, self._limit.count, self._limit.bytes)
            if batch:
                self._post = asyncio.create_task(self._send(batch, credential))
        return None

    def _due(self, at: int, most: int, most_bytes: int | None) -> list[Due]:
        return self._outbox.due(
            at,
            most,
            most_bytes,
            before=self._gated[0].number if self._gated else None,
            is_paused=lambda topic: self._credentials.is_waiting(("publish", topic)),
        )

    def look_at(self, at: int) -> int | None:
        """When to pump again, if nothing happens before."""
        if not self._outbox:
            return None
        times = (self._outbox.due_at(), self._post_at, at + _TICK)
        return min(time for time in times if time is not None and time > at)

    def unanswered_for(self) -> int:
        return self._outbox.unanswered_for(now())

    def on_answer(self, number: int, topic: str, answer: Json | Ending, used: Credential) -> None:
        """What a sending came to."""
        if number not in self._results:
            return
        if not isinstance(answer, Ending):
            ack = read_ack(answer)
            self._credentials.on_accepted(used)
            if self._outbox.on_answer(number, answer, now(), 0) is not None:
                self._results.settle(number, ack)
                self._on_ack(topic, ack.position)
            return
        since = self._results.since(number)
        verdict: Verdict = self._credentials.on_error_for(("publish", topic), since, used, answer, now())
        failure = self._outbox.on_answer(number, answer, now(), chance(), verdict)
        if isinstance(failure, Failure):
            self._results.settle(number, failure, leaves_hole(failure, verdict))
            # The failure may have cancelled other messages.
            self._look_at = 0

    def on_broken(self, ending: Ending) -> None:
        """The WebSocket is gone. While a request is on its way, nothing was in flight on it."""
        if self._post is None:
            self._results.settle_all(self._outbox.on_broken(ending, now()), True)

    def on_unreachable(self, ending: Ending) -> None:
        self._outbox.on_unreachable(ending)

    def hurry(self) -> None:
        """There is reason to believe that a node can be reached."""
        self._breaks = self._post_at = 0
        self._outbox.hurry(now())

    def stop(self) -> None:
        """Cancels the request that is on its way. Its messages stay in flight until the caller ends them."""
        post, self._post = self._post, None
        self._gated.clear()
        if post is not None:
            post.cancel()

    async def _send(self, batch: list[Due], credential: Credential) -> None:
        """One POST; every draft of it has an answer afterwards."""
        waiting = dict(enumerate(batch))
        try:
            ending = await self._try_nodes(waiting, credential)
        except (KeyError, TypeError) as error:
            ending = cut(NOT_A_NODE, error)
        except Exception as error:
            ending = cut(str(unexpected(error)), error)
        if self._post is not asyncio.current_task():
            return
        self._post = None
        if self._limit.shrinks(batch, ending):
            self.on_broken(not_connected(str(ending)))
        elif ending.kind == "told" or not waiting:
            self._breaks = 0
            for due in waiting.values():
                self.on_answer(due.id, due.draft.topic, ending, credential)
        else:
            # As with a WebSocket: it says nothing of the messages, so they leave together again.
            # Several attempts fit into the timeout of a message, however long the outage has lasted.
            longest = min(_LONGEST_DELAY, max(_TICK, self._outbox.patience.refused // 4))
            delay = (
                without_network(chance()) if ending.is_local else back_off(self._breaks, chance(), longest)
            )
            self._post_at = now() + delay
            self._breaks += not ending.is_local
            self._credentials.on_offline()
            self.on_unreachable(ending)
            self.on_broken(ending)
        self._on_change()

    async def _try_nodes(self, waiting: dict[int, Due], credential: Credential) -> Ending:
        """Removes the drafts that get a response from `waiting`, and returns why the others got none."""
        lines = [due.line for due in waiting.values()]
        patience, began = self._outbox.patience, now()
        within, connect_within = patience.sending / 1000 + 5, max(1, patience.refused / 1000)
        # One that cannot be reached is skipped: whoever waited after each would hardly find the others.
        for _ in self._urls:
            url = f"{self._urls[self._url]}/v1/publish/batch"
            try:
                async for line in self._http.post_lines(url, lines, credential.text, within, connect_within):
                    due = waiting[line["index"]]
                    answer = line["ack"] if "ack" in line else self._note(told(line["error"]))
                    self.on_answer(due.id, due.draft.topic, answer, credential)
                    del waiting[line["index"]]
                return cut("the node did not answer every message")
            except Ended as ended:
                ending = self._note(ended.ending)
            if ending.kind != "not_connected" or now() - began > patience.refused:
                break
        return ending

    def _note(self, ending: Ending) -> Ending:
        """What a refusal means for the requests after it."""
        if ending.kind != "told" or ending.advice == "reroute":
            self._url = (self._url + 1) % len(self._urls)
        return ending
