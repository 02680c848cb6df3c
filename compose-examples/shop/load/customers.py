"""Customers who look at products and order some, at a rate that does not depend on how fast the shop answers."""

import asyncio
import dataclasses
import random
import re
import time

N_CONNECTIONS = 64
N_PRODUCTS = 100
ORDER_SHARE = 0.02
TIMEOUT_S = 10
TICK_S = 0.01
# Requests that may wait for a free connection. Further ones are counted as `unsent`.
BACKLOG_MAX = 1000

Connection = tuple[asyncio.StreamReader, asyncio.StreamWriter]


@dataclasses.dataclass
class Tally:
    """What happened to the requests of some period."""

    # Of successful requests, in seconds, including the wait for a connection.
    latencies: list[float] = dataclasses.field(default_factory=list)
    orders: int = 0
    failed: int = 0
    unsent: int = 0


class Customers:
    """Sends `rate` requests per second for `site`, spread over the addresses."""

    def __init__(self, site: str, addresses: list[str]) -> None:
        self.site, self.addresses = site, addresses
        self.rate = 0
        self.tally = Tally()
        # When each waiting request was due.
        self.backlog: asyncio.Queue[float] = asyncio.Queue(BACKLOG_MAX)

    async def run(self) -> None:
        senders = (self.send(self.addresses[n % len(self.addresses)]) for n in range(N_CONNECTIONS))
        await asyncio.gather(self.arrive(), *senders)

    def take_tally(self) -> Tally:
        """Returns what happened since the last call."""
        tally, self.tally = self.tally, Tally()
        return tally

    async def arrive(self) -> None:
        due = time.monotonic()
        while True:
            await asyncio.sleep(TICK_S)
            now = time.monotonic()
            if self.rate == 0:
                due = now
            while due < now:
                due += 1 / self.rate
                if self.backlog.full():
                    self.tally.unsent += 1
                else:
                    self.backlog.put_nowait(now)

    async def send(self, address: str) -> None:
        connection: Connection | None = None
        while True:
            due = await self.backlog.get()
            try:
                connection = connection or await asyncio.wait_for(asyncio.open_connection(address, 80), TIMEOUT_S)
                status = await asyncio.wait_for(self.request(connection), TIMEOUT_S)
            except (OSError, EOFError, asyncio.TimeoutError):
                status = 0
            if status in (200, 202):
                self.tally.latencies.append(time.monotonic() - due)
                self.tally.orders += status == 202
            else:
                self.tally.failed += 1
                if connection:
                    connection[1].close()
                connection = None
            self.backlog.task_done()

    async def request(self, connection: Connection) -> int:
        """Returns the status of one request. An HTTP library would need more CPU for it than the shop does."""
        reader, writer = connection
        path = f"/products/{random.randint(1, N_PRODUCTS)}"
        line = f"POST {path}/orders" if random.random() < ORDER_SHARE else f"GET {path}"
        writer.write(f"{line} HTTP/1.1\r\nHost: {self.site}\r\nContent-Length: 0\r\n\r\n".encode())
        head = await reader.readuntil(b"\r\n\r\n")
        length = re.search(rb"content-length: *(\d+)", head.lower())
        await reader.readexactly(int(length[1]) if length else 0)
        return int(head.split()[1])
