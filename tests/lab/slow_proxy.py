"""Forwards a port on the loopback to a server, and limits the rate of its responses, like a distant registry."""

import argparse
import contextlib
import pathlib
import socket
import threading
import time

CHUNK_BYTES = 16_384
# Manifests and configurations of images are smaller than this.
HELD_AFTER_BYTES = 100_000


def forward(source: socket.socket, target: socket.socket, rate: float, hold: pathlib.Path | None) -> None:
    sent = 0
    with contextlib.suppress(OSError):
        while data := source.recv(CHUNK_BYTES):
            if hold and sent > HELD_AFTER_BYTES and hold.exists():
                print("holding", flush=True)
                while hold.exists():
                    time.sleep(0.1)
            target.sendall(data)
            sent += len(data)
            time.sleep(len(data) / rate)
        target.shutdown(socket.SHUT_WR)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("port", type=int)
    parser.add_argument("server", metavar="HOST:PORT")
    parser.add_argument("rate", type=float, help="bytes per second and connection")
    parser.add_argument("--hold-while", type=pathlib.Path, help="stall large responses while this file exists")
    options = parser.parse_args()
    host, port = options.server.rsplit(":", 1)
    listener = socket.create_server(("127.0.0.1", options.port))
    while True:
        client, _ = listener.accept()
        try:
            server = socket.create_connection((host, int(port)))
        except OSError:
            client.close()
            continue
        for ends in [(client, server, float("inf"), None), (server, client, options.rate, options.hold_while)]:
            threading.Thread(target=forward, args=ends, daemon=True).start()


if __name__ == "__main__":
    main()
