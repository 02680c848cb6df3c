"""A slow line between two network devices, for kernels without netem.

usage: line.py DEVICE DEVICE MILLISECONDS PERCENT
"""

import random
import select
import socket
import sys
import time
from collections import deque

ALL_PROTOCOLS = 3
SOL_PACKET = 263
# Passes on the kernel's notes about checksums and segmentation with each frame.
PACKET_VNET_HDR = 15
PACKET_IGNORE_OUTGOING = 23


def listen(device: str) -> socket.socket:
    raw = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
    raw.setsockopt(SOL_PACKET, PACKET_VNET_HDR, 1)
    raw.setsockopt(SOL_PACKET, PACKET_IGNORE_OUTGOING, 1)
    raw.bind((device, ALL_PROTOCOLS))
    return raw


def main() -> None:
    near, far = listen(sys.argv[1]), listen(sys.argv[2])
    delay, loss = float(sys.argv[3]) / 1000, float(sys.argv[4]) / 100
    dice = random.Random(1)
    flying: deque[tuple[float, socket.socket, bytes]] = deque()
    while True:
        wait = max(0.0, flying[0][0] - time.monotonic()) if flying else None
        for ready in select.select([near, far], [], [], wait)[0]:
            frame = ready.recv(1 << 17)
            if dice.random() >= loss:
                flying.append((time.monotonic() + delay, far if ready is near else near, frame))
        while flying and flying[0][0] <= time.monotonic():
            _, to, frame = flying.popleft()
            to.send(frame)


if __name__ == "__main__":
    main()
