"""A server on loopback with the page from disk, and API responses that a test chooses."""

import json
import mimetypes
import threading
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from playwright.sync_api import Page, expect

from . import samples
from .browser import DESKTOP, MARKUP, PAGE, BrowserTest, heading, visit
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


@dataclass
class Download:
    """Sends bytes without a length. If it `is_aborted`, the connection closes before the last chunk."""

    content: bytes
    is_aborted: bool = False


class FakeAgent(ThreadingHTTPServer):
    request_queue_size = 64

    def __init__(self, responses: Json) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        # JSON, a `Refusal`, a `Stream` or a `Download` by path.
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
        if isinstance(response, Download):
            self.protocol_version = "HTTP/1.1"
            self.send_response(200)
            self.send_header("Content-Type", "application/octet-stream")
            self.send_header("Transfer-Encoding", "chunked")
            self.send_header("Connection", "close")
            self.end_headers()
            end = b"" if response.is_aborted else b"0\r\n\r\n"
            self.wfile.write(b"%x\r\n%b\r\n" % (len(response.content), response.content) + end)
            return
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


class FakeAgentTest(BrowserTest):
    def start(self, responses: Json, view: str = "", size: tuple[int, int] = DESKTOP) -> Page:
        responses.setdefault("/v1/logs", Stream(lambda: [[samples.log_line(0, f"\x1b[31m{MARKUP}\x1b[0m")]]))
        responses.setdefault("/v1/events", Stream(lambda: [[samples.event(MARKUP)]]))
        self.agent = FakeAgent(responses)
        self.addCleanup(self.agent.stop)
        page = self.open(self.agent.link, size)
        expect(heading(page, "Overview")).to_be_visible()
        visit(page, view)
        return page
