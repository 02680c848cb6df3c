"""Runs the commands of a scenario on one side, and observes the app."""

from __future__ import annotations

import abc
import json
import os
import pathlib
import subprocess

from lab import DOCKER_HOST, MUSTER_HOSTS, OUTSIDE, SCRIPTS, Done

from .judge import PLAIN_SETUP, Outcome
from .scenario import Files, Scenario
from .stage import FIRST_IMAGE, Stage

# muster gives a replica ten minutes to open its port.
CLOSED_PORT_TIMEOUT = "20s"
# The app forks for each request, and many run at once.
PROBE_INTERVAL_S = "0.25"
WORDS = {"down-v": ["down", "-v"], "run": ["run", "--rm", "-T", "app", "describe"]}
# Docker Compose returns early. This waits until the app serves, or never will.
SETTLE = """
while [ "$(docker inspect -f '{{.State.Running}}' "$1")" = true ] && ! docker exec "$1" test -e /tmp/deaf; do
  curl -fsm 2 "127.0.0.1:$2" && break
  sleep 0.5
done
"""
COMMIT = "git add -A && git -c user.name=Test -c user.email=test@example.org commit -q --allow-empty -m Edit"


class Player(abc.ABC):
    """A project on one side."""

    # Where the app is requested.
    host: str

    def __init__(self, stage: Stage, scenario: Scenario, folder: pathlib.Path, port: int) -> None:
        self.stage, self.scenario, self.folder, self.port = stage, scenario, folder, port
        self.name, self.files, self.image = folder.name, Files(), FIRST_IMAGE
        (folder / "conf").mkdir(parents=True)
        storage = scenario.habits["storage"]
        is_git = scenario.habits["origin"] == "git"
        # Git keeps neither empty folders nor owners.
        if storage == "full-folder" or (storage == "empty-folder" and not is_git):
            (folder / "data").mkdir()
            if storage == "full-folder":
                (folder / "data/notes").write_text("old\n")
            if scenario.habits["user"] != "root" and not is_git:
                for path in [folder / "data", *(folder / "data").iterdir()]:
                    os.chown(path, 1000, 1000)

    def edit(self, files: Files, image: str) -> None:
        self.files, self.image = files, image
        compose_file = self.scenario.compose_file(files, image, FIRST_IMAGE, self.port)
        (self.folder / "compose.yaml").write_text(json.dumps(compose_file, indent=2))
        (self.folder / "conf/message").write_text(str(files.message))

    @abc.abstractmethod
    def command(self, step: str) -> Done:
        """Runs the command of a step."""

    @abc.abstractmethod
    def remove(self) -> None:
        """Removes the project and its data."""

    def play(self, step: str) -> Outcome:
        watch = [SCRIPTS / "lab.sh", "exec", OUTSIDE, "python3", "-ISB", SCRIPTS / "outage.py"]
        with subprocess.Popen(
            [*map(str, watch), self.stage.address(self.host), str(self.port), PROBE_INTERVAL_S],
            env=self.stage.environment,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        ) as outage:
            done = self.command(step)
            page = self.page()
            return Outcome(done.code, done.output.strip(), done.errors, page, float(outage.communicate()[0]))

    def page(self, note: str = "") -> dict[str, str]:
        url = f"{self.stage.address(self.host)}:{self.port}/cgi-bin/page?{note}"
        fields = self.stage.run(OUTSIDE, "curl", "-fsm", 10, url).output.split()
        return dict(field.split("=", 1) for field in fields)

    def in_folder(self, host: str, *words: object) -> Done:
        return self.stage.run(host, "env", "-C", self.folder, *words)


class Compose(Player):
    host = DOCKER_HOST

    def command(self, step: str) -> Done:
        words = ["up", "-d"] if step == "up" else WORDS.get(step, [step])
        done = self.in_folder(self.host, self.stage.compose, *words)
        self.stage.run(self.host, "sh", "-c", SETTLE, "sh", f"{self.name}-app-1", self.port).success("waiting")
        return done

    def remove(self) -> None:
        self.in_folder(self.host, self.stage.compose, "down", "-v", "-t", 0).success("removing the project")


class Muster(Player):
    """Runs commands on a host, or on the laptop."""

    host = MUSTER_HOSTS[1]

    def muster(self, *words: object) -> Done:
        if self.scenario.habits["origin"] == "host":
            return self.in_folder(MUSTER_HOSTS[0], self.stage.muster, *words)
        return self.in_folder(OUTSIDE, *self.stage.laptop, *words)

    def timeout(self) -> list[str]:
        return ["--timeout", CLOSED_PORT_TIMEOUT] if self.files.mistake == "closed-port" else []

    def check(self) -> str:
        """Returns the report of `muster check` in one line."""
        return " ".join(self.muster("-f", self.folder / "compose.yaml", "check").output.split())

    def up(self) -> Done:
        return self.muster("up", *self.timeout())

    def command(self, step: str) -> Done:
        if step != "up":
            return self.muster(*WORDS.get(step, [step]))
        done = self.up()
        if self.scenario.habits["setup"] == "plain" and PLAIN_SETUP in done.errors and PLAIN_SETUP in self.check():
            # The user follows the hint.
            self.scenario = Scenario(self.scenario.habits | {"setup": "restart-no"}, self.scenario.steps)
            self.edit(self.files, self.image)
            return self.up()
        return done

    def remove(self) -> None:
        self.muster("down", "-v", "-p", self.name)
        self.muster("volume", "rm", "--yes", "./data")


class Git(Muster):
    """Commits instead of `up`, and runs the other commands outside of the repository."""

    def muster(self, *words: object) -> Done:
        return self.stage.run(
            OUTSIDE, "env", "-C", "/", f"COMPOSE_PROJECT_NAME={self.name}", *self.stage.laptop, *words
        )

    def up(self) -> Done:
        is_followed = (self.folder / ".git").exists()
        self.in_folder(OUTSIDE, "sh", "-c", f"git init -q && {COMMIT}").success("committing")
        if is_followed:
            return self.muster("git", "sync", self.name, *self.timeout())
        url = f"git://{self.stage.address(OUTSIDE)}/{self.name}"
        return self.muster("git", "add", url, "--every", "1h", *self.timeout())

    def remove(self) -> None:
        self.muster("git", "rm", self.name)
        super().remove()
