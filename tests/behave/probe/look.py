"""Runs on a host of the lab: collects what the probes in its containers see, or connects to ports.

usage: look.py containers PROJECT_LABEL=PROJECT SERVICE_LABEL    a JSON list of containers (`Container`)
       look.py ask QUESTION CONTAINER_ID=SERVICE…                a JSON list of answers, with any runtime
       look.py reach TARGET…                                     a JSON object: target, and who answers
"""

from __future__ import annotations

import concurrent.futures
import contextlib
import ctypes
import http.client
import json
import os
import pathlib
import re
import socket
import sys
import urllib.parse
from typing import Any, TypedDict

import reach

ENGINE_SOCKET = "/run/docker.sock"
CLONE_NEWNET = 0x40000000
# Covers every connection that a probe tries before it answers.
ANSWER_S = 60
# Labels of Compose, muster and the distribution's images, which differ by design.
OWN_LABELS = ("com.docker.", "muster.", "org.opencontainers.")


class Container(TypedDict):
    """A container of the project, and what the probe in it says."""

    id: str
    service: str
    state: str
    exit_code: int
    # Nothing while the probe does not answer.
    seen: dict[str, Any] | None


class Engine(http.client.HTTPConnection):
    """The API of the host's own Docker Engine."""

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        self.sock.connect(ENGINE_SOCKET)


def get(path: str, **query: object) -> bytes:
    engine = Engine("docker", timeout=ANSWER_S)
    engine.request("GET", f"{path}?{urllib.parse.urlencode(query)}")
    return engine.getresponse().read()


def containers(project: str, service_label: str) -> list[Container]:
    listed = json.loads(get("/containers/json", all=1, filters=json.dumps({"label": [project]})))
    with concurrent.futures.ThreadPoolExecutor(max(len(listed), 1)) as pool:
        return list(pool.map(lambda one: look_into(one["Id"], service_label), listed))


def look_into(container: str, service_label: str) -> Container:
    details = json.loads(get(f"/containers/{container}/json"))
    if "State" not in details:
        return Container(id=container, service="", state="removed", exit_code=0, seen=None)
    state, config = details["State"], details["Config"]
    service = config["Labels"].get(service_label, "")
    seen = ask(state["Pid"], service) if state["Running"] else last_words(container)
    if seen is not None:
        seen["labels"] = {name: text for name, text in config["Labels"].items() if not name.startswith(OWN_LABELS)}
        seen["logging"] = details["HostConfig"]["LogConfig"]
        seen["stop signal"] = config.get("StopSignal") or "SIGTERM"
    return Container(id=container, service=service, state=state["Status"], exit_code=state["ExitCode"], seen=seen)


def ask_all(question: str, *wanted: str) -> list[dict[str, Any] | None]:
    """Asks containers, whose processes are found by the id in the path of their control group."""
    pids: dict[str, int] = {}
    for pid in sorted(int(name) for name in os.listdir("/proc") if name.isdigit()):
        with contextlib.suppress(OSError):
            for container in re.findall("([0-9a-f]{64})$", pathlib.Path(f"/proc/{pid}/cgroup").read_text(), re.M):
                pids.setdefault(container, pid)
    pairs = [one.split("=") for one in wanted]
    with concurrent.futures.ThreadPoolExecutor(max(len(pairs), 1)) as pool:
        return list(pool.map(lambda pair: ask(pids.get(pair[0], 0), pair[1], question), pairs))


def ask(pid: int, service: str, question: str = "look") -> dict[str, Any] | None:
    """Asks a probe from within its network namespace, which only this thread enters."""
    try:
        namespace = os.open(f"/proc/{pid}/ns/net", os.O_RDONLY)
        try:
            if ctypes.CDLL(None, use_errno=True).setns(namespace, CLONE_NEWNET) != 0:
                raise OSError(ctypes.get_errno(), "setns")
        finally:
            os.close(namespace)
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as connection:
            connection.settimeout(ANSWER_S)
            connection.connect(reach.question_address(service))
            connection.sendall(question.encode())
            with connection.makefile("rb") as answer:
                return dict(json.load(answer))
    except (OSError, ValueError):
        return None


def last_words(container: str) -> dict[str, Any] | None:
    """Returns what the probe of a service that has run to completion printed."""
    output = get(f"/containers/{container}/logs", stdout=1, tail=1)
    start = output.find(b"{")
    try:
        return dict(json.loads(output[start:])) if start >= 0 else None
    except ValueError:
        return None


if __name__ == "__main__":
    command, *arguments = sys.argv[1:]
    commands: dict[str, Any] = {
        "containers": containers,
        "ask": ask_all,
        "reach": lambda *targets: reach.all_of(list(targets)),
    }
    print(json.dumps(commands[command](*arguments)))
