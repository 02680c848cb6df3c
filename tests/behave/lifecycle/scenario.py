"""What a user does to a project with certain habits: generated from a seed, and shrunk. No input or output."""

from __future__ import annotations

import dataclasses
import random
from collections.abc import Iterator
from typing import Any

# The first value of each is the plainest.
HABITS = {
    "origin": ["host", "laptop", "git"],
    "storage": ["volume", "empty-folder", "full-folder", "missing-folder"],
    "user": ["root", "1000"],
    "start": ["fast", "slow"],
    "stop": ["fast", "slow"],
    "check": ["none", "default-timing", "by-name"],
    "setup": ["none", "awaited", "restart-no", "plain"],
    "mount": ["folder", "file"],
}
# Each replaces the previous mistake.
MISTAKES = ["wrong-database", "closed-port", "missing-tool", "foreign-image"]
# The first two also undo a mistake.
EDITS = ["new-variable", "new-tag", "new-message", *MISTAKES]
COMMANDS = ["up", "restart", "run", "down", "down-v"]
SLOW_S = 3


@dataclasses.dataclass(frozen=True)
class Files:
    """What the user has edited so far."""

    version: int = 1
    tag: int = 0
    message: int = 1
    mistake: str | None = None

    def after(self, edit: str) -> Files:
        if edit == "new-message":
            return dataclasses.replace(self, message=self.message + 1)
        if edit == "new-tag":
            return dataclasses.replace(self, tag=self.tag + 1, mistake=None)
        return dataclasses.replace(self, version=self.version + 1, mistake=edit if edit in MISTAKES else None)


@dataclasses.dataclass(frozen=True)
class Scenario:
    habits: dict[str, str]
    steps: tuple[str, ...]

    def __str__(self) -> str:
        unusual = [f"{name}={value}" for name, value in self.habits.items() if value != HABITS[name][0]]
        return " ".join([*unusual, *self.steps])

    @staticmethod
    def parse(text: str) -> Scenario:
        """The reverse of `str`."""
        habits, steps = {name: values[0] for name, values in HABITS.items()}, []
        for word in text.split():
            name, _, value = word.partition("=")
            if value in HABITS.get(name, []):
                habits[name] = value
            elif word in EDITS + COMMANDS:
                steps.append(word)
            else:
                raise ValueError(f"unknown habit or step `{word}`")
        return Scenario(habits, tuple(steps))

    @staticmethod
    def generate(seed: int) -> Scenario:
        dice = random.Random(seed)
        habits = {name: dice.choice(values) for name, values in HABITS.items()}
        while True:
            steps = dice.choices([[], ["run"], [dice.choice(MISTAKES)]], [8, 1, 1])[0] + ["up"]
            for _ in range(dice.randint(2, 4)):
                edit, command = dice.choices(EDITS, [3, 3, 3, 1, 1, 1, 1])[0], dice.choice(COMMANDS[1:])
                steps += dice.choices([[edit, "up"], [edit, command], [command], [command, "up"]], [4, 1, 1, 3])[0]
            if (scenario := Scenario(habits, tuple(steps))).is_valid():
                return scenario

    def is_valid(self) -> bool:
        """`restart` needs a project. So does `run` with Git, where there is no file but the one that was deployed."""
        files, deployed = Files(), None
        for step in self.steps:
            if step in EDITS:
                files = files.after(step)
            elif step == "up":
                deployed = files
            elif deployed is None and step != "run":
                return False
            elif step == "restart" and deployed and deployed.mistake == "closed-port":
                # `restart` would wait for ten minutes, and has no option for that.
                return False
            elif step.startswith("down"):
                deployed = None
            elif step == "run" and self.habits["origin"] == "git" and (deployed != files or files.mistake):
                return False
        return bool(self.steps)

    def can_serve(self, files: Files) -> bool:
        """Returns whether `up` makes the app serve under Docker Compose."""
        storage, is_git = self.habits["storage"], self.habits["origin"] == "git"
        belongs_to_root = storage == "missing-folder" or (is_git and storage != "volume")
        return files.mistake in (None, "missing-tool") and not (belongs_to_root and self.habits["user"] != "root")

    def simpler(self) -> Iterator[Scenario]:
        """Yields the scenarios that lack one step, two adjacent steps, or one habit."""
        for length in (2, 1):
            for start in range(len(self.steps) - length + 1):
                shorter = Scenario(self.habits, self.steps[:start] + self.steps[start + length :])
                if shorter.is_valid():
                    yield shorter
        for name, values in HABITS.items():
            if self.habits[name] != values[0]:
                yield Scenario(self.habits | {name: values[0]}, self.steps)

    def compose_file(self, files: Files, image: str, first_image: str, port: int) -> dict[str, Any]:
        habits = self.habits
        data = "data" if habits["storage"] == "volume" else "./data"
        conf = "conf" if habits["mount"] == "folder" else "conf/message"
        app: dict[str, Any] = {
            "image": image,
            "user": habits["user"],
            "environment": {
                "VERSION": files.version,
                "DATABASE": "typo" if files.mistake == "wrong-database" else "db",
                "IS_DEAF": "yes" if files.mistake == "closed-port" else "",
                "START_S": SLOW_S if habits["start"] == "slow" else 0,
                "STOP_S": SLOW_S if habits["stop"] == "slow" else 0,
            },
            "ports": [f"{port}:8000"],
            "volumes": [f"{data}:/data", f"./{conf}:/{conf}:ro"],
            "depends_on": {"db": {"condition": "service_started"}},
        }
        if files.mistake == "missing-tool":
            app["healthcheck"] = {"test": ["CMD", "curl", "127.0.0.1:8000"], "interval": "1s"}
        elif habits["check"] != "none":
            targets = "db 127.0.0.1:8000" if habits["check"] == "by-name" else "127.0.0.1:8000"
            app["healthcheck"] = {"test": f"for target in {targets}; do wget -qO- http://$$target || exit; done"}
        database = {"entrypoint": "httpd -f -p 80 -h /www", "stop_signal": "SIGKILL"}
        services = {"app": app, "db": {"image": first_image, **database}}
        if habits["setup"] != "none":
            services["setup"] = {"image": first_image, "command": "set-up", "depends_on": ["db"]}
        if habits["setup"] == "restart-no":
            services["setup"]["restart"] = "no"
        if habits["setup"] == "awaited":
            app["depends_on"]["setup"] = {"condition": "service_completed_successfully"}
        return {"services": services, **({"volumes": {"data": {}}} if data == "data" else {})}
