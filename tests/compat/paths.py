"""Prints `paths.list` for a release from the JSON that rustdoc wrote for its crates. `released.sh paths` runs it.

usage: paths.py FOLDER

The list has every public path below `muster` and in the crates of `LAYERS`. For the part that is meant for programs, it
also has the signatures of functions, and a literal of each struct that a program has to fill in.
"""

import json
import pathlib
import sys
import textwrap
from collections import defaultdict
from collections.abc import Iterator
from typing import Any, NamedTuple

Json = dict[str, Any]

# Crates that programs for the releases could name directly, and that `muster` does not re-export as a whole.
LAYERS = ["muster_dns", "muster_runtime", "muster_sync"]
# docs/reference/library.md describes these functions and the methods of these types.
SUPPORTED = [
    "compose::load",
    "compose::render_all",
    "translate::translate",
    "kubernetes::export",
    "api::client::Client",
]
# Passes raw HTTP on for the dashboard.
INTERNAL = {"api::client::Client::relay"}
# Programs get these from one function and pass them to the next, so they may gain fields.
OPAQUE = {"Project", "Loaded", "Revision", "SealedRevision", "Diagnostic", "AppSource", "Backup"}
# Public paths of the other crates' types, whose definitions are in private modules.
FOREIGN = {
    "Arc": "std::sync::Arc",
    "BTreeMap": "std::collections::BTreeMap",
    "BTreeSet": "std::collections::BTreeSet",
    "Bytes": "axum::body::Bytes",
    "IpAddr": "std::net::IpAddr",
    "Ipv4Net": "ipnet::Ipv4Net",
    "Path": "std::path::Path",
    "PathBuf": "std::path::PathBuf",
    "SocketAddr": "std::net::SocketAddr",
    **{name: name for name in ["Box", "Option", "Result", "String", "Vec"]},
}
WIDTH = 120


class Item(NamedTuple):
    crate: str
    id: int


class Library:
    """The items of all crates, and the public paths that lead to them."""

    def __init__(self, folder: pathlib.Path) -> None:
        self.crates: dict[str, Json] = {file.stem: json.loads(file.read_text()) for file in folder.glob("muster*.json")}
        self.definitions = {
            (tuple(summary["path"]), summary["kind"]): Item(name, int(id))
            for name, crate in self.crates.items()
            for id, summary in crate["paths"].items()
            if summary["crate_id"] == 0
        }
        self.modules: dict[str, list[str]] = {}
        self.paths: dict[Item, list[str]] = defaultdict(list)
        for root in ["muster", *LAYERS]:
            self.walk(root, Item(root, self.crates[root]["root"]))

    def json(self, item: Item) -> Json:
        return dict(self.crates[item.crate]["index"][str(item.id)])

    def inner(self, item: Item) -> tuple[str, Any]:
        [(kind, inner)] = self.json(item)["inner"].items()
        return kind, inner

    def resolve(self, crate: str, id: int | None) -> Item | None:
        """Returns the definition of an item that a crate names, or None if it is hidden or not ours."""
        known = self.crates[crate]
        if known["index"].get(str(id), {}).get("crate_id") == 0:
            return Item(crate, int(id or 0))
        summary = known["paths"].get(str(id))
        found = summary and self.definitions.get((tuple(summary["path"]), summary["kind"]))
        return found if found and str(found.id) in self.crates[found.crate]["index"] else None

    def members(self, module: Item) -> Iterator[tuple[str, Item | None]]:
        for item in self.items(module, self.inner(module)[1]["items"]):
            kind, inner = self.inner(item)
            if kind != "use":
                yield self.json(item)["name"], item
                continue
            target = self.resolve(module.crate, inner["id"])
            if not inner["is_glob"]:
                yield inner["name"], target
            elif target:
                yield from self.members(target)

    def items(self, parent: Item, ids: list[int | None]) -> list[Item]:
        return [item for id in ids if (item := self.resolve(parent.crate, id))]

    def names(self, items: list[Item]) -> list[str]:
        return [f"r#{name}" if name in ("type", "ref") else name for name in (self.json(i)["name"] for i in items)]

    def walk(self, path: str, module: Item) -> None:
        members = list(self.members(module))
        self.modules[path] = sorted({name for name, _ in members})
        for name, item in members:
            if item and self.inner(item)[0] == "module":
                self.walk(f"{path}::{name}", item)
            elif item:
                self.paths[item].append(f"{path}::{name}".removeprefix("muster::"))

    def path(self, item: Item) -> str:
        return min(self.paths[item], key=lambda path: (path.count(":"), path))

    def fields(self, struct: Item) -> list[Item]:
        kind = self.inner(struct)[1]["kind"]
        return self.items(struct, [] if kind == "unit" else kind.get("tuple") or kind["plain"]["fields"])

    def methods(self, item: Item) -> list[Item]:
        """Returns the inherent constants and methods, except for generic ones."""
        blocks = (self.inner(block)[1] for block in self.items(item, self.inner(item)[1]["impls"]))
        members = (member for block in blocks if not block["trait"] for member in self.items(item, block["items"]))
        return [member for member in members if not self.is_generic(member)]

    def is_generic(self, item: Item) -> bool:
        parameters = self.inner(item)[1].get("generics", {}).get("params", [])
        return any("lifetime" not in parameter["kind"] for parameter in parameters)


