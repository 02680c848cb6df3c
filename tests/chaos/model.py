"""Tracks which writes must survive, and checks the invariants after each step. Pure.

The model does not predict where muster places a service or whether it accepts a command. It only knows which commands
may lose which writes. `promises.py` checks the third invariant.
"""

from __future__ import annotations

import collections
import copy
import dataclasses
import itertools
from collections.abc import Iterable

import promises
from facts import Confirmation, Observation, Result, Write
from steps import FAULTS, OUTAGES, Action

LOST, TWO_WRITERS, NOT_DONE = "lost write", "two writers", "not done"
# The time of a standby copy is rounded to seconds.
ROUNDING_S = 1
# The exit code of a command that was refused before it changed anything.
USER_ERROR = 1


@dataclasses.dataclass(frozen=True)
class Violation:
    invariant: str
    detail: str

    def __str__(self) -> str:
        return f"{self.invariant}: {self.detail}"


@dataclasses.dataclass
class State:
    seen: Observation
    # Writes that services must be able to read, each with the time since which it has been in its volume.
    readable: dict[Write, float] = dataclasses.field(default_factory=dict)
    # Writes that services need not read any more, but that must stay on some disk.
    set_aside: set[Write] = dataclasses.field(default_factory=set)
    # The host with the current copy of each volume.
    homes: dict[str, str] = dataclasses.field(default_factory=dict)
    # The volumes that `down -v` of each app may delete.
    declared: dict[str, set[str]] = dataclasses.field(default_factory=dict)
    # What each snapshot must contain, and when its backup ended.
    snapshots: dict[str, tuple[frozenset[Write], float]] = dataclasses.field(default_factory=dict)
    # The kind of fault, by host.
    faults: dict[str, str] = dataclasses.field(default_factory=dict)
    # Volumes that the user has given up on a host that cannot know it yet. Writes to them do not count.
    abandoned: set[tuple[str, str]] = dataclasses.field(default_factory=set)

    def unreachable(self) -> set[str]:
        return {host for host, fault in self.faults.items() if fault in OUTAGES}

    def writes(self, volume: str) -> set[Write]:
        return {write for write in self.readable if write.volume == volume}

    def release(self, writes: Iterable[Write]) -> None:
        """Lets services continue without these writes."""
        for write in list(writes):
            if self.readable.pop(write, None) is not None:
                self.set_aside.add(write)

    def forget(self, writes: Iterable[Write]) -> None:
        """Allows these writes to be deleted."""
        for write in list(writes):
            self.readable.pop(write, None)
            self.set_aside.discard(write)

    def everything(self, volume: str) -> set[Write]:
        return {write for write in itertools.chain(self.readable, self.set_aside) if write.volume == volume}


def resolve(state: State, action: Action) -> Action | None:
    """Replaces roles such as `home:a_data` by names. Returns `None` if the action is not possible now."""
    arguments = tuple(_name(state, word) if ":" in word else word for word in action.arguments)
    if "" in arguments:
        return None
    if action.kind in FAULTS:
        # Commands need a healthy host that knows all earlier commands.
        healthy = state.seen.members - set(state.faults)
        if arguments[0] not in healthy or len(healthy) < 2 or (action.kind in OUTAGES and state.unreachable()):
            return None
    if action.kind.startswith("forget") and not state.seen.members - set(state.faults) - {arguments[0]}:
        return None
    return Action(action.kind, arguments)


def _name(state: State, word: str) -> str:
    role, _, volume = word.partition(":")
    copies, home = state.seen.copies, state.homes.get(volume, "")
    if role == "old":
        return min((name for _, name in copies if name.startswith(f"{volume}.old-")), default="")
    others = sorted(state.seen.members - {home})
    standby = [host for host in others if (host, f"{volume}.standby") in copies]
    former = [host for host in others if (host, volume) in copies]
    empty = [host for host in others if host not in standby + former]
    hosts = {"home": [home], "standby": standby, "former": former, "empty": empty, "other": others}[role]
    return hosts[0] if hosts else ""


def judge(before: State, results: list[Result], now: Observation) -> tuple[State, list[Violation]]:
    """Returns the state after a step, and the invariants that the step has violated."""
    state = dataclasses.replace(copy.deepcopy(dataclasses.replace(before, seen=Observation())), seen=now)
    kinds = {result.action.kind for result in results}
    for result in results:
        if result.action.kind in FAULTS:
            state.faults[result.action.arguments[0]] = result.action.kind
    for name, app in now.apps.items():
        state.declared.setdefault(name, set()).update(() if app.variant.external else app.volumes())
    for one in _counting(state):
        state.readable[one.write] = one.at
        state.homes[one.write.volume] = one.host
    _fail_over(before, state)
    for result in results:
        if effect := EFFECTS.get(result.action.kind):
            effect(before, state, result)
    confirmations = _counting(state)
    if "repair" in kinds:
        state.faults.clear()
        state.abandoned.clear()
    found = [Violation(LOST, detail) for detail in _lost(state)]
    found += [Violation(TWO_WRITERS, detail) for detail in _two_writers(before, state, confirmations)]
    broken = promises.broken(before.seen, results, now, set(before.faults) | set(state.faults))
    return state, found + [Violation(NOT_DONE, detail) for detail in broken + _not_restored(before, results, now)]


