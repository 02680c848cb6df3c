"""The hosts that files run on: three with muster, one with Docker alone, and a client outside.

Everything is done through `tests/lab/lab.sh`; this module knows nothing of Compose files.
"""

from __future__ import annotations

import dataclasses
import json
import os
import pathlib
import resource
import subprocess
import tempfile
import time
from collections.abc import Callable
from typing import Any

HERE = pathlib.Path(__file__).resolve().parent
REPOSITORY = HERE.parent.parent
SCRIPTS = REPOSITORY / "tests/lab"
PROBE = HERE / "probe"

DOCKER_HOST = "h4"
MUSTER_HOSTS = ["h1", "h2", "h3"]
OUTSIDE = "outside"
# What containers find out there by name.
OUTSIDE_NAME = "outside.test"

IMAGE = "muster-probe:1"
BASE_IMAGE = "python:3.11-slim"
# Users that official images create and that Compose files name.
USERS = "postgres mysql redis valkey mongodb node nginx grafana elasticsearch rabbitmq app".split()
SYSTEM_USERS = {"root", "daemon", "bin", "www-data", "nobody"}

# A host's own, unlike most of its paths: what is there is on this host alone.
PRIVATE = pathlib.PurePosixPath("/run/behave")
# Where every probe listens, those on the hosts and outside included.
BASE_PORT = 27001

COMMAND_MAX_S = 180
CAP_SYS_RESOURCE = 24


@dataclasses.dataclass(frozen=True)
class Done:
    """How a command ended."""

    code: int
    output: str
    errors: str

    def success(self, what: str) -> str:
        """Returns the output of a command that must succeed."""
        if self.code != 0:
            raise RuntimeError(f"{what}: exit code {self.code}: {self.errors.strip()[-500:]}")
        return self.output.strip()


