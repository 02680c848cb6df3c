"""The commands and files that a guide shows. It runs nothing."""

from __future__ import annotations

import dataclasses
import pathlib
import re

from tests.behave.lab import REPOSITORY

GUIDES = REPOSITORY / "docs/guides"
BLOCK = re.compile(r"^```(\w*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
# A command continues on the next line after a pipe or a backslash.
COMMAND = re.compile(r"^(?:.*[|\\]\n)*.+$", re.MULTILINE)
COMMENT = re.compile(r"\s+# .*")


@dataclasses.dataclass(frozen=True)
class Page:
    """The code blocks of a guide, each with its language."""

    name: str
    blocks: list[tuple[str, str]]

    @staticmethod
    def read(name: str) -> Page:
        return Page(name, BLOCK.findall((GUIDES / f"{name}.md").read_text()))

    def commands(self) -> list[str]:
        """Returns the commands of all `sh` blocks in order, without their comments."""
        if not all(language for language, _ in self.blocks):
            raise AssertionError(f"{self.name}.md has a code block without a language")
        shell = (text for language, text in self.blocks if language == "sh")
        return [COMMENT.sub("", command) for text in shell for command in COMMAND.findall(text)]

    def file(self, marker: str) -> str:
        """Returns the first block with a file that contains `marker`."""
        for language, text in self.blocks:
            if language not in ("sh", "text") and marker in text:
                return text
        raise AssertionError(f"{self.name}.md shows no file with `{marker}`")


def names() -> list[str]:
    """Returns the guides that have commands."""
    found = sorted(pathlib.Path(path).stem for path in GUIDES.glob("*.md"))
    return [name for name in found if Page.read(name).commands()]
