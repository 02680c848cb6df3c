"""A server for measurements on port 80 that reads each request's body completely, and responds with its size.

With a server that responds before it has read the body, nginx would discard the rest instead of forwarding it.
"""

import http.server

PART = 1 << 20


class Counter(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_PUT(self):
        size, received = int(self.headers["Content-Length"]), 0
        buffer = memoryview(bytearray(PART))
        while received < size and (n := self.rfile.readinto1(buffer[: size - received])):
            received += n
        answer = str(received).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(answer)))
        self.end_headers()
        self.wfile.write(answer)


http.server.ThreadingHTTPServer(("", 80), Counter).serve_forever()
