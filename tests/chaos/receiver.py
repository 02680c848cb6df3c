"""The server outside the cluster to which containers report their writes. Runs until it is stopped.

usage: receiver.py PORT
Prints a line for each report: seconds since 1970, address of the host, report.
"""

from __future__ import annotations

import socketserver
import sys
import time


class Report(socketserver.StreamRequestHandler):
    timeout = 5

    def handle(self) -> None:
        try:
            line = self.rfile.readline().decode()
        except OSError:
            return
        if line.endswith("\n"):
            sys.stdout.write(f"{time.time():.3f} {self.client_address[0]} {line}")
            sys.stdout.flush()


socketserver.ThreadingTCPServer(("", int(sys.argv[1])), Report).serve_forever()
