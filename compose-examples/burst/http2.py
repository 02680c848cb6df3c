"""Just enough of HTTP/2 (RFC 9113) for small GET requests: frames, without flow control or header compression.

A complete implementation in Python would make the CPU the bottleneck of this example.
"""

import socket
import struct
from collections.abc import Iterator

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEADERS, RST_STREAM, SETTINGS, PING, WINDOW_UPDATE = 0, 1, 3, 4, 6, 8
ACK, END_STREAM, END_HEADERS = 1, 1, 4
# From the static table of RFC 7541.
STATUS_200 = b"\x88"
# Length with type, flags, and stream.
FRAME_HEADER = struct.Struct(">IBI")


class Connection:
    """A socket with buffers, so that many frames share a system call."""

    # What a read raises if there is no data yet.
    would_block: type[OSError] = BlockingIOError

    def __init__(self, stream: socket.socket) -> None:
        stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        stream.setblocking(False)
        self.socket = stream
        self.input = b""
        self.output = bytearray()

    def receive(self) -> bool:
        """Reads what has arrived. Returns false if the connection is closed."""
        try:
            data = self.socket.recv(65536)
        except self.would_block:
            return True
        except OSError:
            return False
        self.input += data
        return bool(data)

    def frames(self) -> Iterator[tuple[int, int, int, bytes]]:
        """Yields the type, flags, stream and payload of each complete frame. Acknowledges settings and pings."""
        data, at = self.input, 0
        while (start := at + FRAME_HEADER.size) <= len(data):
            word, flags, stream = FRAME_HEADER.unpack_from(data, at)
            kind, end = word & 0xFF, start + (word >> 8)
            if end > len(data):
                break
            at = end
            if stream:
                yield kind, flags, stream, data[start:end]
            elif kind in (SETTINGS, PING) and not flags & ACK:
                self.write(kind, ACK, 0, data[start:end] if kind == PING else b"")
        self.input = data[at:]

    def write(self, kind: int, flags: int, stream: int, payload: bytes = b"") -> None:
        self.output += FRAME_HEADER.pack(len(payload) << 8 | kind, flags, stream) + payload

    def flush(self) -> None:
        """Sends as much as the socket takes. `receive` reports a broken connection."""
        try:
            while self.output:
                del self.output[: self.socket.send(self.output)]
        except OSError:
            return
