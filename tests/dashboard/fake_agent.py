"""A server on loopback with the page from disk, and API responses that a test chooses."""

import json
import mimetypes
import threading
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from .browser import PAGE
from .samples import Json

# The same as the agent's.
POLICY = "default-src 'self'; style-src 'self' 'unsafe-inline'; img-src 'self' data:"


@dataclass
class Refusal:
    status: int
    message: str


@dataclass
class Stream:
    """Sends the batches of items, and then stays open."""

    batches: Callable[[], Iterable[list[Json]]]


class FakeAgent(ThreadingHTTPServer):
    request_queue_size = 64

    def __init__(self, responses: Json) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        # JSON, a `Refusal` or a `Stream` by path.
        self.responses = responses
        # Paths and bodies of all API requests.
        self.requests: list[tuple[str, Any]] = []
        self.stopping = threading.Event()
        self.link = f"http://127.0.0.1:{self.server_port}/#code=code"
        threading.Thread(target=self.serve_forever, kwargs={"poll_interval": 0.05}, daemon=True).start()

    def bodies(self, path: str) -> list[Any]:
        return [body for requested, body in self.requests if requested == path]

    def stop(self) -> None:
        self.stopping.set()
        self.shutdown()
        self.server_close()


class Handler(BaseHTTPRequestHandler):
    server: FakeAgent

    def do_GET(self) -> None:
        try:
            self.respond(self.path.partition("?")[0])
        except ConnectionError:
            pass  # The page has left the view.

    do_POST = do_DELETE = do_GET

    def respond(self, path: str) -> None:
        if not path.startswith("/v1/"):
            file = PAGE / (path.removeprefix("/assets/") if path != "/" else "index.html")
            self.begin(200, mimetypes.guess_type(file)[0] or "text/plain")
            self.wfile.write(file.read_bytes())
            return
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.requests.append((path, json.loads(body or "null")))
        response = self.server.responses.get(path, Refusal(404, f"no sample for {path}"))
        self.begin(response.status if isinstance(response, Refusal) else 200, "application/json")
        if isinstance(response, Stream):
            for batch in response.batches():
                self.wfile.write("".join(f"{json.dumps(item)}\n" for item in batch).encode())
            self.server.stopping.wait()
        else:
            self.wfile.write(json.dumps(vars(response) if isinstance(response, Refusal) else response).encode())

    def begin(self, status: int, kind: str) -> None:
        self.send_response(status)
        self.send_header("Content-Type", kind)
        self.send_header("Content-Security-Policy", POLICY)
        self.end_headers()

    def log_message(self, format: str, *args: Any) -> None:
        pass
