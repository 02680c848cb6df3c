"""Requests a page until its input is closed, and prints the longest time without an answer in seconds.

usage: outage.py HOST PORT [INTERVAL_S]
"""

import select
import socket
import sys
import time

INTERVAL_S = 0.02
# A connection to a container that is being removed gets no answer at all.
TIMEOUT_S = 0.1


def answers(host: str, port: int) -> bool:
    try:
        with socket.create_connection((host, port), TIMEOUT_S) as connection:
            connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
            return connection.recv(16).startswith(b"HTTP/")
    except OSError:
        return False


def main() -> None:
    host, port = sys.argv[1], int(sys.argv[2])
    interval = float(sys.argv[3]) if len(sys.argv) > 3 else INTERVAL_S
    last, longest = time.monotonic(), 0.0
    while not select.select([sys.stdin], [], [], interval)[0]:
        is_up = answers(host, port)
        longest = max(longest, time.monotonic() - last)
        if is_up:
            last = time.monotonic()
    print(f"{longest:.3f}")


if __name__ == "__main__":
    main()
