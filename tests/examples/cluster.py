"""A cluster of three lab hosts with a copy of one example. It knows nothing about what the example does."""

from __future__ import annotations

import json
import os
import pathlib
import shutil
import time
from collections.abc import Callable
from typing import Any

from tests.behave.lab import BASE_IMAGE, MUSTER_HOSTS, OUTSIDE, REPOSITORY, Lab, wait_for

# Only reached when something is broken, or on a very busy machine.
WAIT_MAX_S = 300
# The first run builds the lab's images.
IMAGES_MAX_S = 1200
POLL_S = 0.5


class Cluster(Lab):
    """A context manager. When it ends, the hosts are gone and their logs are in `results`."""

    def __init__(self, muster: pathlib.Path, example: str, results: pathlib.Path, images: list[str]) -> None:
        super().__init__(muster)
        self.environment["MUSTER_LAB_NAME"] = os.environ.get("MUSTER_LAB_NAME", "examples")
        self.results, self.images = results, images
        # All hosts see this folder.
        self.scratch = pathlib.Path(self.logs.name)
        self.project = self.scratch / example
        shutil.copytree(REPOSITORY / "compose-examples" / example, self.project)
        # Scripts of the examples find `muster` in the path.
        (self.scratch / "bin").mkdir()
        (self.scratch / "bin/muster").symlink_to(muster)
        self.environment["PATH"] = f"{self.scratch}/bin:{self.environment['PATH']}"
        # Where commands run, and images are built.
        self.host = MUSTER_HOSTS[0]
        # For the Compose file.
        self.variables: dict[str, object] = {}

    def __enter__(self) -> Cluster:
        shutil.rmtree(self.results, ignore_errors=True)
        self.results.mkdir(parents=True)
        self.script("lab.sh", "down").success("removing an earlier lab")
        try:
            self.script("lab.sh", "up", str(len(MUSTER_HOSTS))).success("starting the lab")
            for host in MUSTER_HOSTS:
                self.script("images.sh", "load", host, BASE_IMAGE, *self.images, within=IMAGES_MAX_S).success("images")
            self.form_cluster()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        for log in self.scratch.glob("*.log"):
            shutil.copy(log, self.results)
        super().__exit__()

    def in_project(self, *words: object, within: float = WAIT_MAX_S) -> str:
        """Runs a command that must succeed in the example's folder. Returns its output."""
        variables = [f"{name}={value}" for name, value in self.variables.items()]
        done = self.run(self.host, "env", "-C", self.project, *variables, *words, within=within)
        line = " ".join(map(str, words))
        with (self.scratch / "commands.log").open("a") as log:
            log.write(f"{time.strftime('%T')} {self.host}$ {line}\n{done.errors}{done.output}")
        return done.success(f"`{line}`")

    def command(self, *words: object) -> str:
        return self.in_project("muster", *words)

    def query(self, *words: object) -> Any:
        return json.loads(self.command(*words, "--json"))

    def curl(self, site: str, path: str, *options: object) -> str:
        """Sends a request that must succeed to a site such as `http://shop.localhost`, from outside the cluster."""
        route = ["--connect-to", f"::{self.address(self.host)}:"]
        return self.run(OUTSIDE, "curl", "-fsS", *route, *options, site + path).success(f"requesting {site}{path}")

    def hosts_of(self, service: str) -> list[str]:
        """Returns the host of each running container of a service, according to Docker."""
        listing = ["docker", "ps", "--quiet", "--filter", f"label=muster.service={service}"]
        return [host for host in MUSTER_HOSTS for _ in self.run(host, *listing).output.split()]

    def cut_power(self, host: str) -> None:
        """Switches a host off. Further commands run on another one."""
        self.script("lab.sh", "kill", host).success(f"switching off {host}")
        self.host = next(other for other in MUSTER_HOSTS if other != host)


def eventually(what: str, condition: Callable[[], object]) -> None:
    """Waits for a condition. Polls slowly, because the hosts share their cores with the test."""

    def holds() -> bool:
        if condition():
            return True
        time.sleep(POLL_S)
        return False

    wait_for(what, WAIT_MAX_S, holds)


def check(holds: object, finding: str) -> None:
    """Prints a finding, or fails the test with it."""
    if not holds:
        raise AssertionError(f"check failed: {finding}")
    print(f"  {finding}", flush=True)
