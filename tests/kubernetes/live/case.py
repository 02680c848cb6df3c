"""The list of cases, which the other modules fill."""

from __future__ import annotations

import dataclasses
import pathlib
from collections.abc import Callable, Sequence

from .cluster import REPOSITORY
from .project import Project

FOLDER = REPOSITORY / "tests/kubernetes/cases"
FORMS = ("kubernetes", "kustomize", "helm")

Steps = Callable[[Project], None]


@dataclasses.dataclass(frozen=True)
class Case:
    name: str
    source: pathlib.Path
    form: str
    steps: Steps
    is_quick: bool


CASES: list[Case] = []


def case(
    forms: Sequence[str] = FORMS[:1], quick: str = "", folder: str = "", parent: pathlib.Path = FOLDER
) -> Callable[[Steps], None]:
    """Declares a case for each form, on the folder with the function's name. `--quick` runs the form `quick`."""

    def declare(steps: Steps) -> None:
        name = steps.__name__.replace("_", "-")
        CASES.extend(Case(f"{name}/{form}", parent / (folder or name), form, steps, form == quick) for form in forms)

    return declare
