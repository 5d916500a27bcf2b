"""Calls the application's token function, in a thread if it could block."""

from __future__ import annotations

import contextvars
import inspect
import os
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import Future

from ._credentials import Call

Token = str | Callable[..., str | None] | Callable[..., Awaitable[str | None]] | None
# A thread cannot be stopped, so a function that never returns would use up the threads of the process.
_MAX_THREADS = 64


class TokenFunction:
    """The application's function, and the way in which it has to be called."""

    def __init__(self, function: Callable[..., object]) -> None:
        self._function = function
        self._keywords = _keywords(function)
        self._threads: dict[threading.Thread, int] = {}
        self.runs_inline = any(map(inspect.iscoroutinefunction, (function, type(function).__call__)))

    def call(self, call: Call) -> object:
        """Calls the function in this thread."""
        arguments = {"topics": list(call.topics), "patterns": list(call.patterns), "why": call.why}
        return self._function(**{name: arguments[name] for name in self._keywords})

    def start(self, call: Call) -> Future[object]:
        """Calls the function in a daemon thread, which does not keep the process from exiting."""
        result: Future[object] = Future()
        result.set_running_or_notify_cancel()

        def run() -> None:
            try:
                result.set_result(self.call(call))
            except (StopIteration, SystemExit) as error:
                # An asyncio future cannot carry these.
                result.set_exception(RuntimeError(repr(error)))
            except BaseException as error:
                result.set_exception(error)
            finally:
                self._threads.pop(thread, None)

        thread = threading.Thread(
            target=contextvars.copy_context().run, args=(run,), name="fanfare-token", daemon=True
        )
        try:
            if list(self._threads.values()).count(os.getpid()) >= _MAX_THREADS:
                raise TimeoutError(f"{_MAX_THREADS} earlier calls have not returned")
            self._threads[thread] = os.getpid()
            thread.start()
        except (RuntimeError, TimeoutError) as error:
            self._threads.pop(thread, None)
            result.set_exception(error)
        return result

    def falls_back(self, error: BaseException) -> bool:
        """Returns whether an error shows that the function needs its caller's thread.

        If so, the function runs in that thread from now on. This happens to a function that uses the event
        loop, a thread-local value or a SQLite connection.
        """
        text = str(error).lower()
        is_bound = "event loop" in text or "thread" in text
        self.runs_inline |= is_bound
        return is_bound


def _keywords(function: Callable[..., object]) -> list[str]:
    """Returns those of `topics`, `patterns` and `why` that the function takes."""
    try:
        parameters = inspect.signature(function).parameters
    except (TypeError, ValueError):
        return []
    kinds = {parameter.kind for parameter in parameters.values()}
    # `*args, **kwargs` is the signature of a wrapper, and reveals nothing about the wrapped function.
    takes_any = inspect.Parameter.VAR_KEYWORD in kinds and inspect.Parameter.VAR_POSITIONAL not in kinds

    def takes(name: str) -> bool:
        parameter = parameters.get(name)
        if parameter is None:
            return takes_any and name == "topics"
        # A value that the application has bound, with `functools.partial` or a default, is not replaced.
        is_bound = parameter.default is not parameter.empty and bool(parameter.default)
        return parameter.kind is not parameter.POSITIONAL_ONLY and not is_bound

    return [name for name in ("topics", "patterns", "why") if takes(name)]
