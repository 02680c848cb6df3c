"""The lab for sequences of commands: creates it, causes faults and observes it. It judges nothing.

Observations read sockets and disks directly, which costs much less than starting programs in the hosts.
"""

from __future__ import annotations

import contextlib
import ctypes
import http.client
import json
import os
import pathlib
import re
import socket
import subprocess
import time
from collections.abc import Callable
from typing import Any

from cluster import HERE, HOSTS, IMAGES_MAX_S, OUTSIDE, REPOSITORY, Cluster, Failed
from facts import App, Confirmation, Container, Observation, Write
from steps import APPS, VARIANTS

RECEIVER_PORT = 9000
ARCHIVES = ["busybox_1.tar", "restic_restic_0.18.1.tar"]
# The file is sparse, and filling it only reserves blocks.
DOCKER_DISK_BYTES = 8 << 30
VOLUMES = "/var/lib/docker/volumes"
POLL_INTERVAL_S = 0.5
REQUEST_MAX_S = 20
CLONE_NEWNS = 0x20000


def use_private_mounts() -> None:
    """Makes the disks that this process mounts disappear with it, however it ends."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNS) != 0:
        raise Failed(f"cannot create a mount namespace: {os.strerror(ctypes.get_errno())}")
    subprocess.run(["mount", "--make-rprivate", "/"], check=True)


def wait_until(condition: Callable[[], object], within: float, interval: float = POLL_INTERVAL_S) -> bool:
    """Returns whether the condition became true in time. A request that fails counts as false."""
    deadline = time.monotonic() + within
    while True:
        with contextlib.suppress(Failed):
            if condition():
                return True
        if time.monotonic() > deadline:
            return False
        time.sleep(interval)


class Hosts(Cluster):
    """Three hosts without apps, with a backup repository, and each with a disk for Docker that can be filled."""

    def __init__(self, muster: pathlib.Path, logs: pathlib.Path) -> None:
        super().__init__(muster, logs)
        parent = pathlib.Path(os.environ.get("MUSTER_LAB_DIR", REPOSITORY / ".lab")).resolve()
        self.folder = parent / self.environment["MUSTER_LAB_NAME"]
        self.reports = logs / "writes.log"
        self.addresses: dict[str, str] = {}
        # Process 1 of each host that is switched on.
        self.pids: dict[str, str] = {}

    def create(self) -> None:
        store = pathlib.Path(self.script("images.sh", "store", within=IMAGES_MAX_S))
        for host in HOSTS:
            disk, image = self.docker_disk(host), self.folder / f"{host}.disk"
            disk.mkdir(parents=True)
            image.touch()
            os.truncate(image, DOCKER_DISK_BYTES)
            subprocess.run(["mkfs.ext4", "-q", "-m0", "-N20000", "-O^has_journal", image], check=True)
            subprocess.run(["mount", "-o", "loop", image, disk], check=True)
            subprocess.run(["cp", "-a", f"{store}/layers/.", disk], check=True)
        self.lab("up", str(len(HOSTS)))
        self.read_status()
        self.reports.write_text("")
        receiver = ["python3", "-ISB", str(HERE / "receiver.py"), str(RECEIVER_PORT)]
        self.lab("spawn", OUTSIDE, "receiver", str(self.reports), *receiver)
        for host in HOSTS:
            for archive in ARCHIVES:
                self.run(host, "docker", "load", "--quiet", "--input", str(store / archive))
            self.start_agent(host)
        self.gather()
        repository, password = self.folder / "backups", self.folder / "password"
        repository.mkdir()
        password.write_text("only for this lab\n")
        settings = [str(repository), "--password-file", str(password), "--no-schedule"]
        self.run(HOSTS[0], self.muster, "backup", "set", *settings)

    def remove(self) -> None:
        for disk in filter(os.path.ismount, map(self.docker_disk, HOSTS)):
            subprocess.run(["umount", "--lazy", disk], check=True)
        super().remove()

    def docker_disk(self, host: str) -> pathlib.Path:
        return self.folder / host / "docker"

    def read_status(self) -> None:
        rows = [line.split() for line in self.lab("status", "--all").splitlines()]
        self.addresses = {host: address for host, address, _, _ in rows}
        self.pids = {host: pid for host, _, power, pid in rows if power == "up" and host != OUTSIDE}

    def begin_fault(self, kind: str, host: str) -> None:
        if kind == "power-cut":
            self.lab("kill", host)
            self.read_status()
        elif kind == "partition":
            # Clients outside still reach the host, so its writes are confirmed.
            for other in set(HOSTS) - {host}:
                self.lab("partition", host, other)
        elif kind == "hang":
            self.lab("stop", host, "agent", "STOP")
        elif kind == "fill-state":
            self.disk(host, "fill")
        elif kind == "lose-volumes":
            self.run(host, "mount", "-t", "tmpfs", "-o", "ro", "none", VOLUMES)
        else:
            self.fill_docker_disk(host)

    def fill_docker_disk(self, host: str) -> None:
        if not os.path.ismount(self.docker_disk(host)):
            raise Failed(f"Docker on {host} has no file system of its own")
        with open(self.docker_disk(host) / "ballast", "wb") as ballast, contextlib.suppress(OSError):
            os.posix_fallocate(ballast.fileno(), 0, DOCKER_DISK_BYTES)

    def end_fault(self, kind: str, host: str) -> None:
        if kind == "power-cut":
            self.lab("boot", host)
            self.start_agent(host)
            self.read_status()
        elif kind == "partition":
            for other in set(HOSTS) - {host}:
                self.lab("rejoin", host, other)
        elif kind == "hang":
            self.lab("stop", host, "agent", "CONT")
        elif kind == "fill-state":
            self.disk(host, "clear")
        elif kind == "lose-volumes":
            self.run(host, "umount", "--lazy", VOLUMES)
        else:
            (self.docker_disk(host) / "ballast").unlink()

    def get(self, host: str, server: str, path: str) -> Any:
        """Returns the JSON that `docker` or `muster` on a host answers, or `None` for what does not exist."""
        connection = http.client.HTTPConnection("localhost")
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.settimeout(REQUEST_MAX_S)
        try:
            connection.sock.connect(f"/proc/{self.pids[host]}/root/run/{server}.sock")
            connection.request("GET", path)
            response = connection.getresponse()
            body = response.read()
        except (OSError, http.client.HTTPException) as error:
            raise Failed(f"{server} on {host} does not answer `{path}`: {error}") from error
        finally:
            connection.close()
        if response.status not in (200, 404):
            raise Failed(f"{server} on {host} answers `{path}` with {response.status}: {body[:300]!r}")
        return json.loads(body) if response.status == 200 else None

    def nodes(self, host: str) -> dict[str, dict[str, Any]]:
        return {node["name"]: node for node in self.get(host, "muster", "/v1/nodes") or []}

    def revisions(self, host: str) -> dict[str, Any]:
        return {app: self.get(host, "muster", f"/v1/apps/{app}/revision") for app in APPS}

    def versions(self, host: str, app: str) -> frozenset[int]:
        """Returns the versions of the last three revisions of an app: enough for an update and its rollback."""
        current = self.revisions(host)[app]
        numbers = range(max(1, current["sequence"] - 2), current["sequence"] + 1) if current else []
        apps = [_app(app, self.get(host, "muster", f"/v1/apps/{app}/revisions/{n}")) for n in numbers]
        return frozenset(one.version for one in apps if one)

    def apps(self, host: str) -> dict[str, App]:
        return {name: app for name, revision in self.revisions(host).items() if (app := _app(name, revision))}

    def confirmations(self, n_known: int) -> list[Confirmation]:
        hosts = {address: host for host, address in self.addresses.items()}
        rows = [line.split() for line in self.reports.read_text().split("\n")[n_known:-1]]
        return [
            Confirmation(Write(volume, writer, int(number)), app, service, hosts[address], float(at), why == "stopping")
            for at, address, app, service, volume, writer, number, why in rows
        ]

    def copies(self) -> dict[tuple[str, str], frozenset[Write]]:
        found = {}
        for host in HOSTS:
            for data in self.docker_disk(host).glob("volumes/*/_data"):
                # A standby copy has a folder for each volume. It only counts after its first complete update.
                logs = [pathlib.Path(folder, "log") for folder, _, names in os.walk(data) if "log" in names]
                if data.parent.suffix == ".standby" and not (data.parent / "muster-journal/state").exists():
                    logs = []
                found[host, data.parent.name] = frozenset().union(*(_read(log) or frozenset() for log in logs))
        return found

    def has_paused(self) -> bool:
        """Returns true if a container is paused on any host."""
        lists = (self.get(host, "docker", "/containers/json") for host in self.pids)
        return any(one["State"] == "paused" for listed in lists for one in listed)

    def containers(self) -> list[Container]:
        found = []
        for host, pid in self.pids.items():
            # With a full disk, the list can lack the state of a container that has started.
            listed = self.get(host, "docker", "/containers/json?all=1")
            for one in (one for one in listed if one["Labels"].get("muster.service") == "db"):
                details = self.get(host, "docker", f"/containers/{one['Id']}/json")
                if not details or not details["State"]["Pid"]:
                    continue
                root = pathlib.Path(f"/proc/{pid}/root/proc/{details['State']['Pid']}/root")
                reads = _read(root / "data/log")
                # Tells a container without the file from one that has just ended.
                if reads is not None or os.path.isdir(root / "data"):
                    variables = dict(entry.split("=", 1) for entry in details["Config"]["Env"])
                    app, volume, version = variables["APP"], variables["VOLUME"], int(variables["VERSION"])
                    started = details["State"]["StartedAt"]
                    found.append(Container(host, app, volume, version, started, reads or frozenset()))
        return found

    def observe(self, host: str, n_known: int) -> Observation:
        """Asks the agent on `host`. Confirmations are read first, so their writes precede all other reads."""
        confirmations, nodes = self.confirmations(n_known), self.nodes(host)
        drained = frozenset(name for name, node in nodes.items() if node["availability"] != "active")
        return Observation(confirmations, self.copies(), self.containers(), self.apps(host), frozenset(nodes), drained)


def _read(log: pathlib.Path) -> frozenset[Write] | None:
    try:
        text = log.read_text(errors="replace")
    except OSError:
        return None
    return frozenset(Write(volume, writer, int(n)) for volume, writer, n in re.findall(r"<([\w.]+) (\w+) (\d+)>", text))


def _app(name: str, revision: Any) -> App | None:
    if not revision or revision["intent"] != "run" or "db" not in revision["deployments"]:
        return None
    db = revision["deployments"]["db"]
    variables = dict(re.findall(r'"(VARIANT|VERSION)(?:": "|=)(\w+)"', json.dumps(db)))
    variant, is_stopped = variables["VARIANT"], bool(db.get("held"))
    n_running = 0 if is_stopped else db["replicas"]["count"]
    return App(variant, VARIANTS[name][variant], int(variables["VERSION"]), n_running, is_stopped)
