"""The client for asyncio: `connect`, and what it returns."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import AsyncIterable, Awaitable, Callable, Iterable, Mapping, Sequence
from types import TracebackType
from typing import Any, Literal

from ._binding import Binding
from ._engine import Engine
from ._http import AGENT, read_urls
from ._paging import page_of
from ._pending import Pending
from ._state import Settings, State
from ._token_function import Token
from ._topics import Reader
from ._who import explained, who_of
from .bulk import Outgoing
from .failure import Failure
from .join import Join
from .member import MEMBERS, MemberPage
from .members import Members
from .message import Ack, Encoder, Gap, Message, Page, Status, Via, new_draft, new_key
from .position import is_position
from .stream import Writer, publish_many

Start = str | Callable[[], Awaitable[str]]


def connect(
    url: str | Sequence[str] = "http://127.0.0.1:8080",
    *,
    token: Token = None,
    transports: Sequence[Via] = ("ws", "poll"),
    patience: float = 30,
    heartbeat: float = 15,
    name: str | None = None,
    ssl: ssl.SSLContext | None = None,
    encoder: Encoder = None,
) -> Fanfare:
    """Makes a client of a cluster. It connects when it is first needed.

    `url`: the address of a node or of a proxy, or of several nodes.
    `token`: a token or an API key, or a function that returns one, also async. It is asked at first, before
    the token expires, and after a refusal, with the keywords `topics` and `why` if it takes them. `""` from
    it means anonymous. `None` means signed out, and closes the client, as does a token of another user.
    `transports`: those to use, best first.
    `patience`: for how many seconds a message or request waits for a token and for a node.
    `heartbeat`: after how many seconds of silence a node sends a sign of life, 5 to 55.
    `name`: what operators see of its WebSocket in `fanfare sessions`.
    `ssl`: for certificates of an authority that this machine does not know.
    `encoder`: converts data that `json` does not know: a function as for `default=`, or a `JSONEncoder`.
    """
    if not transports or not set(transports) <= {"ws", "poll"}:
        raise ValueError(f"transports: {transports!r} is not a list of 'ws' and 'poll'")
    times = int(patience * 1000), int(heartbeat * 1000)
    settings = Settings(read_urls(url), tuple(transports), *times, name or AGENT, ssl, encoder)
    return Fanfare(Binding(settings, State(token, settings.patience)))


class Fanfare:
    """A client, for one event loop at a time. Leave it with `async with`, or `close` it."""

    def __init__(self, binding: Binding) -> None:
        self._binding = binding

    @property
    def _engine(self) -> Engine:
        return self._binding.engine()

    def subscribe(self, topic: str, *, from_: Start = "latest") -> Subscription:
        """Reads a topic: `async for` gives its messages and gaps, each once and in order.

        `from_`: `latest`, `first` (the topic's first message, or a gap), `earliest` (the oldest one
        retained), `last:50`, the position of the last message that you have processed, or an async function
        that loads your data and returns the position at which it was read. It is called first, and again
        after every gap.
        """
        return Subscription(self._engine, topic, from_)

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
    ) -> Pending:
        """Publishes a message: queued when called, saved when awaited. A topic's messages stay in order.

        `data`: a text, bytes, or anything that `json.dumps` takes.
        `key`: makes repeating harmless: a message with the same key is placed once. Default: a random one.
        `expect`: publish only if the topic's last position is exactly this.
        `ack="none"`: done once a node has it, before it is saved.

        Raises `earlier_failed` at once if an earlier message to the topic failed and nobody awaited it.
        """
        engine = self._engine
        key = new_key() if key is None else key
        draft = new_draft(
            topic,
            data,
            key=key,
            event=event,
            tags=tags,
            content_type=content_type,
            expect=expect,
            ack=ack,
            encoder=engine.settings.encoder,
        )
        return engine.publish(draft, key)

    def stream(self, topic: str) -> Writer:
        """Returns a writer for messages that belong together: readers get all of them, or a prefix."""
        return Writer(self._binding.engine, topic)

    async def publish_many(self, messages: Iterable[Outgoing] | AsyncIterable[Outgoing]) -> list[Ack]:
        """Publishes any number of messages to any topics, waiting for room. Returns the acks in order.

        A message is `(topic, data)`, or a dict with `topic`, `data` and the options of `publish`. If any
        fails, `BulkFailure` is raised, with the result of each message.
        """
        return await publish_many(self._engine, messages)

    async def refresh_token(self) -> None:
        """Calls the token function now, and returns when the connection uses the new token.

        Call it when the user's permissions have changed, and after a login or logout. With a fixed token it
        does nothing.
        """
        await self._engine.refresh_token()

    async def page(
        self, topic: str, *, last: int = 50, before: str | None = None, at_least: str | None = None
    ) -> Page:
        """Reads the last messages that exist, or the last ones before a position.

        `at_least`: a position that must be there already, such as that of your own ack.
        """
        steps = page_of(topic, last, before, at_least)
        params = next(steps)
        while True:
            body = await self._engine.read(params)
            try:
                params = steps.send(body)
            except StopIteration as end:
                page: Page = end.value
                return page

    def join(
        self, topic: str, *, member: str | int | None = None, guest: bool = False, data: Any = None
    ) -> Join:
        """Makes the client a member of a topic, until it leaves. It joins again after each reconnect.

        `member`: its id, on an open node or with an API key; with a token the id is the token's `sub`.
        `guest`: be counted, and not named. So is a client without an id. Guests need a WebSocket.
        `data`: what others see of the member: anything that `json.dumps` takes, up to 1 KiB.
        """
        return Join(self._engine, topic, member, guest, data)

    def members(self, topic: str) -> Members:
        """Follows who is in a topic, without joining it."""
        # Not `latest`: with that, a second reader would begin where the first is, without a list.
        return Members(topic, self.subscribe(MEMBERS + topic, from_="earliest"))

    async def who(
        self, topic: str, *, limit: int = 100, after: str | None = None, among: Iterable[str] | None = None
    ) -> MemberPage:
        """Asks once who is in a topic.

        `limit`: how many members the answer names, 0 to 1000. With 0 it has the counts alone.
        `after`: the last id of the page before, if that had `more`.
        `among`: any number of ids. The answer names all of them that are here, and has no pages.
        """
        steps = who_of(topic, limit, after, among)
        params = next(steps)
        while True:
            try:
                params = steps.send(await self._engine.read(params, path="/v1/members"))
            except Failure as failure:
                raise explained(failure) from None
            except StopIteration as end:
                page: MemberPage = end.value
                return page

    async def flush(self) -> None:
        """Waits until no message is on its way. Raises the first failure that nobody awaited."""
        await self._engine.state.results.flush()

    @property
    def status(self) -> Status:
        """How the client is connected."""
        return self._binding.current.show()

    def watch(self, fn: Callable[[Status], None]) -> Callable[[], None]:
        """Calls `fn` now and whenever the status changes, until the returned function is called."""
        watchers = self._binding.current.state.watchers
        fn(self.status)
        watchers.append(fn)
        return lambda: watchers.remove(fn) if fn in watchers else None

    def retry(self) -> None:
        """Connects now, repeats a pending call of the token function, and tries WebSocket again."""
        self._engine.retry()

    async def close(self) -> None:
        """Ends the client after the last ack, within 5 seconds. Then messages in flight fail with the outcome
        `unknown`, and unsent ones with `closed`. Members that have not left stay for the grace of 15 s."""
        await self._engine.close()

    async def __aenter__(self) -> Fanfare:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close()


class Subscription:
    """The messages and gaps of a topic, for `async for`. With `async with` it has begun when entered, so that
    whatever is published from then on is received, and it ends when left."""

    def __init__(self, engine: Engine, topic: str, from_: Start) -> None:
        self.topic = topic
        self._engine = engine
        self._loop = asyncio.get_running_loop()
        self._load = None if isinstance(from_, str) else from_
        self._after_gap = False
        self._reader = Reader(topic, from_ if isinstance(from_, str) else "latest")
        self._begun: asyncio.Task[None] | None = None
        if engine.state.ending is not None:
            self._reader.end(engine.state.ending.failure(topic=topic))
        elif self._load is None:
            engine.topics.join(self._reader)
        else:
            self._begun = asyncio.create_task(_begin(engine, self._reader, self._load))

    @property
    def head(self) -> str | None:
        """The topic's last position when the subscription began; `None` until then."""
        return self._reader.head

    async def ready(self) -> None:
        """Until a node has answered: whatever is published after that is received. Raises its refusal."""
        await self._reader.ready.wait()
        if self._reader.failure is not None:
            raise self._reader.failure

    def close(self) -> None:
        """Ends the subscription; repeating that does nothing."""
        if self._begun is not None:
            self._begun.cancel()
        self._engine.topics.leave(self._reader)

    def __aiter__(self) -> Subscription:
        return self

    async def __anext__(self) -> Message | Gap:
        if self._after_gap and self._load is not None:
            # The application knows more than the gap left out, once it has loaded its data again.
            self._reader.drop_up_to(_checked(await self._load()))
        self._after_gap = False
        item = await self._reader.take()
        if item is None:
            raise StopAsyncIteration
        self._after_gap = isinstance(item, Gap)
        if self._reader.state == "full" and self._reader.has_room_again:
            self._engine.topics.on_room(self._reader)
        return item

    async def __aenter__(self) -> Subscription:
        try:
            await self.ready()
        except BaseException:
            self.close()
            raise
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def __del__(self) -> None:
        # Of a loop that was left by `break`. Maybe in another thread, and maybe after the event loop.
        reader = getattr(self, "_reader", None)
        if reader is not None and reader.state != "ended" and not self._loop.is_closed():
            self._loop.call_soon_threadsafe(self._engine.topics.leave, reader)


async def _begin(engine: Engine, reader: Reader, load: Callable[[], Awaitable[str]]) -> None:
    try:
        reader.start = _checked(await load())
    except Exception as error:
        reader.end(error)
        return
    except asyncio.CancelledError:
        reader.end(Failure("closed", "the function of `from_` was cancelled", topic=reader.topic))
        raise
    if engine.state.ending is None:
        engine.topics.join(reader)
    else:
        reader.end(engine.state.failure)


def _checked(position: str) -> str:
    if not is_position(position):
        raise ValueError(f"from_: the function returned {position!r}, which is not a position such as '7-42'")
    return position
