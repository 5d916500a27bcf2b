"""The blocking publisher, for Django, Flask and scripts."""

from __future__ import annotations

import inspect
import os
import ssl
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Literal

from ._clock import chance, now
from ._http import BlockingHttp, Ended, Params, read_urls, trusted
from ._paging import page_of
from ._who import explained, who_of
from .course import Course
from .failure import Ending, Failure, Json, cut, told
from .member import MemberPage
from .message import Ack, Page, new_draft, new_key, read_ack
from .outbox import Due, Outbox, Patience

# What a request may take beyond the time that the server has for it, in s.
_GRACE = 0.5


class Publisher:
    """Publishes and reads without asyncio. Threads may share one, and so may processes after a fork: each
    connects when it first needs to."""

    def __init__(
        self,
        url: str | Sequence[str] = "http://127.0.0.1:8080",
        *,
        token: str | Callable[[], str | None] | None = None,
        patience: float = 5,
        ssl: ssl.SSLContext | None = None,
    ) -> None:
        """`token`: a token or an API key, or a function that returns one. It is called at first and after a
        refusal. `patience`: for how many seconds a call tries. `ssl`: for certificates of an authority that
        this machine does not know."""
        if inspect.iscoroutinefunction(token):
            raise TypeError("token: a blocking publisher cannot await: give it a plain function")
        self._urls = read_urls(url)
        self._source = token
        self._present = token if isinstance(token, str) else None
        self._patience = max(1000, int(patience * 1000))
        self._ssl = ssl
        # One for each process. Those of a parent are kept, since closing them would end its connections.
        self._opened: dict[int, BlockingHttp] = {}
        # Where the last request was answered.
        self._url = 0

    def publish(
        self,
        topic: str,
        data: Any,
        *,
        key: str | None = None,
        event: str | None = None,
        tags: Mapping[str, str] | None = None,
        content_type: str | None = None,
        expect: str | None = None,
        ack: Literal["none"] | None = None,
    ) -> Ack:
        """Publishes a message and returns when it is saved. See `Fanfare.publish`."""
        key = new_key() if key is None else key
        draft = new_draft(
            topic, data, key=key, event=event, tags=tags, content_type=content_type, expect=expect, ack=ack
        )
        # Two sendings fit into the time: the second reaches another node if the first one hangs.
        sending = min(30_000, max(1_000, self._patience // 2 - 500))
        outbox = Outbox(Patience(unknown=self._patience, refused=self._patience, sending=sending))
        outbox.push(draft, now())
        while True:
            for _, failure in outbox.expire(now()):
                raise failure
            for due in outbox.due(now(), 1):
                outcome = outbox.on_answer(due.id, self._send(due, sending), now(), chance())
                if isinstance(outcome, Failure):
                    raise outcome
                if outcome is not None:
                    return read_ack(outcome)
            due_at = outbox.due_at()
            time.sleep(max(0, min((due_at or 0) - now(), 250)) / 1000)

    def page(
        self, topic: str, *, last: int = 50, before: str | None = None, at_least: str | None = None
    ) -> Page:
        """Reads the last messages that exist, or the last ones before a position. See `Fanfare.page`."""
        steps = page_of(topic, last, before, at_least)
        params = next(steps)
        while True:
            body = self._read("/v1/poll", params)
            try:
                params = steps.send(body)
            except StopIteration as end:
                page: Page = end.value
                return page

    def who(
        self, topic: str, *, limit: int = 100, after: str | None = None, among: Iterable[str] | None = None
    ) -> MemberPage:
        """Asks once who is in a topic. See `Fanfare.who`."""
        steps = who_of(topic, limit, after, among)
        params = next(steps)
        while True:
            try:
                params = steps.send(self._read("/v1/members", params))
            except Failure as failure:
                raise explained(failure) from None
            except StopIteration as end:
                page: MemberPage = end.value
                return page

    def close(self) -> None:
        """Closes the connections of this process. A later call opens new ones."""
        http = self._opened.pop(os.getpid(), None)
        if http is not None:
            http.close()

    def _http(self) -> BlockingHttp:
        # No lock: a fork could copy one that is held. If two threads are first, one of theirs is kept.
        process = os.getpid()
        http = self._opened.get(process)
        if http is None:
            http = self._opened.setdefault(process, BlockingHttp(trusted(self._urls, self._ssl)))
        return http

    def _token(self) -> str | None:
        token = self._present
        if token is None and callable(self._source):
            token = self._present = self._source()
            if token is None:
                raise Failure("signed_out", "the function for tokens returned None", outcome="not_placed")
        return token

    def _send(self, due: Due, sending: int) -> Json | Ending:
        """One sending: the ack, or why there is none."""
        line = f'{{"key_age_ms":{due.age},{due.draft.rest}'
        path = f"/v1/publish/batch?timeout={max(1, sending // 1000)}"
        ending = cut("the answer is not that of a fanfare node")
        # One that cannot be reached is skipped at once.
        for _ in self._urls:
            token = self._token()
            try:
                for answer in self._http().post_lines(
                    self._urls[self._url] + path, [line], token, sending / 1000 + _GRACE
                ):
                    if "ack" in answer:
                        ack: Json = answer["ack"]
                        return ack
                    ending = told(answer["error"])
            except Ended as ended:
                ending = ended.ending
            except KeyError:
                ending = cut("the answer is not that of a fanfare node")
            self._note(ending, token)
            if ending.kind != "not_connected":
                break
        return ending

    def _read(self, path: str, params: Params) -> Json:
        course, began = Course(len(self._urls)), now()
        while True:
            token = self._token()
            try:
                left = (self._patience - (now() - began)) / 1000
                return self._http().get(f"{self._urls[self._url]}{path}", params, token, max(1.0, left))
            except Ended as ended:
                ending = ended.ending
            self._note(ending, token)
            again = course.on_end(ending, now(), chance())
            renews = again is not None and again.renew and not callable(self._source)
            if again is None or renews or now() + again.after - began > self._patience:
                raise ending.failure(topic=dict(params)["topic"])
            time.sleep(again.after / 1000)

    def _note(self, ending: Ending, token: str | None) -> None:
        """What a refusal means for the requests after it."""
        if ending.advice == "reauthenticate" and callable(self._source) and token == self._present:
            self._present = None
        if ending.kind != "told" or ending.advice == "reroute":
            self._url = (self._url + 1) % len(self._urls)
