"""The labs: hosts with Docker, and the cluster of `tests/lab/kubernetes.sh`. Knows nothing of Compose files."""

from __future__ import annotations

import contextlib
import http.client
import json
import os
import pathlib
import socket
from typing import Any

import lab
from lab import Done, Lab

HOST = "h1"
CONTAINERD = ["ctr", "--address", "/run/cri/containerd.sock", "--namespace", "k8s.io"]
# Saves CPU time in Go programs that end within seconds.
SHORT_LIVED = ["GOGC=800", "GOMAXPROCS=1"]
# Includes the download of Kubernetes.
START_S = 1200


class DockerHost(Lab):
    """One host for Docker Compose. Each is a lab of its own, so that all have the same name and address."""

    def __init__(self, muster: pathlib.Path, number: int) -> None:
        super().__init__(muster)
        self.environment["MUSTER_LAB_NAME"] += f"-{number}"

    def set_up(self) -> None:
        self.script("lab.sh", "up", "1").success("starting the lab")
        self.build_image(HOST)
        self.start_surroundings([HOST])


class Node(Lab):
    """Kubernetes with one node. `MUSTER_KUBERNETES` names a running cluster of any size, which is left running."""

    def __init__(self, muster: pathlib.Path) -> None:
        super().__init__(muster)
        self.borrowed = os.environ.get("MUSTER_KUBERNETES")
        name = self.borrowed or f"{self.environment['MUSTER_LAB_NAME']}-node"
        # Downloads may need the user's proxy.
        self.environment = {**os.environ, **self.environment, "MUSTER_LAB_NAME": name}
        self.socket = ""
        self.hosts: list[str] = []
        self.started: list[tuple[str, str]] = []
        self.namespaces: set[str] = set()
        self.images: set[str] = set()

    def __enter__(self) -> Node:
        try:
            self.set_up()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        for name in list(self.namespaces):
            with contextlib.suppress(OSError):
                self.delete_namespace(name)
        # Ends the projects that still run, at their next request.
        self.socket = ""
        for host, name in self.started:
            self.script("lab.sh", "stop", host, name)
        if not self.borrowed:
            self.script("kubernetes.sh", "down").success("removing Kubernetes")
        self.logs.cleanup()

    def set_up(self) -> None:
        if not self.borrowed:
            self.script("kubernetes.sh", "down").success("removing an earlier Kubernetes")
            self.script("kubernetes.sh", "up", within=START_S).success("starting Kubernetes")
        self.build_image(HOST)
        self.script("kubernetes.sh", "import", lab.IMAGE, within=START_S).success("importing the probe's image")
        self.socket = self.script("kubernetes.sh", "socket").success("finding the API")
        self.hosts = [node["metadata"]["name"] for node in self.api("GET", "/api/v1/nodes")["items"]]
        self.start_surroundings(self.hosts)

    def start(self, host: str, name: str, *words: object) -> None:
        super().start(host, f"behave-{name}", *words)
        self.started.append((host, f"behave-{name}"))

    def exec(self, *words: object) -> Done:
        return self.script("kubernetes.sh", "exec", "env", *SHORT_LIVED, *map(str, words))

    def tag(self, images: set[str]) -> None:
        """Gives the probe's image further names."""
        if new := images - self.images:
            command = [*CONTAINERD, "images", "tag", "--force", f"docker.io/library/{lab.IMAGE}", *new]
            for host in self.hosts:
                self.run(host, *command).success("tagging the probe's image")
            self.images |= new

    def create_namespace(self, name: str, is_pinned: bool) -> None:
        """Creates a namespace. All pods of a pinned one run on the first node."""
        selector = {"scheduler.alpha.kubernetes.io/node-selector": f"kubernetes.io/hostname={HOST}"}
        self.namespaces.add(name)
        self.api(
            "POST", "/api/v1/namespaces", {"metadata": {"name": name, "annotations": selector if is_pinned else {}}}
        )

    def delete_namespace(self, name: str) -> None:
        self.request("DELETE", f"/api/v1/namespaces/{name}")
        self.namespaces.discard(name)

    def request(self, method: str, path: str, body: object = None) -> tuple[int, bytes]:
        connection = http.client.HTTPConnection("localhost")
        connection.sock = socket.socket(socket.AF_UNIX)
        with contextlib.closing(connection):
            connection.sock.settimeout(lab.COMMAND_MAX_S)
            connection.sock.connect(self.socket)
            connection.request(method, path, json.dumps(body) if body else None, {"Content-Type": "application/json"})
            response = connection.getresponse()
            return response.status, response.read()

    def api(self, method: str, path: str, body: object = None) -> Any:
        """Returns the answer to a request that must succeed."""
        status, answer = self.request(method, path, body)
        if status >= 300:
            raise RuntimeError(f"{method} {path}: status {status}: {answer[:300]!r}")
        return json.loads(answer)
