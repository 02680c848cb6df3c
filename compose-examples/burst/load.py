"""Sends 100 requests per second, then suddenly many more. Prints a CSV row for each half second.

Requests are due at a fixed rate, whether or not earlier ones were answered. Latency counts from that moment, so it
includes the wait for a free connection.
"""

import argparse
import selectors
import socket
import time
from collections import defaultdict
from dataclasses import dataclass, field

REQUEST = b"GET / HTTP/1.1\r\nHost: burst.localhost\r\n\r\n"
BASE_RATE, BASE_S = 100, 5
CONNECTIONS_MAX = 800
STEP_S, TIMEOUT_S = 0.5, 30
# Each turn of the loop handles many requests, which leaves more CPU time to a cluster on the same machine.
TURN_S = 0.002


@dataclass
class Step:
    latencies: list[float] = field(default_factory=list)
    replicas: set[bytes] = field(default_factory=set)
    offered: int = 0
    failed: int = 0


def run(address: str, schedule: list[float]) -> dict[int, Step]:
    steps: dict[int, Step] = defaultdict(Step)
    for offset in schedule:
        steps[int(offset / STEP_S)].offered += 1
    selector = selectors.DefaultSelector()
    idle: list[socket.socket] = []
    busy: dict[socket.socket, tuple[float, bytes]] = {}
    start, n_sent = time.monotonic(), 0
    while (now := time.monotonic() - start) < schedule[-1] + TIMEOUT_S and (busy or n_sent < len(schedule)):
        step = steps[int(now / STEP_S)]
        for key, _ in selector.select(0):
            connection, (due, response) = key.data, busy.pop(key.data, (None, b""))
            response += (more := receive(connection))
            if due is None or not more or not response.startswith(b"HTTP/1.1 200"):
                step.failed += due is not None
                idle = [other for other in idle if other is not connection]
                selector.unregister(connection)
                connection.close()
            elif replica := response.partition(b"\r\n\r\n")[2]:
                step.latencies.append(time.monotonic() - start - due)
                step.replicas.add(replica)
                idle.append(connection)
            else:
                busy[connection] = (due, response)
        while n_sent < len(schedule) and schedule[n_sent] <= now and len(busy) < CONNECTIONS_MAX:
            if not idle:
                idle.append(socket.create_connection((address, 80)))
                selector.register(idle[0], selectors.EVENT_READ, idle[0])
            idle[-1].send(REQUEST)
            busy[idle.pop()] = (schedule[n_sent], b"")
            n_sent += 1
        time.sleep(max(0, start + now + TURN_S - time.monotonic()))
    steps[max(steps)].failed += len(busy) + len(schedule) - n_sent
    return steps


def receive(connection: socket.socket) -> bytes:
    try:
        return connection.recv(4096)
    except OSError:
        return b""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("address", help="of any host")
    parser.add_argument("--rate", type=int, default=10_000, help="requests per second after the jump")
    parser.add_argument("--seconds", type=int, default=20, help="time after the jump")
    options = parser.parse_args()
    schedule = [n / BASE_RATE for n in range(BASE_S * BASE_RATE)]
    schedule += [BASE_S + n / options.rate for n in range(options.seconds * options.rate)]
    print("seconds,offered,answered,failed,p50_ms,p99_ms,api")
    for n, step in sorted(run(options.address, schedule).items()):
        times = sorted(step.latencies) or [0]
        p50, p99 = (round(1000 * times[int(len(times) * part)], 1) for part in (0.5, 0.99))
        rates = (round(count / STEP_S) for count in (step.offered, len(step.latencies)))
        print((n + 1) * STEP_S, *rates, step.failed, p50, p99, len(step.replicas), sep=",")


if __name__ == "__main__":
    main()