def _counts(state: State, volume: str, host: str) -> bool:
    return host in state.seen.members and (volume, host) not in state.abandoned


def _counting(state: State) -> list[Confirmation]:
    return [one for one in state.seen.confirmations if _counts(state, one.write.volume, one.host)]


# --- What may be lost ---


def _fail_over(before: State, state: State) -> None:
    """With `failover: auto`, the Compose file has accepted the loss of what the standby copy lacks."""
    for volume in {app.variant.volume for app in before.seen.apps.values() if app.variant.failover == "auto"}:
        home = before.homes.get(volume, "")
        if before.faults.get(home) not in ("power-cut", "partition", "lose-volumes"):
            continue
        for host in state.seen.members - {home}:
            standby = before.seen.copies.get((host, f"{volume}.standby"))
            if standby is not None and state.seen.copies.get((host, volume)) != before.seen.copies.get((host, volume)):
                last = {one.write for one in state.seen.confirmations if one.host == home}
                state.release(state.writes(volume) & (before.writes(volume) | last) - standby)
                state.homes[volume] = host


def _promote(before: State, state: State, result: Result) -> None:
    """The command names the time of the copy, and warns that a host that is only cut off keeps writing."""
    for volume in result.json.get("volumes", []):
        old, copied = result.json["from"], result.json["copied"] - ROUNDING_S
        later = {write for write in before.writes(volume) if before.readable[write] >= copied}
        state.release(later | {one.write for one in state.seen.confirmations if one.host == old} & state.writes(volume))
        state.homes[volume] = result.json["host"]
        if state.faults.get(old) in ("partition", "hang"):
            state.abandoned.add((volume, old))


def _down_with_volumes(before: State, state: State, result: Result) -> None:
    """Deletes the app's own volumes, unless another app names them. One that timed out may have begun."""
    (app,) = result.action.arguments
    if app in state.seen.apps or (result.code == USER_ERROR and app not in before.seen.apps):
        return
    deleted = {volume for volume in state.declared.get(app, ()) if not state.seen.users(volume)}
    for volume in deleted:
        state.forget(state.everything(volume))
        state.homes.pop(volume, None)
        state.abandoned.update((volume, host) for host in state.faults)
        state.declared[app].remove(volume)


def _remove_volumes(before: State, state: State, result: Result) -> None:
    """Deletes the copies that the command lists, but never the current data of an app."""
    removed = promises.removed_copies(result)
    left = {place: writes for place, writes in before.seen.copies.items() if place not in removed}
    for write in set().union(*(before.seen.copies.get(place, frozenset()) for place in removed)):
        is_needed = write in state.readable and before.seen.users(write.volume)
        if not is_needed and not any(write in left.get((host, write.volume), ()) for host in state.seen.members):
            state.forget([write])


def _forget_host(before: State, state: State, result: Result) -> None:
    """Gives up what only this host has. The data of an app needs `--force`. Copies on other hosts must stay."""
    (host,) = result.action.arguments
    if host in state.seen.members or host not in before.seen.members:
        return
    left = {place: writes for place, writes in before.seen.copies.items() if place[0] in state.seen.members}
    for volume in {write.volume for write in state.readable}:
        is_accepted = result.action.kind == "forget-force" or not before.seen.users(volume)
        is_elsewhere = any(before.writes(volume) <= writes for (_, name), writes in left.items() if name == volume)
        if is_accepted and (before.homes.get(volume) == host or not is_elsewhere):
            state.release(before.writes(volume))
    # Half-finished copies of moves and backups do not count.
    lasting = [
        {write for write in writes if name == write.volume or ".standby" in name or ".old-" in name}
        for (_, name), writes in left.items()
    ]
    state.set_aside &= set().union(*lasting)
    state.homes = {volume: home for volume, home in state.homes.items() if home != host}


def _move(before: State, state: State, result: Result) -> None:
    """`--replace` overwrites an unused copy on the new host."""
    volume, host = result.action.arguments
    together = {volume}.union(*(before.seen.apps[app].volumes() for app in before.seen.users(volume)))
    for name in together:
        if result.action.kind == "mv-replace":
            state.set_aside -= before.seen.copies.get((host, name), frozenset())
        if result.code == 0 and (host, name) in state.seen.copies:
            state.homes[name] = host


