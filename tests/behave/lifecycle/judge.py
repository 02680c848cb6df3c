"""Decides whether muster did worse than Docker Compose in one step. No input or output."""

from __future__ import annotations

import dataclasses

# What muster must say where it differs on purpose. The reasons are in docs/reference/docker-compose.md.
MISSING_TOOL = "its health check cannot run"
PLAIN_SETUP = 'add `restart: "no"`'
EDIT_REPLACES = "arrive with the next `up`, in a new container"
EDIT_NOT_SENT = "a restart keeps the deployed version"
# `make bench` measures downtime. Here, many sequences share the cores, and only a wait for the wrong thing counts.
DOWNTIME_FACTOR, DOWNTIME_SLACK_S = 1.2, 5


@dataclasses.dataclass(frozen=True)
class Outcome:
    """One command on one side."""

    code: int
    output: str
    errors: str
    # What the app answers afterwards: `version`, `tag`, `message` and `notes`. Empty if it does not.
    page: dict[str, str]
    # The longest time without an answer.
    downtime_s: float


@dataclasses.dataclass
class Judge:
    """Follows one sequence."""

    origin: str
    # What the last `up` has declined to run, or has rolled back.
    has_declined: bool = False
    both_serve: bool = False

    def differences(self, step: str, theirs: Outcome, ours: Outcome, sends_edit: bool) -> list[str]:
        """With `sends_edit`, the step deploys only an edited file, for which `check` has announced a new container."""
        if step == "up":
            self.has_declined = ours.code != 0 and (MISSING_TOOL in ours.errors or not theirs.page)
        found = [*self.of_exit_code(step, theirs, ours), *self.of_page(step, theirs, ours)]
        both_served, self.both_serve = self.both_serve, bool(theirs.page and ours.page)
        if both_served and self.both_serve and not self.has_declined and not sends_edit:
            if ours.downtime_s > theirs.downtime_s * DOWNTIME_FACTOR + DOWNTIME_SLACK_S:
                found.append(f"downtime: {ours.downtime_s:.1f} s instead of {theirs.downtime_s:.1f} s")
        return found

    def of_exit_code(self, step: str, theirs: Outcome, ours: Outcome) -> list[str]:
        if step in ("up", "restart"):
            if ours.code == 0 and not ours.page:
                return ["false success: exit code 0, but the app does not serve"]
            if ours.code == 0 and step == "up" and not theirs.page:
                return ["false success: exit code 0, but the new version cannot run"]
            if self.has_declined or not theirs.page:
                return []
        if theirs.code == 0 and ours.code != 0:
            return [f"exit code: {ours.code} instead of 0"]
        if step == "run" and theirs.code == 0 and theirs.output != ours.output:
            return [f"output: `{ours.output}` instead of `{theirs.output}`"]
        return []

    def of_page(self, step: str, theirs: Outcome, ours: Outcome) -> list[str]:
        if step.startswith("down"):
            return ["still serves"] if ours.page else []
        if not theirs.page:
            return []
        if not ours.page:
            return [] if self.has_declined else ["does not serve"]
        keys = ["notes"]
        if not self.has_declined:
            keys += ["version", "tag"]
            # Only `up` sends files. `restart` has to say so, unless they come from Git.
            if step == "up" or (step == "restart" and self.origin != "git" and EDIT_NOT_SENT not in ours.errors):
                keys.append("message")
        return [
            f"{key}: `{ours.page[key]}` instead of `{theirs.page[key]}`"
            for key in keys
            if ours.page[key] != theirs.page[key]
        ]
