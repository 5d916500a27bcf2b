"""A step of a session, and one way in which the servers' reactions to it differ."""

from dataclasses import dataclass, field
from re import fullmatch
from typing import Any

from .configuration import API_KEY, Configuration, Object, namespace
from .inputs import Answer


@dataclass
class Client:
    name: str
    user: str


@dataclass
class Step:
    """A command of a client or, without one, a call of the server API."""

    client: Client | None
    method: str
    params: Object
    channel: str = ""
    labels: set[str] = field(default_factory=set)
    answers: dict[str, Answer] = field(default_factory=dict)
    key: str = field(default=API_KEY, repr=False)
    # The clients that were subscribed to the channel before this step, and Centrifugo's reply to it.
    subscribers: set[str] = field(default_factory=set, repr=False)
    reply: Object = field(default_factory=dict, repr=False)

    @property
    def name(self) -> str:
        return self.method if self.client else f"api {self.method}"


@dataclass
class Difference:
    config: Configuration
    # The session so far, and the client that got the reply or event, if any.
    steps: list[Step]
    client: str
    # The name of the step for a reply, and otherwise the kind of event.
    source: str
    channel: str
    # A member of the reply or event, or `events` for those that only one server has sent.
    member: str
    centrifugo: Any
    fanfare: Any

    @property
    def step(self) -> Step:
        return self.steps[-1]

    @property
    def was_subscribed(self) -> bool:
        return self.client in self.step.subscribers

    @property
    def accepted(self) -> list[Step]:
        """Returns the steps in this channel that Centrifugo has accepted."""
        return [one for one in self.steps if one.channel == self.channel and one.reply.get("outcome") == "ok"]

    def outcomes(self, centrifugo: str, fanfare: str) -> bool:
        """Returns true if the outcomes differ, and match these regular expressions."""
        patterns, outcomes = (centrifugo, fanfare), (self.centrifugo, self.fanfare)
        return self.member == "outcome" and all(map(fullmatch, patterns, outcomes, strict=True))

    def after(self, *labels: str) -> bool:
        return not self.step.labels.isdisjoint(labels)

    @property
    def options(self) -> Object:
        return self.config.options(self.channel)

    @property
    def option_prefix(self) -> str:
        name = namespace(self.channel)
        return f"channel.namespaces[{name}]." if name else "channel.without_namespace."

    @property
    def allows_more(self) -> bool:
        """Returns true if fanfare has accepted or revealed something that Centrifugo has not."""
        if self.member == "outcome":
            return bool(self.fanfare == "ok")
        if self.member == "events" and self.source in ("close", "push unsubscribe"):
            return not self.fanfare and self.changes_state
        if self.member in ("publications", "presence", "subs") or (self.member == "events" and "push" in self.source):
            return len(self.fanfare or ()) > len(self.centrifugo or ())
        return self.member == "recovered" and bool(self.fanfare)

    @property
    def changes_state(self) -> bool:
        if self.member == "outcome":
            outcomes = {self.centrifugo.split()[0], self.fanfare.split()[0]}
            is_harmless = self.step.method in ("history", "presence", "presence_stats", "rpc")
            return "close" in outcomes or ("ok" in outcomes and not is_harmless)
        if self.member == "events":
            is_removal = self.source == "push unsubscribe" and self.was_subscribed
            return is_removal or self.source in ("close", "push subscribe")
        return self.member == "subs" or (self.member == "recovered" and "history_size" in self.options)

    def __str__(self) -> str:
        return f"{self.source} {self.channel}, {self.member}: Centrifugo {self.centrifugo}, fanfare {self.fanfare}"
