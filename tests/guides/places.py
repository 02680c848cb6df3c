"""Where the commands of a guide run: a laptop with lab hosts, or a laptop with whole machines."""

from __future__ import annotations

import abc
import os
import pathlib
import shlex
import shutil
import subprocess
from collections.abc import Mapping

from tests.behave.lab import OUTSIDE, SCRIPTS, Lab
from tests.examples.cluster import IMAGES_MAX_S, eventually
from tests.journeys.machines import Machines, address

# Runs with different names do not disturb each other.
NAME = os.environ.get("MUSTER_LAB_NAME", "guides")
LAPTOP = "laptop"
LAB_IMAGES = ["busybox:1", "nginx:1"]


class Place(abc.ABC):
    """A laptop and the hosts `h1`, `h2`, …. `close` removes them."""

    environment: Mapping[str, str]
    # The laptop's files. The project's folder is below it.
    home: pathlib.Path
    # What stands for a text of a guide here, such as an address.
    replacements: dict[str, str]

    @abc.abstractmethod
    def shell(self, host: str, folder: pathlib.Path, line: str) -> list[str]:
        """Returns the program that runs a line of shell on a host or the laptop."""

    @abc.abstractmethod
    def cut_power(self, host: str) -> None: ...

    @abc.abstractmethod
    def close(self) -> None: ...


class LabHosts(Place):
    """Hosts with a running agent. They see the laptop's files, so they have no disk for `agent install`."""

    def __init__(self, muster: pathlib.Path, results: pathlib.Path) -> None:
        self.lab, self.results = Lab(muster), results
        self.lab.environment["MUSTER_LAB_NAME"] = NAME
        self.scratch = pathlib.Path(self.lab.logs.name)
        self.home = self.scratch / LAPTOP
        (self.scratch / "bin").mkdir()
        (self.scratch / "bin/muster").symlink_to(muster)
        self.environment = self.lab.environment | {"TERM": "xterm"}
        self.replacements = {}
        self.hosts: list[str] = []

    def start(self, n_hosts: int, images: list[str]) -> None:
        """Starts new hosts that belong to no cluster, in place of earlier ones."""
        self.hosts = [f"h{number}" for number in range(1, n_hosts + 1)]
        self.lab.script("lab.sh", "down").success("removing earlier hosts")
        shutil.rmtree(self.home / ".config/muster", ignore_errors=True)
        store = self.lab.script("images.sh", "store", within=IMAGES_MAX_S).success("building images")
        self.lab.environment["MUSTER_LAB_LAYERS"] = f"{store}/layers"
        self.lab.script("lab.sh", "up", str(n_hosts)).success("starting the lab")
        for host in self.hosts:
            for image in [*LAB_IMAGES, *images]:
                archive = f"{store}/{image.replace('/', '_').replace(':', '_')}.tar"
                if self.lab.run(host, "docker", "load", "--quiet", "--input", archive).code != 0:
                    self.lab.script("images.sh", "load", host, image, within=IMAGES_MAX_S).success(image)
            self.start_agent(host)

    def start_agent(self, host: str) -> None:
        self.lab.start(host, "agent", self.lab.muster, "agent")
        eventually(f"the agent of {host} answers", lambda: self.lab.agent_answers(host))

    def form_cluster(self) -> None:
        """Joins the hosts, and gives the laptop a context."""
        muster = self.lab.muster
        self.lab.run("h1", muster, "cluster", "init").success("creating the cluster")
        for host in self.hosts[1:]:
            token = self.lab.run("h1", muster, "access", "token", "create").success("creating a token")
            self.lab.run(host, muster, "cluster", "join", token).success(f"joining {host}")
        eventually("all hosts are alive", lambda: self.lab.n_alive() == len(self.hosts))
        invitation = self.lab.run("h1", muster, "access", "invite", LAPTOP).success("inviting the laptop")
        context = ["env", f"HOME={self.home}", muster, "context"]
        self.lab.run(OUTSIDE, *context, "add", "guides", invitation).success("adding the context")
        self.lab.run(OUTSIDE, *context, "use", "guides").success("selecting the context")

    def shell(self, host: str, folder: pathlib.Path, line: str) -> list[str]:
        variables = [f"HOME={self.scratch / host}", f"PATH={self.scratch}/bin:{self.environment['PATH']}", "USER=anna"]
        if host == LAPTOP:
            # Without a context, `up` would start an agent with this machine's /run. This folder makes that fail.
            variables.append("MUSTER_DATA_DIR=/dev/null/no-agent")
        enter = [str(SCRIPTS / "lab.sh"), "exec", OUTSIDE if host == LAPTOP else host]
        return [*enter, "env", "-C", str(folder), *variables, "bash", "-o", "pipefail", "-c", line]

    def cut_power(self, host: str) -> None:
        self.lab.script("lab.sh", "kill", host).success(f"switching off {host}")

    def close(self) -> None:
        for log in self.scratch.glob("*.log"):
            shutil.copy(log, self.results)
        self.lab.__exit__()


class WholeMachines(Place):
    """Debian with systemd, Docker and SSH, but without muster."""

    def __init__(self, muster: pathlib.Path, results: pathlib.Path, n_hosts: int) -> None:
        self.machines = Machines(muster, results / "machines", tuple(range(1, n_hosts + 1)))
        self.machines.environment["MUSTER_MACHINES_NAME"] = NAME
        self.environment = self.machines.environment | {"TERM": "xterm"}
        self.home = self.machines.results
        self.replacements = {}
        for number in self.machines.numbers:
            self.replacements |= {f"root@h{number}": f"root@{address(number)}", f" h{number}": f" m{number}"}

    def start(self) -> None:
        """Boots new machines, in place of earlier ones."""
        self.machines.control("down").success("removing earlier machines")
        self.machines.control("up", len(self.machines.numbers)).success("booting the machines")

    def copy_program(self, host: str, path: str) -> None:
        with self.machines.program.open("rb") as program:
            copy = self.shell(host, self.home, f"cat >{path} && chmod +x {path}", has_terminal=False)
            subprocess.run(copy, env=self.environment, stdin=program, check=True)

    def shell(self, host: str, folder: pathlib.Path, line: str, has_terminal: bool = True) -> list[str]:
        laptop = [str(SCRIPTS / "machines.sh"), "laptop"]
        if host == LAPTOP:
            return [
                *laptop,
                "env",
                "-C",
                str(folder),
                "bash",
                "-o",
                "pipefail",
                "-c",
                f"PATH={self.home}:$PATH; {line}",
            ]
        login = ["ssh", "-q", "-t" if has_terminal else "-T", f"root@{address(int(host[1:]))}"]
        return [*laptop, *login, f"bash -o pipefail -c {shlex.quote(line)}"]

    def cut_power(self, host: str) -> None:
        self.machines.control("kill", host[1:]).success(f"switching off {host}")

    def close(self) -> None:
        self.machines.__exit__()
