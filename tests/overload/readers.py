"""The load of slow readers: subscribers that each take a limited number of bytes a second from their socket."""

import asyncio
import socket
from dataclasses import dataclass
from time import monotonic as now
from typing import NamedTuple

from .credentials import token
from .wire import HOST, Address, upgrade
from .worker import Start

READS_PER_SECOND = 4
GROUP = 30  # So many readers subscribe or read at a time, which keeps both from being a burst.


class Read(NamedTuple):
    bytes_per_second: float
    disconnected: int


def open_socket(address: Address, request: bytes) -> socket.socket:
    reader = socket.socket()
    # With the buffers and segments of loopback, the kernel would hide a slow reader from the node.
    reader.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 64 << 10)
    reader.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1400)
    reader.settimeout(10)
    reader.connect((HOST, address.port))
    reader.sendall(request)
    return reader


@dataclass
class SlowReaders:
    addresses: list[Address]
    count: int
    topic: str
    bytes_per_second: int
    seconds: int

    def subscribe(self) -> list[socket.socket]:
        # These readers parse nothing, so they could not respond to a ping.
        request = upgrade(f"?topic={self.topic}&heartbeat=55&token={token('fans', subscribe=[self.topic])}")
        readers: list[socket.socket] = []
        for first in range(0, self.count, GROUP):
            readers += (open_socket(self.addresses[n % len(self.addresses)], request)
                        for n in range(first, min(first + GROUP, self.count)))
            for reader in readers[first:]:
                seen = b""
                while b'"subscribed"' not in seen and (more := reader.recv(4096)):
                    seen += more
                reader.setblocking(False)
        return readers

    async def run(self, start: Start) -> Read:
        readers, space = self.subscribe(), bytearray(self.bytes_per_second // READS_PER_SECOND)
        began, total, lost = start(), 0, set()
        for tick in range(self.seconds * READS_PER_SECOND):
            for n, reader in enumerate(readers):
                if n % GROUP == 0:
                    await asyncio.sleep(began + (tick + n / self.count) / READS_PER_SECOND - now())
                try:
                    # The flag discards the bytes instead of copying them.
                    size = reader.recv_into(space, len(space), socket.MSG_TRUNC)
                except BlockingIOError:
                    continue
                except OSError:
                    size = 0
                total += size
                if not size:
                    lost.add(n)
            if now() > began + self.seconds:
                break
        return Read(total / (now() - began), len(lost))
