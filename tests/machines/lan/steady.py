"""Keeps sending from one UDP port, like WireGuard. Creates the file FOLDER/ADDRESS:PORT for each reply.

usage: steady.py FOLDER ADDRESS:PORT...
"""

import contextlib
import pathlib
import socket
import sys
import time

client = socket.socket(type=socket.SOCK_DGRAM)
client.setblocking(False)
folder = pathlib.Path(sys.argv[1])
while folder.exists():
    for target in sys.argv[2:]:
        address, port = target.split(":")
        client.sendto(b"x", (address, int(port)))
    time.sleep(0.3)
    with contextlib.suppress(OSError):
        while True:
            (folder / "{}:{}".format(*client.recvfrom(99)[1])).touch()
