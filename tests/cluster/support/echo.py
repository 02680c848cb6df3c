"""One long TCP connection under load, which must survive changes of the network.

usage: echo.py serve | echo.py talk ADDRESS

`talk` sends numbered blocks and checks their echo. For every tenth one, it prints the number and the longest pause so
far in milliseconds. It ends with an error if the connection breaks.
"""

import socket
import sys
import threading
import time

PORT = 7
BLOCK = 32 * 1024
BLOCKS_MAX = 200_000
# Keeps the load at about 3 MB/s, which leaves processor time for other tests.
PAUSE = 0.01


def echo(connection: socket.socket) -> None:
    with connection:
        while data := connection.recv(BLOCK):
            connection.sendall(data)


def serve() -> None:
    listener = socket.create_server(("", PORT))
    print("listening", flush=True)
    while True:
        threading.Thread(target=echo, args=(listener.accept()[0],), daemon=True).start()


def talk(address: str) -> None:
    connection = socket.create_connection((address, PORT), timeout=120)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    replies = connection.makefile("rb")
    longest = 0.0
    for number in range(BLOCKS_MAX):
        block = number.to_bytes(8, "big") * (BLOCK // 8)
        sent = time.monotonic()
        connection.sendall(block)
        if replies.read(BLOCK) != block:
            sys.exit(f"block {number} did not come back")
        longest = max(longest, time.monotonic() - sent)
        if number % 10 == 0:
            print(number, round(longest * 1000), flush=True)
        time.sleep(PAUSE)


if __name__ == "__main__":
    if sys.argv[1] == "serve":
        serve()
    else:
        talk(sys.argv[2])