def path_lines(library: Library) -> Iterator[str]:
    for module, names in sorted(library.modules.items()):
        if names:
            yield f"names!({module}: {' '.join(names)});"
    for item in sorted(library.paths, key=library.path):
        kind, inner = library.inner(item)
        members: dict[str, list[Item]] = {}
        if kind == "enum":
            members["variants"] = library.items(item, inner["variants"])
        if kind in ("struct", "enum", "trait") and not library.is_generic(item):
            if kind == "struct":
                members["fields"] = library.fields(item)
            if kind == "trait":
                functions = (one for one in library.items(item, inner["items"]) if library.inner(one)[0] == "function")
                members["trait_methods"] = [one for one in functions if not library.is_generic(one)]
            else:
                members["methods"] = library.methods(item)
        for macro, items in members.items():
            if items:
                yield f"{macro}!({library.path(item)}: {' '.join(library.names(items))});"


def foreign_path(written: str) -> str:
    return "std::io::Result" if written.endswith("io::Result") else FOREIGN[written.rpartition("::")[2]]


class Signatures:
    """Renders the functions of `SUPPORTED`, and collects the structs in their parameters."""

    def __init__(self, library: Library) -> None:
        self.library = library
        self.inputs: list[Item] = []

    def lines(self) -> Iterator[str]:
        by_path = {path: item for item, paths in self.library.paths.items() for path in paths}
        for path in SUPPORTED:
            if self.library.inner(by_path[path])[0] == "function":
                yield self.function(path, by_path[path], "")
                continue
            methods = self.library.methods(by_path[path])
            for name, method in sorted(zip(self.library.names(methods), methods)):
                if f"{path}::{name}" not in INTERNAL:
                    yield self.function(f"{path}::{name}", method, path)
        # Rendering a literal appends the structs in its fields.
        yield from sorted([self.literal(struct) for struct in self.inputs])

    def function(self, path: str, item: Item, owner: str) -> str:
        inner = self.library.inner(item)[1]
        inputs = (
            f"{name.replace('self', 'this')}: {self.type(item, one, True)}" for name, one in inner["sig"]["inputs"]
        )
        output = self.type(item, inner["sig"]["output"] or {"tuple": []}, False)
        keyword = "async " if inner["header"]["is_async"] else ""
        return f"signature!({keyword}fn {path}({', '.join(inputs)}) -> {output});".replace("Self", owner)

    def literal(self, struct: Item) -> str:
        fields = self.library.fields(struct)
        types = (self.type(struct, self.library.inner(field)[1], True) for field in fields)
        pairs = (f"{name}: {type}" for name, type in zip(self.library.names(fields), types))
        return f"literal!({self.library.path(struct)} {{ {', '.join(pairs)} }});"

    def type(self, user: Item, type: Json, is_input: bool) -> str:
        [(kind, inner)] = type.items()
        match kind:
            case "primitive" | "generic":
                return str(inner)
            case "borrowed_ref":
                return ("&mut " if inner["is_mutable"] else "&") + self.type(user, inner["type"], is_input)
            case "slice":
                return f"[{self.type(user, inner, is_input)}]"
            case "tuple":
                return f"({', '.join(self.type(user, one, is_input) for one in inner)})"
            case "dyn_trait":
                return "dyn " + self.named(user, inner["traits"][0]["trait"], is_input)
            case "resolved_path":
                return self.named(user, inner, is_input)
        raise NotImplementedError(f"{self.library.json(user)['name']} has a type of the kind {kind}")

    def named(self, user: Item, path: Json, is_input: bool) -> str:
        item = self.library.resolve(user.crate, path["id"])
        name = self.library.path(item) if item else foreign_path(path["path"])
        if item and is_input and item not in self.inputs and self.has_literal(item):
            self.inputs.append(item)
        arguments = path["args"]["angle_bracketed"]["args"] if path["args"] else []
        types = [self.type(user, argument["type"], is_input) for argument in arguments if "type" in argument]
        return f"{name}<{', '.join(types)}>" if types else name

    def has_literal(self, item: Item) -> bool:
        kind, inner = self.library.inner(item)
        if kind != "struct" or self.library.json(item)["name"] in OPAQUE or "plain" not in inner["kind"]:
            return False
        return not inner["kind"]["plain"]["has_stripped_fields"]


def main() -> None:
    library = Library(pathlib.Path(sys.argv[1]))
    print("// Written by `../../paths.py`. `../../library.rs` compiles it.")
    for line in [*path_lines(library), *Signatures(library).lines()]:
        print(textwrap.fill(line, WIDTH, subsequent_indent="    ", break_long_words=False, break_on_hyphens=False))


if __name__ == "__main__":
    main()
