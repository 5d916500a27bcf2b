"""Runs the token function for the blocking publisher, so that no call waits longer than its timeout."""

from __future__ import annotations

import inspect
import threading
from collections.abc import Callable, Iterable
from concurrent.futures import Future
from functools import partial

from ._clock import chance, now, wall
from ._credentials import Call, Credential, Credentials
from ._token_function import TokenFunction


class BlockingTokens:
    """The token that the threads of one process share. Hold `lock` to change `credentials`."""

    def __init__(self, token: object) -> None:
        self.credentials = Credentials(token)
        self.lock = threading.Condition()
        self._function = TokenFunction(token) if callable(token) else None

    def get(
        self,
        topics: Iterable[str],
        identity: int,
        deadline: int,
        is_ready: Callable[[Credential], bool] = lambda _: True,
    ) -> Credential | None:
        """Waits for a usable token. Returns `None` at the deadline, or if `identity` has changed."""
        credentials = self.credentials
        while True:
            with self.lock:
                if credentials.identity != identity:
                    return None
                at = now()
                due = credentials.call_at(at)
                if due is None or due > at:
                    credential = credentials.usable(at)
                    if credential is not None and is_ready(credential):
                        return credential
                    if at >= deadline:
                        return None
                    self.lock.wait((min(deadline, due or deadline) - at) / 1000)
                    continue
                call = credentials.begin_call(at, (), topics)
            self._call(call)

    def _call(self, call: Call) -> None:
        assert self._function is not None
        if not self._function.runs_inline:
            self._function.start(call).add_done_callback(partial(self._on_thread_done, call))
            return
        result: Future[object] = Future()
        try:
            result.set_result(self._function.call(call))
        except Exception as error:
            result.set_exception(error)
        self._on_done(call, result)

    def _on_thread_done(self, call: Call, result: Future[object]) -> None:
        error = result.exception()
        if error is None or self._function is None or not self._function.falls_back(error):
            self._on_done(call, result)
            return
        with self.lock:
            self.credentials.forget_calls()
            self.lock.notify_all()

    def _on_done(self, call: Call, result: Future[object]) -> None:
        error = result.exception()
        if error is None and inspect.isawaitable(result.result()):
            error = TypeError("a blocking publisher cannot await: give it a plain function")
        with self.lock:
            if error is None:
                self.credentials.on_result(call, result.result(), now(), wall(), chance())
            else:
                self.credentials.on_error(call, error, now(), chance())
            self.lock.notify_all()
