"""Runs a load in a process of its own, so that its clients do not delay the quiet user."""

import asyncio
import base64
import os
import pickle
import sys
from collections.abc import Callable
from time import monotonic as now
from typing import Protocol, cast

READY = b"ready\n"
# A load calls this once it is prepared. It blocks until the scenario starts the load, and returns the time.
Start = Callable[[], float]


class Load[R](Protocol):
    async def run(self, start: Start) -> R: ...


def encode(value: object) -> bytes:
    return base64.b64encode(pickle.dumps(value)) + b"\n"


def decode(line: bytes) -> object:
    return pickle.loads(base64.b64decode(line))


def tell(line: bytes) -> None:
    sys.stdout.buffer.write(line)
    sys.stdout.buffer.flush()


def start() -> float:
    tell(READY)
    sys.stdin.buffer.readline()
    return now()


async def main() -> None:
    # The quiet user shares this CPU, and must not wait for it.
    os.nice(3)
    load = cast(Load[object], decode(sys.stdin.buffer.readline()))
    tell(encode(await load.run(start)))
    # The clients stay connected until the scenario kills this process.
    await asyncio.Event().wait()


if __name__ == "__main__":
    asyncio.run(main())
