"""An API whose requests each occupy one of 64 workers for 20 ms, as if they waited for a database.

So a replica answers at most 3200 requests per second, however much CPU it has.
"""

import selectors
import socket
import time
from collections import deque

WORKERS, WAIT_S = 64, 0.02
NAME = socket.gethostname().encode()
RESPONSE = b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%b\n" % (len(NAME) + 1, NAME)


def main() -> None:
    listener = socket.create_server(("", 8000), backlog=4096)
    selector = selectors.DefaultSelector()
    selector.register(listener, selectors.EVENT_READ, listener)
    free_at = deque([0.0] * WORKERS)
    pending: deque[tuple[float, socket.socket]] = deque()
    while True:
        for key, _ in selector.select(pending[0][0] - time.monotonic() if pending else None):
            if key.data is listener:
                client = listener.accept()[0]
                selector.register(client, selectors.EVENT_READ, client)
            elif not (request := receive(key.data)):
                selector.unregister(key.data)
                key.data.close()
            elif request.endswith(b"\r\n\r\n"):
                free_at.append(max(free_at.popleft(), time.monotonic()) + WAIT_S)
                pending.append((free_at[-1], key.data))
        now = time.monotonic()
        while pending and pending[0][0] <= now:
            try:
                pending.popleft()[1].send(RESPONSE)
            except OSError:
                continue


def receive(client: socket.socket) -> bytes:
    try:
        return client.recv(8192)
    except OSError:
        return b""


if __name__ == "__main__":
    main()
