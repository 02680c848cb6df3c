"""Follows one guide from top to bottom, as a person at a terminal would."""

from __future__ import annotations

import json
import pathlib
import re
import shlex
import shutil
from typing import Any

from tests.behave.lab import REPOSITORY
from tests.examples.cluster import eventually

from . import terminal
from .page import Page
from .places import LAPTOP, LabHosts, Place, WholeMachines

# Lab hosts share most files with this machine, so a guide's other programs only run if its test names the command.
SAFE_PROGRAMS = {"muster", "curl", "cd"}
PROGRAM = re.compile(r"(?:\w+=\S+ )*(\S+)")


class Reader:
    """Runs the commands of a guide in their order. A guide's test only does what the text asks for between them."""

    def __init__(self, page: Page, muster: pathlib.Path, results: pathlib.Path) -> None:
        self.page, self.muster, self.results = page, muster, results
        self.pending = page.commands()
        self.n_run = 0
        self.omitted: list[tuple[str, str]] = []
        self.place: Place | None = None
        self.folder = results

    def on_lab(self, n_hosts: int = 3, *images: str, has_cluster: bool = True) -> LabHosts:
        """Starts new hosts. The laptop keeps its files."""
        hosts = self.place if isinstance(self.place, LabHosts) else LabHosts(self.muster, self.results)
        self.enter(hosts)
        hosts.start(n_hosts, list(images))
        if has_cluster:
            hosts.form_cluster()
        return hosts

    def on_machines(self, n_hosts: int) -> WholeMachines:
        machines = WholeMachines(self.muster, self.results, n_hosts)
        self.enter(machines)
        machines.start()
        return machines

    def enter(self, place: Place) -> None:
        self.place, self.folder = place, place.home / "shop"
        self.folder.mkdir(parents=True, exist_ok=True)

    def close(self) -> None:
        if self.place:
            self.place.close()

    def replace(self, text: str, by: object) -> None:
        """Adapts the guide's commands and files to the lab, such as an address."""
        assert self.place, "no hosts were started"
        self.place.replacements[text] = str(by)

    def adapt(self, text: str) -> str:
        assert self.place, "no hosts were started"
        for old, new in self.place.replacements.items():
            text = text.replace(old, new)
        return text

    def write(self, name: str, text: str) -> None:
        (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
        (self.folder / name).write_text(self.adapt(text))

    def save(self, marker: str, name: str = "compose.yaml") -> None:
        """Saves the guide's first file that contains `marker`."""
        self.write(name, self.page.file(marker))

    def copy_examples(self) -> None:
        shutil.copytree(REPOSITORY / "compose-examples", self.folder / "compose-examples")

    def do(self, line: str, on: str = LAPTOP, code: int = 0, until: str | None = None) -> str:
        """Runs a line of shell, and returns what the terminal shows."""
        assert self.place, "no hosts were started"
        done = terminal.run(self.place.shell(on, self.folder, self.adapt(line)), self.place.environment, until)
        with (self.results / "terminal.log").open("a") as log:
            log.write(f"{on}$ {line}\n{done.output}")
        # After Ctrl-C, the shell may end by the signal itself.
        has_ended_well = until in done.output and done.code in (0, 130, -2) if until else done.code == code
        if not has_ended_well:
            raise AssertionError(f"`{line}` on {on}: exit code {done.code}, expected {code}:\n{done.output[-2000:]}")
        return done.output

    def query(self, line: str) -> Any:
        return json.loads(self.do(f"muster {line} --json 2>/dev/null"))

    def wait_until(self, line: str) -> None:
        """Waits until a line of shell succeeds on the laptop."""
        eventually(line, lambda: self.do(f"{{ {line}; }} >/dev/null 2>&1; echo $?").strip() == "0")

    def advance(self, start: str | None) -> None:
        """Runs the commands before the next one that begins with `start`, or all that are left."""
        if start and not any(command.startswith(start) for command in self.pending):
            raise AssertionError(f"{self.page.name}.md has no further command `{start}`")
        while self.pending and not (start and self.pending[0].startswith(start)):
            program = PROGRAM.match(self.pending[0].removeprefix("sudo "))
            if not program or program[1] not in SAFE_PROGRAMS:
                raise AssertionError(f"the test of {self.page.name}.md has to name `{self.pending[0]}`")
            self.run(self.pending[0])

    def run(
        self,
        start: str,
        on: str | None = None,
        shows: str = "",
        code: int = 0,
        until: str | None = None,
        typed: str = "",
    ) -> str:
        """Runs the commands up to the next one that begins with `start`. The options are for that one.

        A command with `sudo` runs on `h1` by default, and any other on the laptop. `typed` is its standard input.
        """
        self.advance(start)
        command = self.pending.pop(0)
        line = command.replace("sudo ", "") + (f" <<<{shlex.quote(typed)}" if typed else "")
        output = self.do(line, on or ("h1" if "sudo " in command else LAPTOP), code, until)
        if shows not in " ".join(output.split()):
            raise AssertionError(f"`{command}` does not show `{shows}`:\n{output}")
        if command.startswith("cd "):
            self.folder /= command.removeprefix("cd ")
        self.n_run += 1
        return output

    def omit(self, start: str, reason: str) -> None:
        """Like `run`, but leaves that command out. The summary lists it with the reason."""
        self.advance(start)
        self.omitted.append((self.pending.pop(0), reason))
