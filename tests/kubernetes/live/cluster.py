"""The cluster of tests/lab/kubernetes.sh. This module knows nothing of Compose files."""

from __future__ import annotations

import contextlib
import http.client
import json
import os
import pathlib
import socket
import subprocess
import threading
from collections.abc import Iterator, Mapping
from typing import Any

REPOSITORY = pathlib.Path(__file__).resolve().parents[3]
SCRIPT = REPOSITORY / "tests/lab/kubernetes.sh"
# These only end a test that hangs.
COMMAND_MAX_S = 900
REQUEST_MAX_S = 60


class Failure(Exception):
    """A command failed, or a result is not the expected one."""


def run(*words: object, folder: pathlib.Path = REPOSITORY, variables: Mapping[str, str] | None = None) -> str:
    """Returns the output of a command that must succeed."""
    command = [str(word) for word in words]
    inherited = {name: it for name, it in os.environ.items() if name in ("PATH", "HOME") or name.startswith("MUSTER_")}
    done = subprocess.run(
        ["timeout", "--kill-after=5", str(COMMAND_MAX_S), *command],
        cwd=folder,
        env={**inherited, "NO_COLOR": "1", **(variables or {})},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        errors="replace",
    )
    if done.returncode != 0:
        output = done.stdout[-1500:] + done.stderr[-1500:]
        raise Failure(f"exit code {done.returncode} from {' '.join(command)[:400]}\n{output}")
    return done.stdout.strip()


class Cluster:
    """A running cluster, which cases share."""

    def __init__(self) -> None:
        self.socket = run(SCRIPT, "socket")
        self.registry = run(SCRIPT, "registry")
        self.kubeconfig = run(SCRIPT, "exec", "sh", "-c", 'cat "$KUBECONFIG"')
        self.stopping = threading.Event()
        self.loading = threading.Lock()
        self.images = {"busybox:1", "busybox:1.37"}

    def load(self, image: str) -> None:
        """Puts an image of the lab on the nodes, once."""
        if image in self.images:
            return
        with self.loading:
            if image not in self.images:
                run(SCRIPT, "load", image)
                self.images.add(image)

    def run_on(self, node: str, *words: str) -> str:
        name = os.environ.get("MUSTER_KUBERNETES") or os.environ["MUSTER_LAB_NAME"]
        return run(SCRIPT.with_name("lab.sh"), "exec", node, *words, variables={"MUSTER_LAB_NAME": name})

    def request(self, method: str, path: str, body: object = None) -> str:
        """Calls the API. Polling with kubectl would take most of the CPU time."""
        with contextlib.closing(http.client.HTTPConnection("localhost")) as connection:
            connection.sock = socket.socket(socket.AF_UNIX)
            connection.sock.settimeout(REQUEST_MAX_S)
            connection.sock.connect(self.socket)
            content = None if body is None else json.dumps(body)
            kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
            connection.request(method, path, content, {"Content-Type": kind})
            response = connection.getresponse()
            text = response.read().decode(errors="replace")
        if response.status >= 300:
            raise Failure(f"{method} {path}: {text[:400]}")
        return text

    def items(self, path: str) -> list[Any]:
        return list(json.loads(self.request("GET", path))["items"])


@contextlib.contextmanager
def running(n_nodes: int) -> Iterator[Cluster]:
    """Yields the cluster that MUSTER_KUBERNETES names, or a new one."""
    if os.environ.get("MUSTER_KUBERNETES"):
        yield Cluster()
        return
    os.environ.setdefault("MUSTER_LAB_NAME", "test-kubernetes")
    run(SCRIPT, "down")
    # The pipe closes when this process ends, even if it is killed.
    remove = ["sh", "-c", 'cat >/dev/null; exec "$0" down', str(SCRIPT)]
    with subprocess.Popen(remove, stdin=subprocess.PIPE, start_new_session=True):
        subprocess.run([SCRIPT, "up", str(n_nodes)], check=True)
        yield Cluster()
