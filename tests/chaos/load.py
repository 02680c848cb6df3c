"""Clients outside the cluster: ask every host for a page, and count in Redis. Runs until it is stopped.

usage: load.py HOST=ADDRESS…
Prints a line for each request: what, host, begin (monotonic seconds), duration, answer or error.
"""

from __future__ import annotations

import asyncio
import sys
import time

PAGE_PORT, REDIS_PORT = 8090, 6390
PAUSE_S = 0.1
# An answer later than this is none. The sender's kernel repeats a first packet after 1, 3 and 7 s.
PATIENCE_S = 10.0


async def ask(address: str, port: int, text: bytes) -> str:
    """Returns the first line of the answer."""
    reader, writer = await asyncio.open_connection(address, port)
    try:
        writer.write(text)
        line = await reader.readline()
        return line.decode().strip() or "closed"
    finally:
        writer.close()


async def request(what: str, host: str, address: str, port: int, text: bytes) -> None:
    began = time.monotonic()
    try:
        said = await asyncio.wait_for(ask(address, port, text), PATIENCE_S)
    except (TimeoutError, asyncio.TimeoutError):
        said = "no answer"
    except OSError as error:
        said = type(error).__name__
    print(what, host, f"{began:.3f}", f"{time.monotonic() - began:.3f}", said, sep="\t", flush=True)


async def ask_for_pages(host: str, address: str) -> None:
    """A slow answer delays no other request."""
    running = set()
    while True:
        task = asyncio.create_task(request("page", host, address, PAGE_PORT, b"GET / HTTP/1.0\r\n\r\n"))
        running.add(task)
        task.add_done_callback(running.discard)
        await asyncio.sleep(PAUSE_S)


async def count(hosts: list[tuple[str, str]]) -> None:
    """One at a time, so that every number is higher than those before."""
    while True:
        for host, address in hosts:
            await request("count", host, address, REDIS_PORT, b"INCR n\r\n")
            await asyncio.sleep(PAUSE_S)


async def main() -> None:
    hosts = [(host, address) for host, _, address in (word.partition("=") for word in sys.argv[1:])]
    await asyncio.gather(count(hosts), *(ask_for_pages(*host) for host in hosts))


asyncio.run(main())
