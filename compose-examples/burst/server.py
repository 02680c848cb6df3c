"""An API whose requests each occupy one of 64 workers for 20 ms, as if they waited for a database.

So a replica answers at most 3200 requests per second, however much CPU it has. It speaks HTTP/2 and HTTP/1.1.
"""

import selectors
import socket
import time
from collections import deque

import http2

WORKERS, WAIT_S = 64, 0.02
BODY = socket.gethostname().encode() + b"\n"
# Each turn of the loop handles many requests. That adds latency, but leaves CPU time to a cluster on the same machine.
TURN_S = 0.01


class Client(http2.Connection):
    is_http2 = False

    def requests(self) -> list[int]:
        """Returns the stream of each new request, or 0 for HTTP/1.1."""
        if not self.is_http2 and self.input.startswith(http2.PREFACE):
            self.is_http2, self.input = True, self.input.removeprefix(http2.PREFACE)
            self.write(http2.SETTINGS, 0, 0)
        if self.is_http2:
            return [stream for kind, _, stream, _ in self.frames() if kind == http2.HEADERS]
        if http2.PREFACE.startswith(self.input):
            return []
        *heads, self.input = self.input.split(b"\r\n\r\n")
        return [0] * len(heads)

    def respond(self, stream: int) -> None:
        if self.is_http2:
            self.write(http2.HEADERS, http2.END_HEADERS, stream, http2.STATUS_200)
            self.write(http2.DATA, http2.END_STREAM, stream, BODY)
        else:
            self.output += b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%b" % (len(BODY), BODY)


def main() -> None:
    listener = socket.create_server(("", 8000), backlog=4096)
    selector = selectors.DefaultSelector()
    selector.register(listener, selectors.EVENT_READ)
    free_at = deque([0.0] * WORKERS)
    pending: deque[tuple[float, Client, int]] = deque()
    while True:
        events = selector.select(0 if pending else None)
        now, active = time.monotonic(), set[Client]()
        for key, _ in events:
            if (client := key.data) is None:
                client = Client(listener.accept()[0])
                selector.register(client.socket, selectors.EVENT_READ, client)
            elif client.receive():
                active.add(client)
                for stream in client.requests():
                    free_at.append(max(free_at.popleft(), now) + WAIT_S)
                    pending.append((free_at[-1], client, stream))
            else:
                selector.unregister(client.socket)
                client.socket.close()
        while pending and pending[0][0] <= now:
            _, client, stream = pending.popleft()
            client.respond(stream)
            active.add(client)
        for client in active:
            client.flush()
        time.sleep(max(0, now + TURN_S - time.monotonic()))


if __name__ == "__main__":
    main()
