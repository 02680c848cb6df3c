"""The lab for sequences: a slow registry with the actor's images, a laptop, and a Git server."""

from __future__ import annotations

import pathlib
import shutil
import threading

from lab import DOCKER_HOST, MUSTER_HOSTS, OUTSIDE, REPOSITORY, SCRIPTS, Lab, wait_for

HERE = pathlib.Path(__file__).resolve().parent
# The transcript of each sequence, and the logs of the agents.
RESULTS = REPOSITORY / "target/lifecycle"
HOSTS = [*MUSTER_HOSTS, DOCKER_HOST]
# Docker needs no TLS on the loopback, so each host has a proxy there.
REGISTRY_PORT, PUSH_PORT, PULL_PORT = 5600, 5601, 5602
FIRST_IMAGE = f"127.0.0.1:{PULL_PORT}/actor:first"
FOREIGN_IMAGE = f"127.0.0.1:{PULL_PORT}/actor:foreign"
PULL_RATE = 200_000
# Longer than the slack in the comparison of downtime.
PULL_S = 7

# The same files, but the shell's header says that it is for RISC-V.
PUSH_FOREIGN = r"""set -e
mkdir root && docker export "$(docker create "$1")" | tar -xC root
printf '\363' | dd of=root/bin/busybox bs=1 seek=18 conv=notrunc
tar -cf root.tar -C root . && "$3" root.tar "$2" /www/cgi-bin/page
docker push "$2" && docker rmi "$2"
"""
PUSH_TAG = r"""set -e
printf 'FROM %s\nRUN echo %s >/tag && head -c %s /dev/urandom >/padding\n' "$1" "$3" "$4" | docker build -t "$2" -
docker push "$2" && docker rmi "$2"
"""


def for_push(image: str) -> str:
    return image.replace(f":{PULL_PORT}/", f":{PUSH_PORT}/")


class Stage(Lab):
    def __init__(self, muster: pathlib.Path, compose: str) -> None:
        super().__init__(muster)
        self.compose = compose
        # All hosts see this folder.
        self.scratch = pathlib.Path(self.logs.name)
        self.repositories = self.scratch / "git"
        self.environment |= {"HOME": str(self.scratch / "home"), "DOCKER_BUILDKIT": "0"}
        self.environment["MUSTER_LAB_NAME"] += "-lifecycle"
        self.laptop = ["env", f"HOME={self.scratch / 'laptop'}", self.muster]
        self.builds = threading.Lock()

    def __exit__(self, *_: object) -> None:
        for log in self.scratch.glob("*-agent.log"):
            shutil.copy(log, RESULTS)
        super().__exit__()

    def set_up(self) -> None:
        shutil.rmtree(RESULTS, ignore_errors=True)
        RESULTS.mkdir(parents=True)
        for folder in ("git", "home", "laptop"):
            (self.scratch / folder).mkdir()
        self.script("lab.sh", "up", str(len(HOSTS))).success("starting the lab")
        self.start_registry()
        self.push_images()
        self.form_cluster()
        token = self.run(MUSTER_HOSTS[0], self.muster, "access", "invite", "laptop").success("a token")
        for words in (["add", "lab", token], ["use", "lab"]):
            self.run(OUTSIDE, *self.laptop, "context", *words).success("the laptop's context")
        self.start(OUTSIDE, "git", "git", "daemon", "--export-all", f"--base-path={self.repositories}")

    def start_registry(self) -> None:
        settings, server = self.scratch / "registry.yml", f"{self.address(OUTSIDE)}:{REGISTRY_PORT}"
        storage = f"storage: {{ filesystem: {{ rootdirectory: {self.scratch}/registry }} }}"
        settings.write_text(f"version: 0.1\n{storage}\nhttp: {{ addr: '{server}' }}\n")
        self.start(OUTSIDE, "registry", "docker-registry", "serve", settings)
        proxies = [(DOCKER_HOST, PUSH_PORT, float("inf")), *((host, PULL_PORT, PULL_RATE) for host in HOSTS)]
        for host, port, rate in proxies:
            self.start(host, f"proxy-{port}", "python3", "-ISB", SCRIPTS / "slow_proxy.py", port, server, rate)
            request = ["curl", "-fs", f"http://127.0.0.1:{port}/v2/"]
            wait_for("the registry answers", 60, lambda: self.run(host, *request).code == 0)  # noqa: B023

    def push_images(self) -> None:
        self.script("images.sh", "load", DOCKER_HOST, "busybox:1", within=1200).success("loading busybox")
        first = for_push(FIRST_IMAGE)
        self.run(DOCKER_HOST, "docker", "build", "--tag", first, HERE).success("building the actor")
        self.run(DOCKER_HOST, "docker", "push", first).success("pushing the actor")
        self.in_scratch(PUSH_FOREIGN, first, for_push(FOREIGN_IMAGE), SCRIPTS / "foreign.sh")

    def push_tag(self, tag: str) -> str:
        """Returns the name of a new image that no host has."""
        image = FIRST_IMAGE.replace(":first", f":{tag}")
        with self.builds:
            self.in_scratch(PUSH_TAG, for_push(FIRST_IMAGE), for_push(image), tag, PULL_RATE * PULL_S)
        return image

    def in_scratch(self, script: str, *words: object) -> None:
        self.run(DOCKER_HOST, "env", "-C", self.scratch, "sh", "-c", script, "sh", *words).success("pushing an image")
