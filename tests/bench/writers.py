"""writers.py HOST GITEA_TOKEN

Until its standard input is closed, one client inserts rows into PostgreSQL and another opens issues in Gitea. Prints
"started" once both have written, and at the end for each of them the longest time between two confirmed writes in ms,
followed by the number of writes that failed. A client reconnects after a failure.
"""

import concurrent.futures
import contextlib
import http.client
import itertools
import socket
import struct
import sys
import threading
import time
from collections.abc import Callable, Iterator

# Gitea needs much more CPU time for a write.
POSTGRES_INTERVAL_S, GITEA_INTERVAL_S = 0.01, 0.05
# Longer than a pause may take.
TIMEOUT_S = 15
OUTAGE_MAX_S = 120


def insert_rows(host: str) -> Iterator[None]:
    """Yields after each commit. Speaks just enough of PostgreSQL's protocol for a server that trusts its clients."""
    with socket.create_connection((host, 5432), TIMEOUT_S) as connection, connection.makefile("rb") as answers:

        def exchange(kind: bytes, body: bytes) -> None:
            connection.sendall(kind + struct.pack("!I", len(body) + 4) + body)
            while len(header := answers.read(5)) == 5 and header[:1] != b"E":
                answers.read(int.from_bytes(header[1:], "big") - 4)
                if header[:1] == b"Z":
                    return
            raise ConnectionError("PostgreSQL refused")

        exchange(b"", struct.pack("!HH", 3, 0) + b"user\0postgres\0\0")
        while True:
            exchange(b"Q", b"INSERT INTO log VALUES (0, 'new')\0")
            yield


def open_issues(host: str, token: str) -> Iterator[None]:
    headers = {"Authorization": f"token {token}", "Content-Type": "application/json"}
    with contextlib.closing(http.client.HTTPConnection(host, 3000, TIMEOUT_S)) as connection:
        while True:
            connection.request("POST", "/api/v1/repos/owner/code/issues", '{"title": "New"}', headers)
            response = connection.getresponse()
            response.read()
            if response.status != http.HTTPStatus.CREATED:
                raise ConnectionError(f"Gitea answered {response.status}")
            yield


def measure(
    connect: Callable[[], Iterator[None]], interval: float, started: threading.Event, finished: threading.Event
) -> str:
    times, n_failed, writes = [time.monotonic()], 0, connect()
    while True:
        # Only a write that begins after the end proves that the outage is over.
        is_last = finished.is_set()
        try:
            next(writes)
        except (OSError, http.client.HTTPException):
            if time.monotonic() - times[-1] > OUTAGE_MAX_S:
                raise
            n_failed, writes = n_failed + 1, connect()
        else:
            times.append(time.monotonic())
            started.set()
            if is_last:
                return f"{1000 * max((b - a for a, b in itertools.pairwise(times[1:])), default=0):.0f} {n_failed}"
        time.sleep(interval)


def main() -> None:
    host, token = sys.argv[1:]
    started, finished = [threading.Event(), threading.Event()], threading.Event()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        postgres = pool.submit(measure, lambda: insert_rows(host), POSTGRES_INTERVAL_S, started[0], finished)
        gitea = pool.submit(measure, lambda: open_issues(host, token), GITEA_INTERVAL_S, started[1], finished)
        try:
            if all(event.wait(OUTAGE_MAX_S) for event in started):
                print("started", flush=True)
                sys.stdin.read()
        finally:
            finished.set()
        print(postgres.result(), gitea.result())


if __name__ == "__main__":
    main()
