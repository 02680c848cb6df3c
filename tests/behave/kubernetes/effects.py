"""Names the differences that are likely to break an app, reported or not, so that converters can be compared."""

from __future__ import annotations

import ast

from compare import MISSING, Difference
from sides import SILENT

CONNECTIONS = {
    "reaches": "a name or port of another service does not answer",
    "reaches at its start": "a healthy dependency does not answer at the start",
    "published": "a published port does not answer",
}


def of(one: Difference) -> str | None:
    """Returns `None` for all other differences, such as additional variables, limits and file modes."""
    kind = one.property.partition("/")[0]
    # The field `muster` holds the value on Kubernetes, with either converter.
    expected, found = one.compose, one.muster
    if kind == "up":
        return "the project does not run"
    if expected == MISSING and kind != SILENT:
        return None
    if kind in ("replicas", SILENT):
        return "a service has another number of containers"
    if kind in CONNECTIONS:
        is_lost = one.nameless(expected).startswith("answers") and expected.split(",")[0] != found.split(",")[0]
        return CONNECTIONS[kind] if is_lost else None
    if kind in ("command", "environment", "working directory", "user"):
        return "the command, a variable or the user differs"
    if (kind == "data" and writers(expected) - writers(found)) or (kind == "writes" and expected == "yes"):
        return "data cannot be written, is not shared, or is lost"
    if kind in ("files", "configs and secrets") and content(expected) not in found:
        return "a mounted file is missing or has other content"
    return None


def writers(markers: str) -> set[str]:
    return set() if markers == MISSING else set(ast.literal_eval(markers))


def content(description: str) -> str:
    """Returns the checksum in the description of a file, if it has one."""
    return description.partition(" bytes, ")[2]
