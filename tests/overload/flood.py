"""The load of a flood: each connection sends, waits for all responses, and backs off after an error."""

import asyncio
from collections import Counter
from dataclasses import dataclass
from time import monotonic as now
from typing import NamedTuple

from .credentials import token
from .senders import PATTERN, Sender
from .verdict import BURST, quantile
from .wire import Address, backoff
from .worker import Start

OPEN_AT_ONCE = 200  # This fits into a listener's backlog.
GRACE = 12  # The seconds that the last responses may take, which is over twice the publish timeout.


class Flooded(NamedTuple):
    messages: int
    per_second: float
    errors: Counter[str]
    p50: float
    p99: float  # This leaves out the first burst.
    refusal_p50: float


@dataclass
class Flood:
    sender: type[Sender]
    addresses: list[Address]
    connections: int
    size: int
    seconds: float
    many_tokens: bool
    key: str | None = None  # An API key that replaces the tokens.
    backs_off: bool = True  # Otherwise a connection goes on at once, like a job that skips what has failed.

    async def open(self) -> list[Sender]:
        tokens = [self.key or token(f"noisy{n}", publish=[PATTERN], subscribe=[PATTERN])
                  for n in range(self.connections if self.many_tokens else 1)]
        senders = [self.sender(self.addresses[n % len(self.addresses)], tokens[n % len(tokens)], self.size, n)
                   for n in range(self.connections)]
        for first in range(0, len(senders), OPEN_AT_ONCE):
            # A sender that fails here connects again during the load, where its errors count.
            opening = (asyncio.wait_for(sender.open(), 10) for sender in senders[first:first + OPEN_AT_ONCE])
            await asyncio.gather(*opening, return_exceptions=True)
        return senders

    async def run(self, start: Start) -> Flooded:
        senders = await self.open()
        began = start()
        end = last_success = began + self.seconds
        messages, errors = 0, Counter[str]()
        times: list[float] = []
        after_burst: list[float] = []
        refusals: list[float] = []

        async def repeat(sender: Sender) -> None:
            nonlocal messages, last_success
            tries = 0
            while (sent := now()) < end:
                outcome = await sender.send()
                times.append(took := now() - sent)
                if sent > began + BURST:
                    after_burst.append(took)
                if outcome.messages:
                    messages, last_success = messages + outcome.messages, now()
                if outcome.errors:
                    errors.update(outcome.errors)
                    refusals.append(took)
                    if self.backs_off:
                        await asyncio.sleep(min(backoff(tries, outcome.retry_after_ms), end - now()))
                tries = tries + 1 if outcome.errors and not outcome.messages else 0

        tasks = [asyncio.create_task(repeat(sender)) for sender in senders]
        done, late = await asyncio.wait(tasks, timeout=self.seconds + GRACE)
        for task in done:
            task.result()
        errors["no_response"] += len(late) * self.size
        return Flooded(messages, messages / (max(last_success, end) - began), errors,
                       quantile(times, 0.5), quantile(after_burst or times, 0.99), quantile(refusals, 0.5))
