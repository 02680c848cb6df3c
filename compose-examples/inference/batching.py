"""Collects concurrent requests into batches, so that the model runs once for several of them."""

import asyncio
from collections.abc import Callable

BATCH_MAX = 16
# How long the first request of a batch waits for others.
LINGER_S = 0.005
# Beyond this, a replica refuses requests instead of running out of memory.
WAITING_MAX = 128

Answer = dict[str, object]


class Batcher:
    def __init__(self, predict: Callable[[list[bytes]], list[Answer]]) -> None:
        self.predict = predict
        self.waiting: asyncio.Queue[tuple[bytes, asyncio.Future[Answer]]] = asyncio.Queue(WAITING_MAX)

    async def submit(self, content: bytes) -> Answer:
        """Returns the answer for one input. Raises `asyncio.QueueFull` if too many are waiting."""
        answer: asyncio.Future[Answer] = asyncio.get_running_loop().create_future()
        self.waiting.put_nowait((content, answer))
        return await answer

    async def run(self) -> None:
        while True:
            batch = [await self.waiting.get()]
            await asyncio.sleep(LINGER_S)
            while len(batch) < BATCH_MAX and not self.waiting.empty():
                batch.append(self.waiting.get_nowait())
            # In a thread, so that the next batch fills up meanwhile.
            results = await asyncio.to_thread(self.predict, [content for content, _ in batch])
            for (_, answer), result in zip(batch, results):
                if not answer.cancelled():
                    answer.set_result({**result, "batch": len(batch)})
