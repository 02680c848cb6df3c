"""Takes orders from the queue, one at a time, and books them in the database."""

import asyncio
import os
import signal
import socket

import asyncpg
from redis.asyncio import Redis
from redis.exceptions import ResponseError

# Stands for a call to a payment service. It limits a worker to ten orders per second.
PAYMENT_S = 0.1
# After this time, an unfinished order belongs to a worker that has died.
ABANDONED_MS = 30_000
STREAM, GROUP, NAME = "orders", "workers", socket.gethostname()
# An order is delivered again if its worker dies before confirming it.
BOOK = "INSERT INTO orders VALUES ($1, $2, $3) ON CONFLICT DO NOTHING"


async def take(queue: Redis) -> list[tuple[str, dict[str, str]]]:
    """Returns an abandoned order, else a new one, else nothing after a second."""
    _, abandoned, _ = await queue.xautoclaim(STREAM, GROUP, NAME, ABANDONED_MS, count=1)
    if abandoned:
        return list(abandoned)
    streams = await queue.xreadgroup(GROUP, NAME, {STREAM: ">"}, count=1, block=1000)
    return [order for _, orders in streams for order in orders]


async def main() -> None:
    stopping = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopping.set)
    db = await asyncpg.connect(os.environ["DATABASE_URL"])
    queue = Redis(host="queue", decode_responses=True)
    try:
        await queue.xgroup_create(STREAM, GROUP, id="0", mkstream=True)
    except ResponseError as error:
        if "BUSYGROUP" not in str(error):  # Another worker has created it.
            raise
    while not stopping.is_set():
        for number, order in await take(queue):
            await asyncio.sleep(PAYMENT_S)
            await db.execute(BOOK, number, int(order["product"]), int(order["cents"]))
            # Deleting it keeps the stream's length equal to the backlog, which is what muster scales by.
            await queue.pipeline().xack(STREAM, GROUP, number).xdel(STREAM, number).execute()


if __name__ == "__main__":
    asyncio.run(main())
