"""Reading messages that exist: which polls make a page, and how a poll is repeated."""

from __future__ import annotations

import asyncio
from collections.abc import Generator, Sequence

from ._clock import chance, now
from ._http import AsyncHttp, Ended, Params
from ._tokens import SignedOut, Tokens
from .course import Course
from .failure import Failure, Json
from .message import Gap, Message, Page, read_item
from .position import above, before

# For a message that `at_least` names and that a node has not received yet, in s.
_WAIT = 5
# Beyond the time that the server has, an answer may take so long, in s.
GRACE = 10


def page_of(
    topic: str, last: int, before_: str | None, at_least: str | None
) -> Generator[Params, Json, Page]:
    """The polls for a page: yields their parameters, takes their answers, and returns the page."""
    if not 1 <= last <= 1000:
        raise ValueError("last: a page has 1 to 1000 messages")
    start, left = f"last:{last}", last
    if before_ is not None:
        start, left = before(before_, last)
        start = start if left else "latest"
    first, head = start, "0-0"
    items: list[Message | Gap] = []
    while True:
        params = [("topic", topic), ("from", start), ("limit", str(max(1, left)))]
        if at_least is not None:
            params += [("min_position", at_least), ("wait", str(_WAIT))]
        body = yield params
        head = body["topics"][topic]["head"]
        for raw in body["items"]:
            item = read_item(raw)
            if item is None:
                continue
            start = item.position
            if before_ is not None and isinstance(item, Message) and not above(before_, item.position):
                left = 0
                break
            items.append(item)
            left -= isinstance(item, Message)
        if left <= 0 or not body["more"]:
            break
    messages = [item for item in items if isinstance(item, Message)]
    ended = any(isinstance(item, Gap) and item.reason in ("trimmed", "epoch_changed") for item in items)
    oldest = messages[0].position if messages else None
    more = (
        oldest is not None
        and not ended
        and not oldest.endswith("-1")
        and (before_ is not None or len(messages) >= last)
    )
    return Page(items, head, more and first != "latest")


async def ask(
    http: AsyncHttp, urls: Sequence[str], tokens: Tokens, path: str, params: Params, patience: int | None
) -> Json:
    """The answer to a GET. What may pass is repeated for so many ms, or until it has passed."""
    course, began, url = Course(len(urls)), now(), 0
    while True:
        try:
            token = await tokens.get()
        except SignedOut:
            raise Failure("signed_out", "there is no token any more: sign in again") from None
        try:
            return await http.get(f"{urls[url % len(urls)]}{path}", params, token, _WAIT + GRACE)
        except Ended as ended:
            ending = ended.ending
        again = course.on_end(ending, now(), chance())
        if (
            again is None
            or (patience is not None and now() + again.after - began > patience)
            or (again.renew and not tokens.is_renewable)
        ):
            raise ending.failure(topic=dict(params)["topic"])
        if again.renew:
            tokens.renew(token)
        url += again.elsewhere
        await asyncio.sleep(again.after / 1000)
