"""Debian machines with a firewall, and a laptop with a registry. It knows nothing about the apps."""

from __future__ import annotations

import hashlib
import json
import os
import pathlib
import shlex
import shutil
import subprocess
import time

from tests.behave.lab import REPOSITORY, SCRIPTS, Done
from tests.examples.cluster import eventually

HERE = pathlib.Path(__file__).resolve().parent
LAPTOP = "10.88.1.1"
REGISTRY = f"{LAPTOP}:5000"
# What the machines have at /mnt/nas. It is removed with them.
NAS = REPOSITORY / ".lab/journeys/nas"
COMMAND_MAX_S = 1800


def address(number: int) -> str:
    return f"10.88.1.1{number}"


class Machines:
    """A context manager. When it ends, the machines are gone, and the commands and journals are in `results`."""

    def __init__(self, muster: pathlib.Path, results: pathlib.Path, numbers: tuple[int, ...] = (1, 2, 3)) -> None:
        self.results, self.program, self.numbers = results, results / "muster", numbers
        self.environment = os.environ | {"MUSTER_MACHINES_NAME": "journeys", "REGISTRY": REGISTRY, "NO_COLOR": "1"}
        self.servers: list[subprocess.Popen[bytes]] = []
        shutil.rmtree(results, ignore_errors=True)
        results.mkdir(parents=True)
        # Symbols are half of the program.
        subprocess.run(["strip", "-o", self.program, muster], check=True)

    def __enter__(self) -> Machines:
        self.control("down").success("removing earlier machines")
        try:
            self.set_up()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        for number in self.numbers:
            journal = self.control("ssh", number, "journalctl --no-pager --unit muster")
            (self.results / f"m{number}.log").write_text(journal.output)
        for server in self.servers:
            server.terminate()
            server.wait()
        self.control("down").success("removing the machines")

    def set_up(self) -> None:
        self.control("up", max(self.numbers)).success("booting the machines")
        for unused in range(1, min(self.numbers)):
            self.control("kill", unused).success(f"kill m{unused}")
        settings = shlex.quote(json.dumps({"insecure-registries": [REGISTRY]}))
        prepare = f"echo {settings} >/etc/docker/daemon.json && systemctl restart docker"
        for number in self.numbers:
            self.control("ssh", number, f"{prepare} && ufw allow 22/tcp && ufw --force enable").success("preparing")
            load = f"{SCRIPTS}/images.sh save restic/restic:0.18.1 | {SCRIPTS}/machines.sh ssh {number} docker load"
            self.run("sh", "-c", load).success("loading restic")
        self.start_registry()
        logins = [f"root@{address(number)}" for number in self.numbers]
        self.muster(self.results, "host", "add", *logins).success("host add")

    def serve(self, name: str, port: int, folder: pathlib.Path, *words: object) -> None:
        """Runs a server on the laptop for as long as the machines exist."""
        line = ["nsenter", "--net=/run/netns/muster-journeys", *map(str, words)]
        with (self.results / f"{name}.log").open("w") as log:
            self.servers.append(subprocess.Popen(line, cwd=folder, stdout=log, stderr=log))
        eventually(f"{name} listens", lambda: self.control("laptop", "ss", "-Hltn", f"sport = :{port}").output)

    def start_registry(self) -> None:
        """Its content is cached until a recipe changes."""
        recipes = b"".join(path.read_bytes() for path in [*sorted((HERE / "images").iterdir()), SCRIPTS / "images.sh"])
        cache = REPOSITORY / ".lab/cache/journeys"
        complete = cache / hashlib.sha256(recipes).hexdigest()[:16]
        if not complete.exists():
            shutil.rmtree(cache, ignore_errors=True)
        settings = {"storage": {"filesystem": {"rootdirectory": str(cache)}}, "http": {"addr": REGISTRY}}
        (self.results / "registry.yml").write_text(json.dumps({"version": 0.1, **settings}))
        self.serve("registry", 5000, self.results, "docker-registry", "serve", "registry.yml")
        if not complete.exists():
            docker = [SCRIPTS / "machines.sh", "ssh", 1, "docker"]
            self.run(HERE / "images/build.sh", self.results / "build", REGISTRY, *docker).success("building images")
            self.control("ssh", 1, "docker images -qf 'reference=10.*/*' -f 'reference=10.*/*/*' | xargs docker rmi -f")
            complete.touch()

    def run(self, *words: object) -> Done:
        done = subprocess.run(
            list(map(str, words)),
            env=self.environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=COMMAND_MAX_S,
            check=False,
        )
        return Done(done.returncode, done.stdout, done.stderr)

    def control(self, *words: object) -> Done:
        return self.run(SCRIPTS / "machines.sh", *words)

    def on_laptop(self, folder: pathlib.Path, *words: object) -> Done:
        began, started = time.strftime("%T"), time.monotonic()
        done = self.control("laptop", "env", "-C", folder, *words)
        with (self.results / "commands.log").open("a") as log:
            line = " ".join(map(str, words)).replace(str(self.program), "muster")
            end = f"exit code {done.code} after {time.monotonic() - started:.0f} s"
            log.write(f"{began} {folder.name}$ {line}\n{done.errors}{done.output}{end}\n")
        return done

    def muster(self, folder: pathlib.Path, *words: object) -> Done:
        return self.on_laptop(folder, self.program, *words)

    def curl(self, *words: object) -> Done:
        return self.control("laptop", "curl", "--fail-with-body", "-sSm", 60, "--noproxy", "*", *words)

    def rename(self, old: str, new: str) -> None:
        """Renames a folder on all machines, and deletes what is in its way."""
        for number in self.numbers:
            self.control("ssh", number, f"rm -rf {new} && mv {old} {new} && sync").success(f"renaming {old}")

    def cut_power(self) -> None:
        """Switches all machines off, and on again."""
        for command in ("kill", "boot"):
            for number in self.numbers:
                self.control(command, number).success(f"{command} m{number}")
