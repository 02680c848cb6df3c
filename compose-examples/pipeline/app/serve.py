"""Serves the model at MODEL_URL. GET names its run; POST takes a JSON list of images and returns their digits."""

import json
import os
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import numpy as np
from model import Model

BODY_MAX_BYTES = 1 << 20


class Handler(BaseHTTPRequestHandler):
    model: Model

    def do_GET(self) -> None:
        self.answer(200)

    def do_POST(self) -> None:
        try:
            length = int(self.headers.get("Content-Length", "0"))
            body = self.rfile.read(length) if 0 < length <= BODY_MAX_BYTES else b""
            digits = self.model.predict(np.array(json.loads(body), dtype=float))
        except (ValueError, TypeError):
            self.answer(400, error="send a JSON list of images with 64 numbers each, up to 1 MiB")
        else:
            self.answer(200, digits=digits.tolist())

    def answer(self, status: int, **fields: object) -> None:
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps({"run": self.model.run, **fields}).encode() + b"\n")


def main() -> None:
    with urllib.request.urlopen(os.environ["MODEL_URL"], timeout=30) as response:
        Handler.model = Model(response.read())
    # The port opens only now, so a replica without a model gets no traffic.
    ThreadingHTTPServer(("", 8000), Handler).serve_forever()


if __name__ == "__main__":
    main()
