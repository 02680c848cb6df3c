"""pauses.py serve | pauses.py HOST [SECONDS]

The client sends a request every 5 ms, in turn on an open connection and on a new one, and prints the longest time
between two responses in ms. Each new connection resolves HOST again. It fails with the first request that does.
Without SECONDS, it runs until its standard input is closed.
"""

import select
import socket
import socketserver
import sys
import time

PORT, INTERVAL_S, TIMEOUT_S = 7000, 0.005, 20


class Echo(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        while data := self.request.recv(1):
            self.request.sendall(data)


def request(connection: socket.socket) -> float:
    time.sleep(INTERVAL_S)
    connection.sendall(b"x")
    if connection.recv(1) != b"x":
        sys.exit("the connection was closed")
    return time.monotonic()


def is_done(elapsed: float, seconds: float | None) -> bool:
    if seconds is None:
        return bool(select.select([sys.stdin], [], [], 0)[0])
    return elapsed >= seconds


def measure(address: tuple[str, int], seconds: float | None) -> float:
    with socket.create_connection(address, TIMEOUT_S) as kept:
        times = [request(kept)]
        print("started", flush=True)
        while not is_done(times[-1] - times[0], seconds):
            with socket.create_connection(address, TIMEOUT_S) as new:
                times += [request(new), request(kept)]
    return max(times[n] - times[n - 1] for n in range(1, len(times)))


if __name__ == "__main__":
    if sys.argv[1] == "serve":
        socketserver.ThreadingTCPServer(("", PORT), Echo).serve_forever()
    duration = float(sys.argv[2]) if len(sys.argv) > 2 else None
    print(round(1000 * measure((sys.argv[1], PORT), duration)))
