"""The steps of a sequence and their text form, which README.md describes. Pure."""

from __future__ import annotations

import dataclasses
import re

APPS = ["a", "b"]


@dataclasses.dataclass(frozen=True)
class Variant:
    """One Compose file of an app. Its service `db` and its job `note` write to `volume`."""

    volume: str
    external: bool = False
    # The value of `x-standby.failover`; empty without standby copies.
    failover: str = ""
    # How long `db` keeps running after SIGTERM. If it does, backups stop it instead of pausing it.
    linger_s: int = 0
    # A second volume, to which only `muster run dump` writes.
    dumps: str = ""


VARIANTS = {
    "a": {
        "plain": Variant("a_data"),
        "standby": Variant("a_data", failover="manual"),
        "auto": Variant("a_data", failover="auto"),
        "renamed": Variant("a_next"),
        "slow": Variant("a_data", linger_s=5),
        "dumps": Variant("a_data", dumps="a_data.backup"),
    },
    "b": {
        "plain": Variant("b_data"),
        "standby": Variant("b_data", failover="manual"),
        "renamed": Variant("b_next"),
        "shared": Variant("a_data"),
        "external": Variant("a_data", external=True),
    },
}

# Faults after which the other hosts cannot reach the agent.
OUTAGES = ["power-cut", "partition", "hang"]
FULL_DISKS = ["fill-state", "fill-docker"]
FAULTS = [*OUTAGES, *FULL_DISKS, "lose-volumes"]

APP, VOLUME = "[ab]", r"[ab]_[\w.]+"
HOST = rf"(h[123]|(home|standby|former|empty|other):{VOLUME})"
FILE = "|".join(f"{app}( ({'|'.join(variants)}))?" for app, variants in VARIANTS.items())
# The arguments of each kind of step, as regular expressions.
SYNTAX = {
    **dict.fromkeys(["up", "up-d"], FILE),
    **dict.fromkeys(["down", "down-v", "stop", "start", "restart", "rm", "rollback", "job", "run", "restore"], APP),
    "scale": rf"{APP} \d",
    **dict.fromkeys(["mv", "mv-replace"], f"{VOLUME} {HOST}"),
    **dict.fromkeys(["promote", "await-standby"], VOLUME),
    "volume-rm": f"(old:)?{VOLUME}( {HOST})?",
    **dict.fromkeys(["drain", "forget", "forget-force", *FAULTS], HOST),
    **dict.fromkeys(["prune", "backup", "activate", "join", "repair"], ""),
    "wait": r"\d{1,3}",
}


@dataclasses.dataclass(frozen=True)
class Action:
    """A command, a fault, a repair or a pause."""

    kind: str
    arguments: tuple[str, ...] = ()

    def __str__(self) -> str:
        return " ".join([self.kind, *self.arguments])


@dataclasses.dataclass(frozen=True)
class Step:
    """One action, or two: the second one begins when the first one stops or pauses a service."""

    actions: tuple[Action, ...]
    # `done` or `refused` if the first action must end that way, and what it must print.
    outcome: str = ""
    prints: str = ""

    def __str__(self) -> str:
        text = " & ".join(map(str, self.actions))
        return text + (f" => {self.outcome}" if self.outcome else "") + (f": {self.prints}" if self.prints else "")


def parse_step(line: str) -> Step:
    """Raises `ValueError` if the line is not a step."""
    text, _, expected = line.partition("=>")
    outcome, _, prints = (part.strip() for part in expected.partition(":"))
    actions = []
    for part in text.split("&"):
        kind, *arguments = part.split() or [""]
        if kind not in SYNTAX or not re.fullmatch(SYNTAX[kind], " ".join(arguments)):
            raise ValueError(f"invalid step `{line.strip()}`")
        actions.append(Action(kind, tuple(arguments)))
    if len(actions) > 2 or outcome not in ("", "done", "refused"):
        raise ValueError(f"invalid step `{line.strip()}`")
    return Step(tuple(actions), outcome, prints)


def parse(text: str) -> list[Step]:
    """Parses steps that are separated by lines or semicolons. `#` starts a comment."""
    lines = re.split("[\n;]", re.sub("#.*", "", text))
    return [parse_step(line) for line in lines if line.strip()]
