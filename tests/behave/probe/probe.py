"""Stands in for the program of a service.

It listens on the ports of the service, answers with the service's name and the client's address, and
tells what it sees and reaches to whoever asks at its Unix socket (see `look.py`). A service that has to
run to completion prints the same on its standard output and exits.

The variable `PROBE` configures it: see `Settings`. The value is JSON, or its bytes in hex with dots between them.
"""

from __future__ import annotations

import json
import os
import selectors
import signal
import socket
import sys
import threading
from typing import TypedDict

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))  # Python runs isolated (-I).

import observe
import reach


class Settings(TypedDict):
    """What a probe is told about its service."""

    service: str
    # Where it listens.
    tcp: list[int]
    udp: list[int]
    # Files and folders to describe.
    files: list[str]
    # Where its configs and secrets are.
    given: list[str]
    # Names of `/etc/hosts` to look up there.
    hosts: list[str]
    sysctls: list[str]
    # What to connect to when asked: `name:port`, or `name:port/udp`.
    targets: list[str]
    # Where the world outside is.
    outside: str
    # The same as `targets`, of the service itself and of those that share its network.
    own: list[str]
    # What to connect to at the very start: services that are healthy by then.
    first: list[str]
    # Whether the service runs to completion.
    ends: bool
    # Folders in which it leaves a file when asked to. Optional.
    data: list[str]


def main() -> None:
    text = os.environ["PROBE"]
    settings: Settings = json.loads(text if text.startswith("{") else bytes.fromhex(text.replace(".", "")))
    if sys.argv[1:] == ["--healthy"]:
        sys.exit(0 if ask(settings["service"], b"healthy") else 1)
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGQUIT, signal.SIGHUP, signal.SIGWINCH, signal.SIGUSR1):
        signal.signal(number, lambda *_: os._exit(0))
    # Docker does not answer at all where a name has to be looked for outside and there is no way out. Not in
    # `os.environ`, which is described.
    os.putenv("RES_OPTIONS", "timeout:1 attempts:2")
    first = reach.all_of(settings["first"])
    if settings["ends"]:
        print(json.dumps(describe(settings, first)), flush=True)
        return
    serve(settings, first)


def describe(settings: Settings, first: dict[str, str]) -> dict[str, object]:
    """Returns everything this program sees and reaches."""
    seen = observe.everything(settings["files"], settings["given"], settings["hosts"], settings["sysctls"])
    return {
        **seen,
        "data": {folder: observe.markers(folder) for folder in settings.get("data", [])},
        "reaches at its start": first,
        "reaches": reach.all_of(settings["targets"]),
        "reaches outside": reach.one(settings["outside"]),
        "reaches itself": reach.all_of(settings["own"]),
    }


def serve(settings: Settings, first: dict[str, str]) -> None:
    """Answers on all ports until a signal ends the program."""
    selector = selectors.DefaultSelector()
    for port in settings["tcp"]:
        listen(selector, socket.SOCK_STREAM, port)
    for port in settings["udp"]:
        listen(selector, socket.SOCK_DGRAM, port)
    # Bound last: whoever gets an answer here knows that all ports are open.
    questions = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    questions.bind(reach.question_address(settings["service"]))
    questions.listen(64)
    selector.register(questions, selectors.EVENT_READ)
    name = settings["service"]
    while True:
        for key, _ in selector.select():
            if key.fileobj is questions:
                connection, _ = questions.accept()
                threading.Thread(target=answer, args=(connection, settings, first), daemon=True).start()
            else:
                greet(key.fileobj, name)  # type: ignore[arg-type]


def listen(selector: selectors.BaseSelector, kind: socket.SocketKind, port: int) -> None:
    """Opens a port on all addresses; says so on the standard output when it cannot."""
    server = socket.socket(socket.AF_INET, kind)
    server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    try:
        server.bind(("", port))
        if kind is socket.SOCK_STREAM:
            server.listen(64)
    except OSError as error:
        print(f"port {port}: {error}", flush=True)
        server.close()
        return
    server.setblocking(False)
    selector.register(server, selectors.EVENT_READ)


def greet(server: socket.socket, name: str) -> None:
    """Tells one client which service it has reached, and from which address."""
    try:
        if server.type is socket.SOCK_STREAM:
            connection, (client, _) = server.accept()
            with connection:
                connection.sendall(f"{name} {client}\n".encode())
        else:
            _, address = server.recvfrom(64)
            server.sendto(f"{name} {address[0]}\n".encode(), address)
    except OSError:
        pass  # The client has gone.


def answer(connection: socket.socket, settings: Settings, first: dict[str, str]) -> None:
    with connection:
        question = connection.recv(64)
        if question == b"healthy":
            connection.sendall(b"yes")
        elif question == b"write":
            written = {folder: write(folder, settings["service"]) for folder in settings["data"]}
            connection.sendall(json.dumps({"writes": written}).encode())
        else:
            connection.sendall(json.dumps(describe(settings, first)).encode())


def write(folder: str, service: str) -> str:
    """Leaves a marker in a folder; returns whether that was possible."""
    try:
        os.close(os.open(f"{folder}/{observe.MARKER}{service}", os.O_CREAT | os.O_WRONLY | os.O_NOFOLLOW, 0o644))
    except OSError:
        return "no"
    return "yes"


def ask(service: str, question: bytes) -> bytes:
    """Asks the probe of a service in the same network namespace; returns nothing when there is none."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as connection:
        try:
            connection.connect(reach.question_address(service))
            connection.sendall(question)
            return connection.recv(64)
        except OSError:
            return b""


if __name__ == "__main__":
    main()
