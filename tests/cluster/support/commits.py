"""commits.py [--churn] ADDRESS…

Inserts numbers into the table `log` of PostgreSQL for up to six hours, on one connection to each address. For each
commit that the server confirms, prints the number and the times of request and confirmation in ms. No number is used
twice.

With --churn, another connection to each address rewrites old rows, switches segments and forces checkpoints.
"""

import contextlib
import itertools
import os
import random
import socket
import struct
import sys
import threading
import time
from collections.abc import Callable, Iterator

CONNECT_TIMEOUT_S = 1.5
# Longer than a host takes to stop a database when it is cut off, so that a late confirmation is seen.
COMMIT_TIMEOUT_S = 15
COMMIT_INTERVAL_S, CHURN_INTERVAL_S, RETRY_INTERVAL_S = 0.03, 3, 0.2
LIFETIME_S = 6 * 3600
CHURN = ["UPDATE log SET text = md5(text) WHERE n IN (SELECT n FROM log ORDER BY n DESC LIMIT 500 OFFSET 500)"] * 4
CHURN += ["VACUUM log", "CHECKPOINT", "SELECT pg_switch_wal()"]

Execute = Callable[[str], None]
numbers = itertools.count(1)


@contextlib.contextmanager
def connect(address: str) -> Iterator[Execute]:
    """Speaks just enough of the protocol for a server that trusts its clients. Like most apps, it ignores warnings."""
    with (
        socket.create_connection((address, 5432), CONNECT_TIMEOUT_S) as connection,
        connection.makefile("rb") as answers,
    ):

        def exchange(kind: bytes, body: bytes) -> None:
            connection.sendall(kind + struct.pack("!I", len(body) + 4) + body)
            while len(header := answers.read(5)) == 5 and header[:1] != b"E":
                answers.read(int.from_bytes(header[1:], "big") - 4)
                if header[:1] == b"Z":
                    return
            raise ConnectionError("PostgreSQL refused")

        exchange(b"", struct.pack("!HH", 3, 0) + b"user\0client\0database\0postgres\0\0")
        connection.settimeout(COMMIT_TIMEOUT_S)
        yield lambda statement: exchange(b"Q", statement.encode() + b"\0")


def commit(execute: Execute) -> None:
    number, began = next(numbers), time.time()
    execute(f"INSERT INTO log VALUES ({number}, repeat('x', {random.randrange(1500)}))")
    # One system call, so that the lines of threads do not mix.
    os.write(1, f"{number} {1000 * began:.0f} {1000 * time.time():.0f}\n".encode())
    time.sleep(COMMIT_INTERVAL_S)


def churn(execute: Execute) -> None:
    time.sleep(random.uniform(0, 2 * CHURN_INTERVAL_S))
    execute(random.choice(CHURN))


def repeat(address: str, step: Callable[[Execute], None]) -> None:
    while True:
        with contextlib.suppress(OSError), connect(address) as execute:
            while True:
                step(execute)
        time.sleep(RETRY_INTERVAL_S)


def main() -> None:
    addresses = [word for word in sys.argv[1:] if word != "--churn"]
    steps = [commit, churn] if "--churn" in sys.argv else [commit]
    for address, step in itertools.product(addresses, steps):
        threading.Thread(target=repeat, args=(address, step), daemon=True).start()
    time.sleep(LIFETIME_S)


if __name__ == "__main__":
    main()
