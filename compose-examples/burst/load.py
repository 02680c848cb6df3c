"""Sends 100 requests per second, then suddenly many more. Prints a CSV row for each half second.

Requests are due at a fixed rate, whether or not earlier ones were answered. Latency counts from that moment, so it
includes the wait for a free stream.
"""

import argparse
import itertools
import select
import socket
import ssl
import time
from collections import defaultdict, deque
from dataclasses import dataclass, field

import http2

HOST = "burst.localhost"
# GET, https and / from the static table of RFC 7541, then the authority.
REQUEST = b"\x82\x87\x84\x01%c%b" % (len(HOST), HOST.encode())
BASE_RATE, BASE_S = 100, 5
CONNECTIONS, STREAMS_MAX = 4, 250
# Flow-control window in bytes: enough for hours.
WINDOW = 1 << 30
STEP_S, TIMEOUT_S = 0.5, 30
# Each turn of the loop handles many requests, which leaves more CPU time to a cluster on the same machine.
TURN_S = 0.005


@dataclass
class Step:
    latencies: list[float] = field(default_factory=list)
    replicas: set[bytes] = field(default_factory=set)
    offered: int = 0
    failed: int = 0


class Client(http2.Connection):
    """An HTTP/2 connection to the ingress."""

    would_block = ssl.SSLWantReadError

    def __init__(self, address: str) -> None:
        super().__init__(connect(address))
        self.output += http2.PREFACE
        self.write(http2.SETTINGS, 0, 0)
        self.write(http2.WINDOW_UPDATE, 0, 0, WINDOW.to_bytes(4, "big"))
        self.streams = itertools.count(1, 2)
        # When the request of each open stream was due.
        self.due: dict[int, float] = {}

    def request(self, due: float) -> None:
        stream = next(self.streams)
        self.due[stream] = due
        self.write(http2.HEADERS, http2.END_HEADERS | http2.END_STREAM, stream, REQUEST)

    def count_responses(self, step: Step, now: float) -> None:
        for kind, flags, stream, payload in self.frames():
            if stream not in self.due:
                continue
            if kind == http2.RST_STREAM or (kind == http2.HEADERS and not payload.startswith(http2.STATUS_200)):
                step.failed += 1
                del self.due[stream]
            elif kind == http2.DATA:
                if payload:
                    step.replicas.add(payload)
                if flags & http2.END_STREAM:
                    step.latencies.append(now - self.due.pop(stream))


def connect(address: str) -> ssl.SSLSocket:
    """Opens a TLS connection. Retries the handshake, because a new site needs a few seconds to get its certificate."""
    # Skip verification: the cluster uses a private CA, and the requests carry no sensitive data.
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
    tls.set_alpn_protocols(["h2"])
    deadline = time.monotonic() + TIMEOUT_S
    while True:
        try:
            return tls.wrap_socket(socket.create_connection((address, 443), TIMEOUT_S), server_hostname=HOST)
        except OSError as error:
            if not isinstance(error, ssl.SSLError) or time.monotonic() > deadline:
                raise SystemExit(f"cannot connect to {HOST} at {address}: {error}") from error
        time.sleep(STEP_S)


def run(address: str, schedule: list[float]) -> dict[int, Step]:
    steps: dict[int, Step] = defaultdict(Step)
    for offset in schedule:
        steps[int(offset / STEP_S)].offered += 1
    clients = deque(Client(address) for _ in range(CONNECTIONS))
    start, unsent = time.monotonic(), deque(schedule)
    while (now := time.monotonic() - start) < schedule[-1] + TIMEOUT_S and (unsent or any(c.due for c in clients)):
        while readable := select.select([client.socket for client in clients], [], [], 0)[0]:
            for client in clients:
                if client.socket in readable and not client.receive():
                    raise SystemExit(f"{address} closed a connection after {now:.1f} s")
        now = time.monotonic() - start
        clients.rotate()
        for client in clients:
            client.count_responses(steps[int(now / STEP_S)], now)
            while unsent and unsent[0] <= now and len(client.due) < STREAMS_MAX:
                client.request(unsent.popleft())
            client.flush()
        time.sleep(TURN_S)
    steps[max(steps)].failed += len(unsent) + sum(len(client.due) for client in clients)
    return steps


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
