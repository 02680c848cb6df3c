"""What the driver tells the model: the results of actions, and what is on the hosts afterwards. Plain data."""

from __future__ import annotations

import dataclasses
from typing import Any, NamedTuple

from steps import Action, Variant


class Write(NamedTuple):
    """A line in a volume. A writer is one start of a container."""

    volume: str
    writer: str
    number: int


class Confirmation(NamedTuple):
    """A write that its container has reported to a server outside the cluster."""

    write: Write
    app: str
    service: str
    host: str
    # When the report arrived, in seconds since 1970. The write itself is older.
    at: float
    # Whether the container had just received SIGTERM.
    stopping: bool


@dataclasses.dataclass(frozen=True)
class Container:
    """A running container of the service `db`."""

    host: str
    app: str
    volume: str
    version: int
    started: str
    # What it reads from its volume.
    reads: frozenset[Write]


@dataclasses.dataclass(frozen=True)
class App:
    """The current revision of an app that has not been removed."""

    variant_name: str
    variant: Variant
    version: int
    # How many containers of `db` it asks for; 0 if it is stopped.
    n_running: int
    is_stopped: bool

    def volumes(self) -> set[str]:
        return {self.variant.volume, self.variant.dumps} - {""}


@dataclasses.dataclass(frozen=True)
class Observation:
    """The hosts after a step. Only `apps`, `members` and `drained` come from muster."""

    # Since the previous observation.
    confirmations: list[Confirmation] = dataclasses.field(default_factory=list)
    # The writes in each Docker volume, by host and name. Includes hosts that are switched off.
    copies: dict[tuple[str, str], frozenset[Write]] = dataclasses.field(default_factory=dict)
    containers: list[Container] = dataclasses.field(default_factory=list)
    apps: dict[str, App] = dataclasses.field(default_factory=dict)
    members: frozenset[str] = frozenset()
    drained: frozenset[str] = frozenset()

    def users(self, volume: str) -> set[str]:
        """Returns the apps that name a volume."""
        return {name for name, app in self.apps.items() if volume in app.volumes()}


@dataclasses.dataclass(frozen=True)
class Result:
    """How an action ended. Its arguments name real hosts and volumes."""

    action: Action
    code: int = 0
    # Standard output and standard error.
    printed: str = ""
    # Standard output, if it is a JSON object.
    json: dict[str, Any] = dataclasses.field(default_factory=dict)
    # The version in the Compose file of an `up`.
    version: int = 0
    ended: float = 0
    # The versions in the history of the app after an `up` that failed.
    history: frozenset[int] = frozenset()
