"""A cluster of three hosts in a lab of its own, and an App that runs there. Everything goes through `lab.sh`."""

from __future__ import annotations

import json
import os
import pathlib
import subprocess
import time

HERE = pathlib.Path(__file__).resolve().parent
SCRIPTS = HERE.parent / "lab"
REPOSITORY = SCRIPTS.parent.parent

APP = "chaos"
HOSTS = ["h1", "h2", "h3"]
OUTSIDE = "outside"
IMAGES = ["busybox:1", "python:3.11-slim", "redis:7"]
# How many containers of each service run on all hosts together.
CONTAINERS = {"web": 4, "everywhere": 3, "db": 1}

COMMAND_MAX_S = 120
# Images are built the first time.
IMAGES_MAX_S = 1200


class Failed(Exception):
    """A command that must succeed did not."""


class Cluster:
    """A context manager: the hosts are gone when it ends."""

    def __init__(self, muster: pathlib.Path, logs: pathlib.Path) -> None:
        self.muster, self.logs = str(muster), logs
        self.environment = os.environ | {"MUSTER_LAB_NAME": os.environ.get("MUSTER_LAB_NAME", "chaos"), "NO_COLOR": "1"}

    def __enter__(self) -> Cluster:
        self.remove()
        try:
            self.create()
        except BaseException:
            self.remove()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.remove()

    def create(self) -> None:
        self.lab("up", str(len(HOSTS)))
        for host in HOSTS:
            self.script("images.sh", "load", host, *IMAGES, within=IMAGES_MAX_S)
            self.start_agent(host)
        self.gather()
        self.run("h1", self.muster, "-f", str(HERE / "compose.yaml"), "up")

    def remove(self) -> None:
        self.lab("down")

    def script(self, name: str, *words: str, within: float = COMMAND_MAX_S) -> str:
        """Runs a script of the lab and returns its output."""
        command = ["timeout", "--kill-after=5", str(within), str(SCRIPTS / name), *words]
        done = subprocess.run(command, env=self.environment, stdin=subprocess.DEVNULL, capture_output=True, check=False)
        if done.returncode != 0:
            errors = done.stderr.decode(errors="replace").strip()[-500:]
            raise Failed(f"`{name} {' '.join(words)}`: exit code {done.returncode}: {errors}")
        return done.stdout.decode(errors="replace").strip()

    def lab(self, *words: str) -> str:
        return self.script("lab.sh", *words)

    def run(self, host: str, *words: str) -> str:
        """Runs a program in a host."""
        return self.lab("exec", host, *words)

    def disk(self, host: str, *words: str) -> None:
        self.run(host, str(HERE / "disk.sh"), *words)

    def start_agent(self, host: str) -> None:
        """Starts the agent of a host, with a disk of its own."""
        self.disk(host, "mount")
        log = str(self.logs / f"{host}.log")
        self.lab("spawn", host, "agent", log, str(HERE / "disk.sh"), "run", self.muster, "agent")

    def gather(self) -> None:
        """Makes one cluster of all hosts."""
        for host in HOSTS:
            self.run(host, "timeout", "30", "sh", "-c", "until test -S /run/muster.sock; do sleep 0.1; done")
        self.run(HOSTS[0], self.muster, "init")
        for host in HOSTS[1:]:
            self.run(host, self.muster, "join", self.run(HOSTS[0], self.muster, "token", "create"))

    def trouble(self) -> str:
        """Returns the first thing that is not as it should be, or an empty text."""
        try:
            for host in HOSTS:
                nodes = json.loads(self.run(host, self.muster, "nodes", "--json"))
                away = [node["name"] for node in nodes if node["liveness"] != "alive"]
                if away or len(nodes) != len(HOSTS):
                    return f"{host} does not see {', '.join(away) or 'every host'}"
                if not json.loads(self.run(host, self.muster, "ps", "--json", "-p", APP))["settled"]:
                    return f"`{APP}` is not settled for {host}"
            services = "\n".join(
                self.run(host, "docker", "ps", "--format", '{{.Label "muster.service"}}') for host in HOSTS
            ).split()
        except Failed as error:
            return str(error)
        running = {service: services.count(service) for service in CONTAINERS}
        return "" if running == CONTAINERS else f"containers that run: {running}"

    def recover(self, within: float) -> tuple[float, str]:
        """Waits until all is well. Returns the seconds that it took, and what is still wrong after `within`."""
        began = time.monotonic()
        while (trouble := self.trouble()) and time.monotonic() < began + within:
            time.sleep(0.5)
        return time.monotonic() - began, trouble
