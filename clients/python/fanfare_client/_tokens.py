"""Runs the token function for the asyncio client, whenever `Credentials` requests a call."""

from __future__ import annotations

import asyncio
import inspect
import logging
from collections.abc import Callable, Iterable

from ._clock import chance, now, wall
from ._credentials import Call, Credentials, Effect
from ._token_function import TokenFunction

_log = logging.getLogger("fanfare_client")
# Abandoned calls keep running, because a late result is better than none. The oldest one is cancelled.
_MAX_CALLS = 8


class Tokens:
    """The running calls of the token function."""

    def __init__(
        self, credentials: Credentials, function: TokenFunction | None, on_result: Callable[[Effect], None]
    ) -> None:
        self._credentials = credentials
        self._function = function
        self._on_result = on_result
        self._calls: dict[asyncio.Task[object], Call] = {}

    def fetch(self, at: int, in_use: Iterable[str], waiting: Iterable[str]) -> None:
        """Begins a call if one is due. The topics are iterated only then."""
        due = self._credentials.call_at(at)
        if self._function is None or due is None or due > at:
            return
        if len(self._calls) >= _MAX_CALLS:
            self._cancel(next(iter(self._calls)))
        call = self._credentials.begin_call(at, in_use, waiting)
        task = asyncio.create_task(_run(self._function, call))
        self._calls[task] = call
        task.add_done_callback(self._on_done)

    def stop(self) -> None:
        for task in list(self._calls):
            self._cancel(task)

    def _cancel(self, task: asyncio.Task[object]) -> None:
        del self._calls[task]
        task.cancel()

    def _on_done(self, task: asyncio.Task[object]) -> None:
        call = self._calls.pop(task, None)
        error = asyncio.CancelledError() if task.cancelled() else task.exception()
        if call is None:
            return
        failure = self._credentials.failure
        effect: Effect = "none"
        if error is None:
            effect = self._credentials.on_result(call, task.result(), now(), wall(), chance())
        else:
            self._credentials.on_error(call, error, now(), chance())
        if self._credentials.failure not in (None, failure) and not task.cancelled():
            _log.warning("%s; calling it again", self._credentials.problem, exc_info=error)
        self._on_result(effect)


async def _run(function: TokenFunction, call: Call) -> object:
    if function.runs_inline:
        result = function.call(call)
    else:
        try:
            result = await asyncio.wrap_future(function.start(call))
        except Exception as error:
            if not function.falls_back(error):
                raise
            result = function.call(call)
    return await result if inspect.isawaitable(result) else result
