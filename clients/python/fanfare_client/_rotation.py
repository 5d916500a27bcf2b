"""Decides which node gets the next request. Times are arguments, in milliseconds."""

from __future__ import annotations

from .failure import Ending, Json, server_error

# How long a node may keep failing to reach shards. One failure may only mean that a leader has changed.
_MAX_FAILING = 2_000


class Rotation:
    """The nodes in turn. Each request notes its `turn`, so that many errors of one node are one step."""

    def __init__(self, urls: list[str]) -> None:
        self._urls = urls
        self.turn = 0
        # When the node first failed to reach a shard after its last ack.
        self._failing_since: int | None = None

    def url(self, turn: int) -> str:
        return self._urls[turn % len(self._urls)]

    def on_line(self, turn: int, line: Json, at: int) -> Json | Ending:
        """Handles a line of the response to a batch, and returns its ack or error."""
        if "ack" not in line:
            return self.on_error(turn, server_error(line["error"]), at)
        self._failing_since = None
        ack: Json = line["ack"]
        return ack

    def on_error(self, turn: int, ending: Ending, at: int) -> Ending:
        """Switches to the next node if the error calls for that, and returns the error."""
        if turn != self.turn:
            return ending
        leaves = ending.kind != "told" or ending.advice == "reroute"
        if ending.code in ("no_quorum", "outcome_unknown"):
            since = self._failing_since
            if since is None:
                self._failing_since = since = at
            leaves |= at - since > _MAX_FAILING
        if leaves:
            self.turn, self._failing_since = turn + 1, None
        return ending