class Lab:
    """Four hosts under a name of their own. A context manager: the hosts are gone when it ends."""

    def __init__(self, muster: pathlib.Path) -> None:
        self.muster = str(muster)
        self.logs = tempfile.TemporaryDirectory(prefix="behave-logs-")
        kept = ("PATH", "HOME", "TMPDIR", "MUSTER_LAB_DIR", "MUSTER_LAB_NET", "MUSTER_IMAGE_CACHE")
        self.environment = {name: os.environ[name] for name in kept if name in os.environ}
        self.environment |= {"MUSTER_LAB_NAME": os.environ.get("MUSTER_LAB_NAME", "behave"), "NO_COLOR": "1"}
        self.addresses: dict[str, str] = {}

    def __enter__(self) -> Lab:
        self.script("lab.sh", "down").success("removing an earlier lab")
        try:
            self.set_up()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.script("lab.sh", "down").success("removing the lab")
        self.logs.cleanup()

    def set_up(self) -> None:
        self.script("lab.sh", "up", "4").success("starting the lab")
        self.build_image(DOCKER_HOST)
        self.copy_image()
        self.form_cluster()
        self.start_surroundings([*MUSTER_HOSTS, DOCKER_HOST])

    def start_surroundings(self, hosts: list[str]) -> None:
        """Starts what containers can reach beyond their project."""
        for host in [*hosts, OUTSIDE]:
            self.start_listener(host)
        self.start(OUTSIDE, "resolver", "python3", "-ISB", PROBE / "resolver.py", OUTSIDE_NAME, self.address(OUTSIDE))

    def start(self, host: str, name: str, *words: object) -> None:
        """Starts a program in the background of a host."""
        log = f"{self.logs.name}/{host}-{name}.log"
        self.script("lab.sh", "spawn", host, name, log, *map(str, words)).success(f"starting the {name} of {host}")

    def script(self, name: str, *words: str, within: float = COMMAND_MAX_S) -> Done:
        """Runs a script of the lab."""
        command = [str(SCRIPTS / name), *words]
        try:
            done = subprocess.run(
                command,
                env=self.environment,
                stdin=subprocess.DEVNULL,
                capture_output=True,
                timeout=within,
                check=False,
            )
        except subprocess.TimeoutExpired as error:
            return Done(124, "", f"not finished after {within:.0f} s: {(error.stderr or b'').decode(errors='replace')}")
        return Done(done.returncode, done.stdout.decode(errors="replace"), done.stderr.decode(errors="replace"))

    def run(self, host: str, *words: object, within: float = COMMAND_MAX_S) -> Done:
        """Runs a program in a host. The program is ended with its children when the time is over."""
        limited = ["timeout", "--kill-after=5", f"{within:.0f}", *map(str, words)]
        return self.script("lab.sh", "exec", host, *limited, within=within + 10)

    def address(self, host: str) -> str:
        if host not in self.addresses:
            self.addresses[host] = self.script("lab.sh", "addr", host).success("the address of a host")
        return self.addresses[host]

    def build_image(self, host: str) -> None:
        self.script("images.sh", "load", host, BASE_IMAGE, within=1200).success(f"loading {BASE_IMAGE}")
        build = ["docker", "build", "--quiet", "--build-arg", f"USERS={' '.join(USERS)}", "--tag", IMAGE, PROBE]
        self.run(host, "env", "DOCKER_BUILDKIT=0", *build).success("building the probe's image")

    def copy_image(self) -> None:
        with tempfile.TemporaryDirectory(prefix="behave-image-") as folder:
            archive = f"{folder}/image.tar"
            self.run(DOCKER_HOST, "docker", "save", "--output", archive, IMAGE).success("saving the probe's image")
            for host in MUSTER_HOSTS:
                self.run(host, "docker", "load", "--quiet", "--input", archive).success("loading the probe's image")

    def form_cluster(self) -> None:
        for host in MUSTER_HOSTS:
            self.start(host, "agent", self.muster, "agent")
            wait_for(f"the agent of {host} answers", 30, lambda: self.agent_answers(host))  # noqa: B023
        first, *others = MUSTER_HOSTS
        self.run(first, self.muster, "cluster", "init").success("muster cluster init")
        for host in others:
            token = self.run(first, self.muster, "access", "token", "create").success("muster access token create")
            self.run(host, self.muster, "cluster", "join", token).success("muster cluster join")
        wait_for("all hosts are members", 30, lambda: self.n_alive() == len(MUSTER_HOSTS))

    def agent_answers(self, host: str) -> bool:
        """Returns whether the agent answers, which says that there is no cluster yet."""
        return "/run/muster.sock" not in self.run(host, self.muster, "host", "ls").errors

    def n_alive(self) -> int:
        done = self.run(MUSTER_HOSTS[0], self.muster, "host", "ls", "--json")
        return done.output.replace(" ", "").count('"liveness":"alive"')

    def start_listener(self, host: str) -> None:
        """Starts a probe beside the containers, to see who reaches the host itself."""
        name = "outside" if host == OUTSIDE else "the host"
        settings = {"service": name, "tcp": [BASE_PORT], "udp": [], "first": [], "ends": False}
        self.start(host, "listener", "env", f"PROBE={json.dumps(settings)}", "python3", "-ISB", PROBE / "probe.py")

    def look(self, host: str, *words: object) -> Any:
        """Runs `probe/look.py` in a host and returns its answer."""
        done = self.run(host, "python3", "-SB", PROBE / "look.py", *words)
        return json.loads(done.success(f"looking at {host}"))


@dataclasses.dataclass(frozen=True)
class Means:
    """What containers of the lab can be given; a machine may lack some of it."""

    n_cpus: int
    # Hard limits, which only a privileged dockerd can raise.
    limits: dict[str, int]
    has_all_capabilities: bool
    resolver: str

    @staticmethod
    def of(lab: Lab) -> Means:
        """The lab's engines have the limits and capabilities of whoever starts the lab."""
        names = [name for name in dir(resource) if name.startswith("RLIMIT_")]
        limits = {name[7:].lower(): resource.getrlimit(getattr(resource, name))[1] for name in names}
        status = pathlib.Path("/proc/self/status").read_text()
        bounding = int(status.split("CapBnd:")[1].split()[0], 16)
        return Means(os.cpu_count() or 1, limits, bool(bounding >> CAP_SYS_RESOURCE & 1), lab.address(OUTSIDE))


def compose_program() -> str:
    """Returns the path of Docker Compose, or exits if it cannot be fetched."""
    path = subprocess.run([SCRIPTS / "peer.sh"], stdout=subprocess.PIPE, text=True, check=False).stdout.strip()
    if not path:
        print("behave: Docker Compose is missing; install micromamba, which fetches it")
        raise SystemExit(77)
    return path


def wait_for(what: str, within: float, condition: Callable[[], bool]) -> None:
    """Returns as soon as the condition holds; raises when it does not within some seconds."""
    deadline = time.monotonic() + within
    while not condition():
        if time.monotonic() > deadline:
            raise RuntimeError(f"not within {within:.0f} s: {what}")
        time.sleep(0.1)
