"""The clients beside a load. They publish on a schedule, so that a slow response does not delay the next request."""

import asyncio
import itertools
import re
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Coroutine
from contextlib import closing, suppress
from time import monotonic as now

from .credentials import token
from .verdict import NEVER, RECOVERY, Service, quantile
from .wire import Address, Connection, Refused, ask, batch, bearer, connect, failure_code, post

PATIENCE = 10  # The seconds after which a request counts as unanswered, which is twice the publish timeout.


class Bystander(ABC):
    """Publishes numbered messages, and records when they are sent and delivered."""

    per_second: int

    def __init__(self, subject: str, addresses: list[Address], topics: list[str], pattern: str) -> None:
        self.addresses, self.topics = addresses, topics
        self.token = token(subject, publish=[pattern], subscribe=[pattern])
        self.sent: list[float] = []
        self.delivered: dict[int, float] = {}
        self.tasks: set[asyncio.Task[None]] = set()

    @abstractmethod
    async def publish(self, number: int) -> None: ...

    def spawn(self, work: Coroutine[object, object, None]) -> None:
        task = asyncio.create_task(work)
        self.tasks.add(task)
        task.add_done_callback(self.tasks.discard)

    def close(self) -> None:
        for task in self.tasks:
            task.cancel()

    async def subscribe(self, by: str) -> None:
        connection, subscribed = await connect(self.addresses[-1]), 0
        await connection.upgrade(f"?token={by}" + "".join(f"&topic={topic}" for topic in self.topics))
        while subscribed < len(self.topics):
            subscribed += sum(b'"subscribed"' in text for text in await connection.texts())
        self.spawn(self.listen(connection))

    async def listen(self, connection: Connection) -> None:
        with suppress(OSError), closing(connection):
            while True:
                for number in re.findall(rb'"data":"#(\d+)', b"".join(await connection.texts())):
                    self.delivered[int(number)] = now()

    def start(self, seconds: int | None = None) -> None:
        self.spawn(self.schedule(seconds))

    async def schedule(self, seconds: int | None) -> None:
        began = now()
        for number in range(seconds * self.per_second) if seconds else itertools.count():
            await asyncio.sleep(began + number / self.per_second - now())
            self.sent.append(now())
            self.spawn(self.publish(number))


class QuietUser(Bystander):
    """Publishes small messages through all nodes, to enough topics to reach nearly every shard."""

    per_second = 20

    def __init__(self, addresses: list[Address]) -> None:
        super().__init__("quiet", addresses, [f"t.quiet.{n}" for n in range(48)], "t.quiet.>")
        self.idle: dict[Address, list[Connection]] = {}
        self.acked: dict[int, float] = {}
        self.refused: dict[int, str] = {}

    async def open(self) -> None:
        await self.subscribe(self.token)
        for address in self.addresses:
            self.idle[address] = [await connect(address) for _ in range(4)]

    def request(self, number: int, topic: str) -> bytes:
        return post(f"/v1/publish?topic={topic}", b"#%d" % number, "text/plain", bearer(self.token))

    async def publish(self, number: int) -> None:
        lap, topic = divmod(number, len(self.topics))
        address = self.addresses[(lap + topic) % len(self.addresses)]
        request = self.request(number, self.topics[topic])
        idle = self.idle[address]
        idle[:] = [connection for connection in idle if not connection.closed]
        try:
            async with asyncio.timeout(PATIENCE):
                connection = idle.pop() if idle else await connect(address)
                response = await connection.request(request)
        except OSError as why:
            self.refused[number] = failure_code(why)
            return
        idle.append(connection)
        # A batch reports the errors of its messages with status 200.
        if response.status == 200 and b'"code"' not in response.body:
            self.acked[number] = now()
        else:
            self.refused[number] = response.code

    async def observe(self, began: float, ended: float) -> Service:
        """Waits until the period is over, and each of its messages has arrived, has failed, or is overdue."""
        def is_open(number: int) -> bool:
            return number not in self.refused and not (number in self.acked and number in self.delivered)

        await asyncio.sleep(ended - now())
        while now() < ended + PATIENCE:
            if not any(is_open(n) for n, sent in enumerate(self.sent) if sent < ended):
                break
            await asyncio.sleep(0.1)
        return self.during(began, ended)

    def during(self, began: float, ended: float) -> Service:
        numbers = [n for n, sent in enumerate(self.sent) if began <= sent < ended]
        # A message has arrived once its publisher has the ack and its subscriber has the message.
        times = [max(self.acked.get(n, NEVER), self.delivered.get(n, NEVER)) - self.sent[n] for n in numbers]
        errors = Counter(self.refused.get(n, "no_response") for n in numbers if n not in self.acked)
        return Service(quantile(times, 0.5), quantile(times, 0.9), errors, len(numbers))

    async def after(self, ended: float) -> Service:
        """Waits until the nodes should have recovered from a load, and observes 30 messages."""
        first, last = ended + RECOVERY, ended + RECOVERY + 30 / self.per_second
        # The last message needs time to arrive.
        await asyncio.sleep(last + 0.4 - now())
        return self.during(first, last)


class QuietBackend(QuietUser):
    """Publishes with an API key. Every tenth request is a batch of five messages."""

    def __init__(self, addresses: list[Address], key: str, per_second: int) -> None:
        super().__init__(addresses)
        self.key, self.per_second = key, per_second

    def request(self, number: int, topic: str) -> bytes:
        if number % 10:
            return post(f"/v1/publish?topic={topic}", b"#%d" % number, "text/plain", bearer(self.key))
        return batch(({"topic": topic, "data": data} for data in ("a", "b", "c", "d", f"#{number}")), self.key)


class Newcomers(QuietUser):
    """Different users, who each connect, subscribe and leave. The subscription counts as ack and delivery."""

    per_second = 5

    async def publish(self, number: int) -> None:
        topic = self.topics[number % len(self.topics)]
        query = f"?topic={topic}&token={token(f'new{number}', subscribe=[topic])}"
        try:
            async with asyncio.timeout(PATIENCE):
                with closing(await connect(self.addresses[number % len(self.addresses)])) as connection:
                    await connection.upgrade(query)
                    while b'"subscribed"' not in (texts := b"".join(await connection.texts())):
                        if code := re.search(rb'"code":"(\w+)"', texts):
                            raise Refused(code[1].decode(), 0)
            self.acked[number] = self.delivered[number] = now()
        except Refused as why:
            self.refused[number] = why.code
        except OSError as why:
            self.refused[number] = failure_code(why)


class Feed(Bystander):
    """Keeps topics busy with batches that have `copies` messages of `size` bytes for each."""

    per_second = 10

    def __init__(self, addresses: list[Address], topics: list[str], copies: int, size: int) -> None:
        super().__init__("feed", addresses, topics, ">")
        self.copies, self.size, self.errors = copies, size, Counter[str]()

    async def publish(self, number: int) -> None:
        messages = [{"topic": topic, "data": f"#{number} " + "x" * self.size} for topic in self.topics] * self.copies
        response = await ask(self.addresses[0], batch(messages, self.token))
        if failed := len(messages) - response.body.count(b'"position"'):
            self.errors[response.code] += failed

    def lag_p90(self) -> float:
        return quantile([self.delivered.get(n, NEVER) - sent for n, sent in enumerate(self.sent)], 0.9)
