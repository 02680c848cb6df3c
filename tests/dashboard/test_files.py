"""The size of the page, and the lists that name its files."""

import gzip
import re
import unittest
from pathlib import Path

from .browser import PAGE

PLAIN_BYTES_MAX = 350_000
COMPRESSED_BYTES_MAX = 260_000
# Libraries that only the view that needs them loads.
ON_DEMAND = ("xterm", "prism", "js-yaml")
FILES = {file for file in PAGE.rglob("*") if file.suffix in (".html", ".css", ".js")}


def imported(module: Path) -> set[Path]:
    """Returns the static imports of a module, directly or not."""
    names = re.findall(r'^import .* from "(.+)";$', module.read_text(), re.MULTILINE)
    direct = {(module.parent / name).resolve() for name in names}
    return direct.union(*map(imported, direct))


class Files(unittest.TestCase):
    def test_the_page_is_small(self) -> None:
        plain = sum(file.stat().st_size for file in FILES if not file.name.startswith(ON_DEMAND))
        compressed = sum(len(gzip.compress(file.read_bytes(), 6)) for file in FILES)
        print(f"figure: page without libraries on demand: {plain} bytes; everything with gzip: {compressed} bytes")
        self.assertLess(plain, PLAIN_BYTES_MAX)
        self.assertLess(compressed, COMPRESSED_BYTES_MAX)

    def test_every_file_is_built_into_the_program(self) -> None:
        names = re.findall(r'^    "(.+)",$', (PAGE.parent / "assets.rs").read_text(), re.MULTILINE)
        self.assertEqual({PAGE / name for name in names}, FILES)

    def test_exactly_the_modules_of_the_first_view_are_preloaded(self) -> None:
        names = re.findall(r'"modulepreload" href="/assets/(.+)"', (PAGE / "index.html").read_text())
        self.assertEqual({PAGE / name for name in names}, imported(PAGE / "main.js"))
