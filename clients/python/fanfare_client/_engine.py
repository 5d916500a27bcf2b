"""The client at work: keeps one connection while topics are read or joined, and resumes where it was.

Everything here runs on one event loop and between two `await`s, so nothing is half done when it is looked at.
"""

from __future__ import annotations

import asyncio
import logging
import ssl
from collections.abc import Callable, Coroutine, Sequence
from dataclasses import replace
from time import time
from typing import Literal

from ._clock import chance, now
from ._http import AGENT, AsyncHttp, Params, trusted
from ._joining import Joins
from ._ladder import Ladder
from ._paging import ask
from ._poll import PollLink
from ._reading import Topics
from ._sender import Pending, Sender, refused
from ._session import Session
from ._tokens import SignedOut, Token, Tokens, in_hello, renew_after
from ._ws import Link, WsLink
from .course import Course
from .failure import Ending, Failure, Json, cut, no_presence, told
from .member import MEMBERS
from .message import Status, Via
from .outbox import Draft

_log = logging.getLogger("fanfare_client")
# Without topics, joins and drafts a connection is kept so long.
_IDLE = 10_000
# A timer that is so late was asleep with its machine.
_SLEPT = 5_000
# Drafts wait for a connection that is about to be opened again.
_SOON = 1_000
# A client moves to another node for the sake of a message or a topic once in so long.
_STAYS = 30_000
# For how long an application waits for a page.
_PATIENCE = 30_000


