"""The bookkeeping of `publish_many`, for both clients."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from .failure import Ending, Failure, client_error, earlier_failed
from .message import Ack, Encoder, new_draft, new_key, size_failure
from .outbox import Draft

# `(topic, data)`, or a mapping with `topic`, `data` and the options of `publish`.
Outgoing = tuple[str, Any] | Mapping[str, Any]


class BulkFailure(Failure):
    """Some messages of `publish_many` failed. `results` has the ack or failure of each message, in order."""

    def __init__(self, results: list[Ack | Failure]) -> None:
        failures = [result for result in results if isinstance(result, Failure)]
        is_untouched = all(isinstance(one, Failure) and one.outcome == "not_placed" for one in results)
        super().__init__(
            "some_failed",
            f"{len(failures)} of {len(results)} messages failed; the first one with {failures[0]}",
            outcome="not_placed" if is_untouched else "unknown",
        )
        self.results = results
        self.__cause__ = failures[0]

    def __reduce__(self) -> tuple[Any, ...]:
        return BulkFailure, (self.results,)


class Bulk:
    """The results of one call, and the rules for which of its remaining messages are still sent."""

    def __init__(self, encoder: Encoder) -> None:
        self._encoder = encoder
        self._results: dict[int, Ack | Failure] = {}
        self._count = self._acks = 0
        # For each message without a result: the number of acks when it was queued.
        self._acks_before: dict[int, int] = {}
        self._broken: dict[str, Ending] = {}
        # Why no more messages are sent, if that is the case.
        self.stopped: Ending | None = None

    def add(self, message: Outgoing) -> tuple[int, Draft, str] | None:
        """Returns the index, draft and key of the next message, or `None` if it has failed already."""
        index = self._count
        self._count += 1
        try:
            options = _options(message)
            draft = new_draft(**options, encoder=self._encoder)
        except Failure as failure:
            self._results[index] = failure
            return None
        except (TypeError, ValueError) as error:
            self._results[index] = client_error("invalid_argument", str(error), error).failure("not_placed")
            return None
        ending = self._broken.get(draft.topic, self.stopped)
        refusal = size_failure(draft) if ending is None else ending.failure("not_placed", draft.topic)
        if refusal is not None:
            self._results[index] = refusal
            return None
        self._acks_before[index] = self._acks
        return index, draft, options["key"]

    def on_result(self, index: int, topic: str, result: Ack | Failure, is_hole: bool) -> None:
        self._results[index] = result
        acks_before = self._acks_before.pop(index)
        if isinstance(result, Ack):
            self._acks += 1
        elif is_hole:
            self._broken.setdefault(topic, earlier_failed(result))
            # A refusal after a lost response has an unknown outcome, too, but concerns only its own topic.
            if result.outcome == "unknown" and not result._is_timeout:
                return
            # Nothing was acked for a whole timeout, so the remaining messages would only time out, too.
            if acks_before == self._acks and result.code not in ("earlier_failed", "too_many"):
                code = "unreachable" if result.outcome == "unknown" else result.code
                self.stop(
                    client_error(code, f"not sent, because an earlier message failed ({result})", result)
                )

    def stop(self, ending: Ending) -> None:
        self.stopped = self.stopped or ending

    def finish(self) -> list[Ack]:
        results = [self._results[index] for index in range(self._count)]
        acks = [result for result in results if isinstance(result, Ack)]
        if len(acks) < len(results):
            raise BulkFailure(results)
        return acks


def _options(message: Outgoing) -> dict[str, Any]:
    if isinstance(message, Mapping) and {"topic", "data"} <= message.keys():
        options = dict(message)
    elif isinstance(message, (tuple, list)) and len(message) == 2:
        options = {"topic": message[0], "data": message[1]}
    else:
        raise TypeError('a message is `(topic, data)`, or a dict with the keys "topic" and "data"')
    if not isinstance(options["topic"], str):
        raise TypeError("a topic is a string")
    if options.get("key") is None:
        options["key"] = new_key()
    return options
