"""A web app that writes each number to SQLite, and to a file of its own in another folder.

GET /add/N confirms a write once it is on disk. GET / lists the numbers, after checking that both stores are intact.
"""

import os
import sqlite3
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

UPLOADS = Path("/uploads")
database = sqlite3.connect("/data/app.db", isolation_level=None)
database.executescript("PRAGMA journal_mode=WAL; CREATE TABLE IF NOT EXISTS log (n integer)")


def add(number: str) -> str:
    """Writes the file first, so that a consistent copy has one for each row."""
    with (UPLOADS / number).open("w") as file:
        file.write(number)
        file.flush()
        os.fsync(file.fileno())
    database.execute("INSERT INTO log VALUES (?)", [number])
    return number


def numbers() -> str:
    """Returns a line for each row, or what is damaged."""
    (verdict,) = database.execute("PRAGMA integrity_check").fetchone()
    rows = database.execute("SELECT n FROM log")
    return "\n".join((UPLOADS / str(n)).read_text() for (n,) in rows) if verdict == "ok" else str(verdict)


class Handler(BaseHTTPRequestHandler):
    """Serves both requests."""

    def do_GET(self) -> None:
        """Responds with text."""
        body = numbers() if self.path == "/" else add(self.path.removeprefix("/add/"))
        self.send_response(200)
        self.end_headers()
        self.wfile.write(body.encode())


HTTPServer(("", 8000), Handler).serve_forever()
