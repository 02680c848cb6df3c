"""Which Compose files are compared."""

from __future__ import annotations

import dataclasses
import pathlib
import random


@dataclasses.dataclass(frozen=True)
class File:
    """A Compose file, and the folder that its paths may refer to."""

    name: str
    path: pathlib.Path
    root: pathlib.Path


def named(paths: list[str]) -> list[File]:
    """Returns files that were named on the command line."""
    found = [pathlib.Path(path).resolve() for path in paths]
    for path in found:
        if not path.is_file():
            raise SystemExit(f"behave: no such file: {path}")
    return [File(str(path), path, path.parent) for path in found]


def cases() -> list[File]:
    """Returns the files in `cases`, including those for Kubernetes."""
    return named(sorted(map(str, pathlib.Path(__file__).with_name("cases").rglob("*.yaml"))))


def corpus(folder: pathlib.Path, seed: int) -> list[File]:
    """Returns the files that `files.tsv` of a folder lists, in random order, so that the first are a fair sample."""
    rows = [line.split("\t")[:2] for line in (folder / "files.tsv").read_text().splitlines()[1:]]
    random.Random(seed).shuffle(rows)
    roots = [folder / repository.replace("/", "+") for repository, _ in rows]
    return [File(f"{repository}/{path}", root / path, root) for (repository, path), root in zip(rows, roots)]
