"""A web server that accepts every request, and logs its path.

usage: receiver.py PORT
"""

import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.send_response(204)
        self.end_headers()

    do_GET = do_POST


ThreadingHTTPServer(("", int(sys.argv[1])), Handler).serve_forever()
