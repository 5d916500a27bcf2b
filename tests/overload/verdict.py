"""The targets, and a scenario's figures. Each target is a count, or a ratio to a timeout or to another figure."""

import math
from collections import Counter
from typing import NamedTuple

GOODPUT = 0.8  # Messages a second under overload, relative to full load.
QUIET = 3  # The quiet user's latency under overload, relative to its p90 under full load.
QUIET_FLOOR = 0.1  # That p90 counts as at least the target delay of admission, a fifth of `raft.election`.
RESPONSE = 1.2 * 5  # The p99 of a flood's HTTP responses, which may wait for 0.9 of the publish timeout.
LAG = 0.3 * 5  # The p90 of a fast reader's lag beside slow ones.
BURST = 2.5  # The first seconds of a flood, in which its queue builds up.
STORM = 1.5  # The time until 95 % of a storm's users have caught up, relative to connecting them in small groups.
FAILOVER = 2  # The seconds after a kill that belong to electing leaders.
RECOVERY = 2  # The seconds after a load from which service is normal.
NEVER = math.inf


class Failed(Exception):
    """A scenario could not measure its figures."""


class Service(NamedTuple):
    """How the quiet user was served in some period."""

    p50: float
    p90: float
    errors: Counter[str]
    publishes: int

    @property
    def baseline(self) -> float:
        return max(self.p90, QUIET_FLOOR)


def quantile(values: list[float], share: float) -> float:
    return sorted(values)[int(share * len(values))] if values else 0.0


def ms(seconds: float) -> str:
    return "never" if seconds == NEVER else f"{seconds * 1000:.0f} ms"


def counts(errors: Counter[str]) -> str:
    return ", ".join(f"{count} {code}" for code, count in errors.most_common() if count > 0) or "none"


class Verdict:
    def __init__(self) -> None:
        self.figures: list[str] = []
        self.missed: list[str] = []

    def note(self, figure: str) -> None:
        self.figures.append(figure)

    def check(self, target: str, holds: bool, figure: str) -> None:
        self.note(figure)
        if not holds and target not in self.missed:
            self.missed.append(target)

    def errors(self, errors: Counter[str]) -> None:
        self.check("error codes", set(+errors) <= {"overloaded"}, f"errors {counts(errors)}")

    def elections(self, needless: float) -> None:
        self.check("elections", needless <= 0, f"elections {max(0, needless):.0f}")

    def quiet_errors(self, over: Service, who: str = "quiet") -> None:
        self.check(f"{who} errors", not over.errors, f"{who} errors {counts(over.errors)} of {over.publishes}")

    def quiet(self, full: Service, over: Service, who: str = "quiet") -> None:
        ratio = f" ({over.p90 / full.baseline:.1f}x)" if over.p90 < NEVER else ""
        self.check(f"{who} latency", over.p90 <= QUIET * full.baseline < NEVER,
                   f"{who} p90 {ms(full.p90)} -> {ms(over.p90)}{ratio}")
        self.quiet_errors(over, who)

    def recovery(self, full: Service, after: Service) -> None:
        self.check("recovery", after.p50 <= full.baseline and not after.errors, f"afterwards p50 {ms(after.p50)}")
