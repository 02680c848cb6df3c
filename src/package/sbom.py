"""Prints the CycloneDX bill of materials of a binary: its crates, and the libraries of the dashboard.

It reads `cargo tree`, because Cargo.lock and `cargo metadata` also list crates that only tests or other platforms use.
"""

import argparse
import hashlib
import json
import os
import re
import subprocess
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote

REPOSITORY = Path(__file__).resolve().parents[2]
VENDORED = REPOSITORY / "src/dashboard/page/vendor/README.md"


class Package(NamedTuple):
    ecosystem: str
    name: str
    version: str
    license: str

    def purl(self) -> str:
        return f"pkg:{self.ecosystem}/{quote(self.name)}@{quote(self.version)}"

    def component(self) -> dict[str, object]:
        return {
            "type": "library",
            "bom-ref": self.purl(),
            "purl": self.purl(),
            "name": self.name,
            "version": self.version,
            # Old crates write `MIT/Apache-2.0`.
            "licenses": [{"expression": re.sub(" ?/ ?", " OR ", self.license)}] if self.license else [],
        }


def crates(target: str) -> dict[Package, set[Package]]:
    """Returns each linked crate with its dependencies, beginning with muster."""
    command = [os.environ.get("CARGO", "cargo"), "tree", "--locked", "--package=muster", f"--target={target}"]
    command += ["--edges=normal,no-proc-macro", "--prefix=depth", "--format=|{p}|{l}|", "--color=never"]
    graph: dict[Package, set[Package]] = {}
    path: list[Package] = []
    for line in subprocess.check_output(command, cwd=REPOSITORY, text=True).splitlines():
        depth, package, license, _ = line.split("|")
        name, version, *source = package.split()
        # Our own crates are not those with the same names on crates.io.
        crate = Package("generic" if source else "cargo", name, version.removeprefix("v"), license)
        path[int(depth) :] = [crate]
        graph.setdefault(crate, set())
        if len(path) > 1:
            graph[path[-2]].add(crate)
    return graph


def vendored() -> set[Package]:
    text = VENDORED.read_text()
    rows = re.findall(r"^\| `.+?` \| `(\S+)@(\S+)` \|.*\| \[(.+?)\]", text, re.MULTILINE)
    if not rows or len(rows) != text.count("\n| `"):
        raise SystemExit(f"{VENDORED}: each row of the table needs `PACKAGE@VERSION` and a link to its license")
    return {Package("npm", *row) for row in rows}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("target", help="Rust's name of the platform")
    parser.add_argument("binary", type=Path)
    args = parser.parse_args()
    graph = crates(args.target)
    root = next(iter(graph))
    for library in vendored():
        graph[root].add(library)
        graph[library] = set()
    hashes = [{"alg": "SHA-256", "content": hashlib.sha256(args.binary.read_bytes()).hexdigest()}]
    bom = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"component": root.component() | {"type": "application", "hashes": hashes}},
        "components": [package.component() for package in sorted(graph) if package != root],
        "dependencies": [
            {"ref": package.purl(), "dependsOn": sorted(map(Package.purl, graph[package]))} for package in sorted(graph)
        ],
    }
    print(json.dumps(bom, indent=2))


if __name__ == "__main__":
    main()