def _drain(before: State, state: State, result: Result) -> None:
    """Follows volumes that have moved without a running service."""
    for (host, name), writes in state.seen.copies.items():
        is_new = writes != before.seen.copies.get((host, name)) and host != result.action.arguments[0]
        if is_new and state.homes.get(name) == result.action.arguments[0] and state.writes(name) <= writes:
            state.homes[name] = host


def _back_up(before: State, state: State, result: Result) -> None:
    for volume, snapshot in promises.snapshots(result):
        state.snapshots[snapshot] = (frozenset(before.writes(volume)), result.ended)


def _restore(before: State, state: State, result: Result) -> None:
    """Replaces the current data by a snapshot, and says so first. Containers that start afterwards count again."""
    restored = promises.restored(result)
    if not result.json and result.code != USER_ERROR and "will be deleted" in result.printed:
        # The command has lost track of the restore, so either the old or the restored data may be there.
        app = before.seen.apps.get(result.action.arguments[0])
        for volume in app.volumes() if app else ():
            state.forget(state.everything(volume))
    for volume, host, snapshot in restored:
        earlier = {write.writer for writes in before.seen.copies.values() for write in writes}
        state.forget(write for write in state.writes(volume) if write.writer in earlier)
        # A container may have started after the last step, and been stopped by the restore.
        stopped = {one.write.writer for one in state.seen.confirmations if one.stopping}
        state.release(write for write in state.writes(volume) if write.writer in stopped)
        state.set_aside -= before.seen.copies.get((host, volume), frozenset())
        state.readable.update(dict.fromkeys(state.snapshots.get(snapshot, (frozenset(), 0))[0], result.ended))
        state.homes[volume] = host


EFFECTS = {
    "promote": _promote,
    "down-v": _down_with_volumes,
    "volume-rm": _remove_volumes,
    "prune": _remove_volumes,
    "forget": _forget_host,
    "forget-force": _forget_host,
    "mv": _move,
    "mv-replace": _move,
    "drain": _drain,
    "backup": _back_up,
    "restore": _restore,
}


# --- The invariants ---


def _lost(state: State) -> list[str]:
    """Each running service reads all writes. Without one, they are at least on the disk of a member."""
    found = []
    for one in state.seen.containers:
        if _counts(state, one.volume, one.host) and (missing := state.writes(one.volume) - one.reads):
            found.append(f"app `{one.app}` on {one.host} cannot read {_describe(missing)}")
    on_disks = set().union(*(writes for (host, _), writes in state.seen.copies.items() if host in state.seen.members))
    if missing := (set(state.readable) | state.set_aside) - on_disks:
        found.append(f"no host has {_describe(missing)}")
    return found


def _two_writers(before: State, state: State, confirmations: list[Confirmation]) -> list[str]:
    """Writers may share a volume only on one host, and only if they are different replicas, jobs or apps."""
    found = set()
    running = [one for one in state.seen.containers if _counts(state, one.volume, one.host)]
    for one, other in itertools.combinations(running, 2):
        if one.volume == other.volume and one.host != other.host:
            found.add(f"`{one.volume}` is in use on {one.host} and {other.host}")
    by_writer = collections.defaultdict(list)
    for confirmation in confirmations:
        by_writer[confirmation.write.writer].append(confirmation)
    for first, second in itertools.combinations(by_writer.values(), 2):
        a, b = first[0], second[0]
        if a.write.volume != b.write.volume or a.at >= second[-1].at or b.at >= first[-1].at:
            continue
        if a.host != b.host:
            found.add(f"{a.host} and {b.host} wrote to `{a.write.volume}` at the same time")
        elif (a.app, a.service, b.service) == (b.app, "db", "db") and _has_one_replica(a.app, before.seen, state.seen):
            found.add(f"two containers of the only replica of app `{a.app}` wrote to `{a.write.volume}`")
    return sorted(found)


def _has_one_replica(app: str, before: Observation, now: Observation) -> bool:
    asked = [seen.apps[app].n_running for seen in (before, now) if app in seen.apps]
    return max([*asked, sum(one.app == app for one in before.containers)]) <= 1


def _not_restored(before: State, results: list[Result], now: Observation) -> list[str]:
    found = []
    for result in (result for result in results if result.action.kind == "restore"):
        for volume, host, snapshot in promises.restored(result):
            saved, ended = before.snapshots.get(snapshot, (frozenset(), result.ended))
            newer = {write for write in before.writes(volume) - saved if before.readable[write] > ended}
            if left := newer & now.copies.get((host, volume), frozenset()):
                found.append(f"`{result.action}` has left {_describe(left)} on {host}")
    return found


def _describe(writes: set[Write]) -> str:
    first = min(writes)
    volumes = "`, `".join(sorted({write.volume for write in writes}))
    return f"{len(writes)} confirmed writes to `{volumes}`, such as {first.writer}:{first.number}"
