"""Finds what differs between two observations of a project, and which of it is intended.

The intended differences are the table in README.md, which this module reads.
"""

from __future__ import annotations

import dataclasses
import fnmatch
import pathlib
import re
from collections.abc import Iterator
from typing import Any

from sides import SILENT, Observation

TABLE = pathlib.Path(__file__).with_name("README.md")
HEADING = "## Intended differences"
MISSING = "nothing"


@dataclasses.dataclass(frozen=True)
class Difference:
    """One property of a service that is not the same on both sides."""

    service: str
    # Such as `limits/nofile`.
    property: str
    compose: str
    muster: str

    def place(self) -> str:
        return f"{self.service} {self.property}".lstrip()

    def kind(self) -> str:
        """Returns what differences of the same cause have in common, as far as one can tell from outside."""
        name = self.property.split("/")[0]
        if name.startswith(("reaches", "published")):
            return f"{name}: {self.nameless(self.compose)} -> {self.nameless(self.muster)}"
        return self.property if name in ("limits", "environment", "up") else name

    @staticmethod
    def nameless(answer: str) -> str:
        """Puts `answers` in place of the name of whoever answered."""
        plain = ("no such name", "refused", "no answer", "closed without an answer", MISSING)
        return answer if answer in plain else re.sub("^[^,]+", "answers", answer)


@dataclasses.dataclass(frozen=True)
class Intended:
    """A row of the table: patterns for a property and for what both sides say."""

    property: str
    compose: str
    muster: str
    reason: str

    def covers(self, difference: Difference) -> bool:
        return (
            fnmatch.fnmatchcase(difference.property, self.property)
            and fnmatch.fnmatchcase(difference.compose, self.compose)
            and fnmatch.fnmatchcase(difference.muster, self.muster)
        )


def intended() -> list[Intended]:
    """Returns the rows of the table."""
    return [Intended(*cells) for cells in table_rows(HEADING)]


def table_rows(heading: str) -> list[list[str]]:
    """Returns the cells of the table under a heading of README.md."""
    section = TABLE.read_text().partition(heading)[2].partition("\n#")[0]
    rows = [line for line in section.splitlines() if line.startswith("| `")]
    return [[cell.strip().strip("`") for cell in row.strip("|").split("|")] for row in rows]


def differences(compose: Observation, muster: Observation) -> Iterator[Difference]:
    """Yields each difference once, however many replicas have it."""
    if muster.error:
        yield Difference("", "up", "runs", muster.error)
        return
    if muster.left_behind:
        yield Difference("", "down", "removes all", muster.left_behind)
    found: dict[Difference, None] = {}
    for service in sorted(compose.services.keys() | muster.services.keys()):
        ours, theirs = muster.services.get(service, []), compose.services.get(service, [])
        if len(ours) != len(theirs):
            found[Difference(service, "replicas", str(len(theirs)), str(len(ours)))] = None
        for one in ours:
            if SILENT in one:
                one = {SILENT: one[SILENT]}
                theirs = [{}]
            for path, a, b in unequal(theirs[0] if theirs else {}, one):
                found[Difference(service, path, a, b)] = None
    for port, answers in muster.published.items():
        (expected,) = compose.published[port].values()
        for host, answer in answers.items():
            if answer != expected:
                found[Difference("", f"published/{port} at {host}", expected, answer)] = None
    yield from found


def unequal(a: Any, b: Any, path: str = "") -> Iterator[tuple[str, str, str]]:
    """Yields path and both values of all that differs in two trees."""
    if isinstance(a, dict) and isinstance(b, dict):
        for key in sorted(a.keys() | b.keys()):
            yield from unequal(a.get(key, MISSING), b.get(key, MISSING), f"{path}/{key}" if path else key)
    elif a != b:
        yield path, str(a), str(b)
