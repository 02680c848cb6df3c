"""Lets the workers of a gang exchange arrays through rank 0. Without muster's variables, the gang has one worker."""

import os
import socket
import time

import numpy as np

RANK = int(os.environ.get("RANK", "0"))
WORLD_SIZE = int(os.environ.get("WORLD_SIZE", "1"))
MASTER = (os.environ.get("MASTER_ADDR", "localhost"), int(os.environ.get("MASTER_PORT", "29500")))
# Workers start at different times if their hosts have to fetch the image first.
TIMEOUT_S = 600


class Gang:
    """Connects to the other workers. If one is lost, muster stops all others and starts the gang again."""

    def __init__(self) -> None:
        socket.setdefaulttimeout(TIMEOUT_S)
        # Rank 0 has a connection to each other worker, in the order of their ranks. Those have one to rank 0.
        self.peers = accept_workers() if RANK == 0 else [connect_to_master()]
        for peer in self.peers:
            peer.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def broadcast(self, array: np.ndarray) -> np.ndarray:
        """Returns the array of rank 0. All workers must call this with the same size and type."""
        if RANK > 0:
            return receive(self.peers[0], array)
        for peer in self.peers:
            peer.sendall(array.tobytes())
        return array

    def average(self, array: np.ndarray) -> np.ndarray:
        """Returns the mean of the arrays of all workers."""
        if RANK > 0:
            self.peers[0].sendall(array.tobytes())
        else:
            array = np.mean([array, *(receive(peer, array) for peer in self.peers)], axis=0)
        return self.broadcast(array)


def accept_workers() -> list[socket.socket]:
    with socket.create_server(("", MASTER[1])) as server:
        peers = [server.accept()[0] for _ in range(WORLD_SIZE - 1)]
    return sorted(peers, key=lambda peer: int(receive(peer, np.array([RANK]))[0]))


def connect_to_master() -> socket.socket:
    deadline = time.monotonic() + TIMEOUT_S
    while True:
        try:
            peer = socket.create_connection(MASTER, timeout=2)
        except OSError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.2)
            continue
        peer.settimeout(TIMEOUT_S)
        peer.sendall(np.array([RANK]).tobytes())
        return peer


def receive(peer: socket.socket, like: np.ndarray) -> np.ndarray:
    data = bytearray()
    while len(data) < like.nbytes:
        part = peer.recv(like.nbytes - len(data))
        if not part:
            raise ConnectionError("another worker has closed its connection")
        data += part
    return np.frombuffer(data, like.dtype)