class Engine:
    """See the module."""

    def __init__(
        self,
        urls: list[str],
        token: Token,
        transports: Sequence[Via],
        patience: int,
        heartbeat: int,
        name: str | None,
        context: ssl.SSLContext | None,
    ) -> None:
        self.urls = urls
        self.http = AsyncHttp(trusted(urls, context))
        self.tokens = Tokens(token)
        self.sender = Sender(urls, self.http, self.tokens, patience)
        self.sender.on_change = self.poke
        self.sender.on_signed_out = self._on_signed_out
        self.status = Status("idle", time())
        self.watchers: list[Callable[[Status], None]] = []
        self.failure: Failure | None = None
        self.is_closed = False
        self._heartbeat, self._name, self._context = heartbeat, name or AGENT, context
        self.topics = Topics(self.read, self._run, self.poke)
        self.joins = Joins(self.poke)
        self._session: Session | None = None
        self._candidate: Session | None = None
        self._opening: asyncio.Task[None] | None = None
        self._course = Course(len(urls))
        self._ladder = Ladder(transports, len(urls))
        self._url = 0
        self._connect_at = 0
        self._connect_time = 0.0
        self._left_at = -_STAYS
        self._idle_since: int | None = None
        self._why: Failure | None = None
        # The log has a warning about this outage.
        self._told = False
        self._timer: asyncio.TimerHandle | None = None
        self._poked = False
        self._refresh: asyncio.TimerHandle | None = None
        self._tasks: set[asyncio.Task[None]] = set()

    # What the application asks for.

    def publish(self, draft: Draft, key: str) -> Pending:
        if self.is_closed:
            failure = self.failure or Failure("closed", "the client was closed")
            return refused(draft, key, failure)
        pending = self.sender.take(draft, key, self.topics.unready())
        self.poke()
        return pending

    async def read(self, params: Params, patience: int | None = _PATIENCE, path: str = "/v1/poll") -> Json:
        """The answer to a poll, or to another GET."""
        return await ask(self.http, self.urls, self.tokens, path, params, patience)

    def retry(self) -> None:
        """Connects now, and tries the best transport."""
        self._connect_at = 0
        # The present connection may be dead, and nobody knows it yet.
        self._course.hurry()
        self.sender.hurry()
        if self._session is not None:
            self._session.check(now())
            if self._ladder.upgrade_at() is not None:
                self._try_better()
        self.poke()

    async def close(self) -> None:
        if not self.is_closed:
            try:
                await asyncio.wait_for(self.sender.settled(), 5)
            except asyncio.TimeoutError:
                _log.warning("the client closes while messages have no ack")
            self._end(None)
        tasks = [*self._tasks]
        if tasks:
            await asyncio.wait(tasks, timeout=2)
        await self.http.close()

    # The loop.

    def poke(self) -> None:
        """Looks at everything soon, once for all that happens now."""
        if not self._poked and not self.is_closed:
            self._poked = True
            asyncio.get_running_loop().call_soon(self._step)

    def _step(self) -> None:
        self._poked = False
        if self.is_closed:
            return
        at = now()
        self._keep_session(at)
        session = self._session
        self.joins.sync(session, at)
        self.topics.sync(session, at)
        ending = self.sender.pump(session, self._waits_for_ws(at))
        if session is not None and ending is not None:
            self._on_end(session, ending)
        if self.is_closed:
            return
        self.show()
        self._arm(now())

    def _arm(self, at: int) -> None:
        times = [self.sender.look_at(at)]
        if self._session is not None:
            times += [self._session.look_at(at), self._ladder.upgrade_at()]
        elif self.topics or self.joins:
            times.append(self._connect_at)
        if self._candidate is not None:
            times.append(self._candidate.look_at(at))
        times += [self.topics.look_at(at), self.joins.look_at(self._session, at)]
        times.append(None if self._idle_since is None else self._idle_since + _IDLE)
        if self._timer is not None:
            self._timer.cancel()
        due = [max(one, at + 1) for one in times if one is not None]
        if due:
            wake = min(due)
            self._timer = asyncio.get_running_loop().call_later((wake - at) / 1000, self._on_timer, wake)

    def _on_timer(self, wanted: int) -> None:
        if self._session is not None and now() - wanted > _SLEPT:
            self._session.check(now())
        self.poke()

    @property
    def _is_wanted(self) -> bool:
        """Whether a connection is needed."""
        return self.topics.is_wanted or bool(self.joins)

    def _waits_for_ws(self, at: int) -> bool:
        if self._ladder.current != "ws" or not self._is_wanted or self._session is not None:
            return False
        return self._opening is not None or self._connect_at - at < _SOON

    # The connection.

    def _keep_session(self, at: int) -> None:
        if self._candidate is not None:
            ending = self._candidate.look(at, 0)
            if ending is not None:
                self._on_end(self._candidate, ending)
        session, wanted = self._session, self._is_wanted
        if session is None:
            if wanted and self._opening is None and at >= self._connect_at:
                self._opening = self._run(self._open(self._ladder.current))
            return
        ending = session.look(at, self.sender.unanswered_for() if session.drafts else 0)
        if ending is None and session.leaves is not None and not session.drafts:
            ending = session.leaves
        if ending is not None:
            self._on_end(session, ending)
            return
        if self.topics or self.joins or self.sender.is_busy:
            self._idle_since = None
        elif self._idle_since is None:
            self._idle_since = at
        elif at - self._idle_since >= _IDLE:
            self._idle_since = None
            self._drop(session)
            return
        upgrade_at = self._ladder.upgrade_at()
        if upgrade_at is not None and at >= upgrade_at:
            self._try_better()

    async def _open(self, via: Via, beside: bool = False) -> None:
        """Opens a session; `beside` the present one, it takes over once every topic is answered."""
        try:
            token = await self.tokens.get()
        except SignedOut:
            self._on_signed_out()
            return
        finally:
            if not beside:
                self._opening = None
        if self.is_closed or (beside and self._candidate is not None):
            return
        url = self.urls[self._url % len(self.urls)]
        link: Link
        if via == "ws":
            header = None if in_hello(token) else token
            link = WsLink(
                url,
                header,
                self._context,
                lambda f: self._on_frame(session, f),
                lambda e: self._on_end(session, e),
            )
        else:
            link = PollLink(
                self.http,
                url,
                token,
                lambda f: self._on_frame(session, f),
                lambda e: self._on_end(session, e),
            )
        session = Session(link, token, self._heartbeat, now())
        hello: Json = {"heartbeat_ms": self._heartbeat, "client": self._name}
        if in_hello(token):
            hello["token"] = token
        session.ask("hello", **hello)
        if beside:
            session.held = []
            self._candidate = session
            self.topics.subscribe_all(session)
        else:
            self._session = session
        self.poke()

    def _try_better(self) -> None:
        if self._candidate is None:
            self._run(self._open(self._ladder.on_upgrade(), beside=True))

    def _drop(self, session: Session) -> None:
        """Closes a connection. What was in flight on it may be placed."""
        session.link.close()
        self._run(session.link.closed())
        if session is self._candidate:
            self._candidate = None
        elif session is self._session:
            self._session = None
            self.joins.on_dropped()
            if self._refresh is not None:
                self._refresh.cancel()
            if session.via == "ws":
                self.sender.on_broken(cut("the connection was cut"))

    def _on_end(self, session: Session, ending: Ending) -> None:
        """A connection is over."""
        if session is self._candidate:
            self._drop(session)
            return
        if session is not self._session:
            return
        self._drop(session)
        self._why = ending.failure()
        if ending.advice == "reauthenticate":
            self.tokens.renew(session.token)
        self._course.has_joins = bool(self.joins)
        again = self._course.on_end(ending, now(), chance())
        if again is None and self._ladder.takes_refusal(session.via, ending):
            self._connect_at = now()
        elif again is None or (again.renew and not self.tokens.is_renewable):
            self._end(ending.failure())
            return
        else:
            if not session.works:
                self._ladder.on_failed(ending)
            self._url += again.elsewhere
            self._connect_at, self._connect_time = now() + again.after, time() + again.after / 1000
            # Once for each outage: whoever waits for a node that is not there should know it.
            level = logging.WARNING if not (session.works or self._told) and again.after else logging.INFO
            self._told |= level == logging.WARNING
            _log.log(level, "%s; connecting again in %.1f s", ending, again.after / 1000)
        self.sender.on_unreachable(ending)
        self.poke()

    # What a node says.

    def _on_frame(self, session: Session, frame: Json) -> None:
        if session is not self._session and session is not self._candidate:
            return
        try:
            worked = session.works
            session.on_frame(frame, now())
            if session.held is not None:
                self._on_held(session, frame)
                return
            if session.works and not worked:
                self._ladder.on_works(session.via, now())
                self._course.on_good(now())
                self.sender.hurry()
                self._why, self._told = None, False
            self._take(session, frame)
        except (KeyError, TypeError, ValueError) as error:
            self._on_end(session, cut(f"a frame that this client cannot read: {error!r}"))
        self.poke()

    def _take(self, session: Session, frame: Json) -> None:
        match frame["type"]:
            case "items":
                self.topics.on_items(session, frame["items"])
            case "ack":
                number = session.drafts.pop(frame["id"], None)
                if number is not None:
                    self.sender.on_answer(number, frame)
            case "subscribed":
                self.topics.on_subscribed(session, frame)
            # Unless it was asked for again meanwhile: requests are answered in their order.
            case "unsubscribed" if session.topics.get(frame["topic"]) != "asked":
                session.topics.pop(frame["topic"], None)
                if "code" in frame:
                    self._on_refused(session, frame["topic"], told(frame))
            case "joined" | "left" if "id" in frame:
                self.joins.on_answer(frame)
            case "left":
                self._on_join_refused(session, frame)
            case "error":
                self._on_error(session, frame)
            case "welcome" | "refreshed":
                self._plan_refresh(session, frame.get("expires_in_ms"))
            case "disconnect":
                self._on_end(session, told(frame))

    def _on_error(self, session: Session, frame: Json) -> None:
        """A request was refused."""
        ending, request = told(frame), frame.get("id", 0)
        if request in session.subscribes:
            topic = session.subscribes.pop(request)
            del session.topics[topic]
            self._on_refused(session, topic, ending)
        elif self.joins.is_about(frame):
            self._on_join_refused(session, frame)
        elif request in session.drafts:
            self.sender.on_answer(session.drafts.pop(request), ending)
            if ending.advice == "reauthenticate" and self.tokens.is_renewable:
                self._run(self._renew(session))
            self._may_leave(session, ending)
        else:
            _log.warning("a node refused a request: %s", ending)

    def _on_refused(self, session: Session, topic: str, ending: Ending) -> None:
        """A node refused a topic, or ended it."""
        if session.lacks_presence and topic.startswith(MEMBERS) and ending.advice == "give_up":
            ending = no_presence(again=self.topics.was_answered(topic))
        if self.topics.on_refused(topic, ending, self.tokens.is_renewable):
            self._run(self._renew(session))
        if "on" not in session.topics.values():
            self._may_leave(session, ending)

    def _on_join_refused(self, session: Session, frame: Json) -> None:
        """A node refused a join, or ended it."""
        ending = self.joins.on_refused(session, frame, self.tokens.is_renewable)
        if ending is not None:
            if ending.advice == "reauthenticate":
                self._run(self._renew(session))
            self._may_leave(session, ending)

    def _may_leave(self, session: Session, ending: Ending) -> None:
        """Another node may do what this one cannot. The rest in flight is still answered here."""
        # Not all the time: the other topics would suffer for one that no node can serve.
        if ending.advice == "reroute" and len(self.urls) > 1 and now() - self._left_at > _STAYS:
            session.leaves, self._left_at = ending, now()

    def _on_held(self, session: Session, frame: Json) -> None:
        """A better connection takes over once it has answered every topic, each from its position."""
        assert session.held is not None
        session.held.append(frame)
        if frame["type"] == "disconnect":
            self._on_end(session, told(frame))
            return
        if not session.subscribes.keys() <= {one.get("id") for one in session.held}:
            return
        held, session.held = session.held, None
        if self._session is not None:
            self._drop(self._session)
        self._session, self._candidate = session, None
        session.works = False
        for one in held:
            self.topics.on_takeover(one)
            self._on_frame(session, one)

    # Tokens.

    def _plan_refresh(self, session: Session, expires_in_ms: int | None) -> None:
        if self._refresh is not None:
            self._refresh.cancel()
        if expires_in_ms is not None and self.tokens.is_renewable:
            loop, after = asyncio.get_running_loop(), renew_after(expires_in_ms)
            self._refresh = loop.call_later(after, lambda: self._run(self._renew(session)))

    async def _renew(self, session: Session) -> None:
        """Gives a new token to a session that continues."""
        self.tokens.renew(session.token)
        try:
            token = await self.tokens.get()
        except SignedOut:
            self._on_signed_out()
            return
        if session is self._session and token != session.token:
            session.token = token
            session.ask("refresh", token=token)

    def _on_signed_out(self) -> None:
        self._end(Failure("signed_out", "there is no token any more: sign in again"))

    # The end, and what is shown.

    def _run(self, work: Coroutine[None, None, None]) -> asyncio.Task[None]:
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def _end(self, failure: Failure | None) -> None:
        """Nothing is sent or received any more."""
        if self.is_closed:
            return
        self.is_closed, self.failure = True, failure
        if self._timer is not None:
            self._timer.cancel()
        for task in self._tasks:
            task.cancel()
        for session in (self._candidate, self._session):
            if session is not None:
                self._drop(session)
        code, why = (failure.code, failure.message) if failure else ("closed", "the client was closed")
        self.sender.end(told({"code": code, "detail": why}))
        self.topics.end(failure)
        self.joins.end(failure)
        self.show()

    def show(self) -> Status:
        """The present status, told to those who watch it if it is new."""
        status = self._state()
        if status != replace(self.status, since=0.0):
            self.status = replace(status, since=time())
            for watcher in [*self.watchers]:
                try:
                    watcher(self.status)
                except Exception:
                    _log.exception("a function that watches the status failed")
        return self.status

    def _state(self) -> Status:
        """The status, without its time."""
        session = self._session
        if self.is_closed:
            return Status("closed", 0.0, why=self.failure)
        if session is not None and session.works:
            state: Literal["checking", "live"] = "checking" if session.is_checked else "live"
            return Status(state, 0.0, via=session.via, node=session.node)
        if session is None and not self.topics and not self.joins:
            return Status("idle", 0.0)
        next_at = None if session is not None or self._opening is not None else self._connect_time
        return Status("connecting", 0.0, attempt=self._course.tries, next=next_at, why=self._why)
