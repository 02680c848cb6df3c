"""The faults, and their order, which follows from the seed alone."""

from __future__ import annotations

import dataclasses
import pathlib
import random
import time
from collections.abc import Callable, Iterator

from cluster import APP, HOSTS, Cluster

# How often two faults happen at a time.
PAIRS_SHARE = 0.3

# What is done to a host; the third argument is another host, for faults between two.
Action = Callable[[Cluster, str, str], object]


@dataclasses.dataclass(frozen=True)
class Fault:
    """Something that breaks, and is repaired after a while."""

    seconds: tuple[float, float]
    begin: Action
    end: Action


def control(*words: str) -> Action:
    """Returns a command of `lab.sh` in which `H` is the host and `O` the other one."""
    return lambda cluster, host, other: cluster.lab(*({"H": host, "O": other}.get(word, word) for word in words))


def disk(command: str) -> Action:
    return lambda cluster, host, _: cluster.disk(host, command)


def boot(cluster: Cluster, host: str, _: str) -> None:
    cluster.lab("boot", host)
    cluster.start_agent(host)


def kill_container(cluster: Cluster, host: str, _: str) -> None:
    """Kills a page's container, where the host has one."""
    label = f"label=muster.app={APP}"
    command = f"docker ps -q --filter {label} --filter label=muster.service=web | head -n 1 | xargs -r docker kill"
    cluster.run(host, "sh", "-c", command)


def start_agent(cluster: Cluster, host: str, _: str) -> None:
    cluster.start_agent(host)


def nothing(*_: object) -> None:
    pass


FAULTS = {
    "power-cut": Fault((5, 25), control("kill", "H"), boot),
    "cable-cut": Fault((2, 25), control("cut", "H"), control("heal", "H")),
    "partition": Fault((3, 20), control("partition", "H", "O"), control("rejoin", "H", "O")),
    "one-way-partition": Fault((3, 20), control("oneway", "H", "O"), control("rejoin", "H", "O")),
    "agent-killed": Fault((0, 10), control("stop", "H", "agent", "KILL"), start_agent),
    "agent-stopped": Fault((0, 10), control("stop", "H", "agent", "TERM"), start_agent),
    "agent-frozen": Fault((2, 15), control("stop", "H", "agent", "STOP"), control("stop", "H", "agent", "CONT")),
    "docker-killed": Fault((0, 10), control("stop", "H", "dockerd", "KILL"), control("boot", "H")),
    "docker-stopped": Fault((0, 20), control("stop", "H", "dockerd", "TERM"), control("boot", "H")),
    "docker-frozen": Fault((2, 15), control("stop", "H", "dockerd", "STOP"), control("stop", "H", "dockerd", "CONT")),
    "container-killed": Fault((0, 0), kill_container, nothing),
    "disk-full": Fault((5, 20), disk("fill"), disk("clear")),
    "disk-slow": Fault((5, 20), disk("slow"), disk("fast")),
}

# What this machine cannot do, with the reason.
LEFT_OUT = {} if pathlib.Path("/sys/fs/cgroup/blkio").is_dir() else {"disk-slow": "it needs cgroup v1"}


@dataclasses.dataclass(frozen=True)
class Strike:
    """One fault at one host."""

    fault: str
    host: str
    other: str
    seconds: float

    def happen(self, cluster: Cluster) -> None:
        """Breaks something, and repairs it when its time is over."""
        fault = FAULTS[self.fault]
        fault.begin(cluster, self.host, self.other)
        time.sleep(self.seconds)
        fault.end(cluster, self.host, self.other)

    def __str__(self) -> str:
        where = f"{self.host}-{self.other}" if "partition" in self.fault else self.host
        return f"{self.fault} {where} {self.seconds:.0f} s"


def sequence(seed: int, names: list[str]) -> Iterator[list[Strike]]:
    """Returns endless strikes: one, or two on different hosts at the same time."""
    rng = random.Random(seed)
    while True:
        n = 2 if rng.random() < PAIRS_SHARE else 1
        hosts = rng.sample(HOSTS, n)
        yield [strike(rng, rng.choice(names), host) for host in hosts]


def strike(rng: random.Random, name: str, host: str) -> Strike:
    other = rng.choice([one for one in HOSTS if one != host])
    return Strike(name, host, other, round(rng.uniform(*FAULTS[name].seconds), 1))
