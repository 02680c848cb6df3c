"""Chooses the next step from the model's state and a random generator. Pure."""

from __future__ import annotations

import random

from cluster import HOSTS
from model import State, resolve
from steps import APPS, FULL_DISKS, VARIANTS, Step, parse_step

# Weights of Compose files, where they are not 1.
VARIANT_WEIGHTS = {"a standby": 4, "a auto": 2, "b standby": 2, "b external": 2}
# The kinds of steps that become more likely after each kind, because they meet what it has left behind.
FOLLOWERS = {
    "power-cut": {"promote", "forget", "forget-force"},
    "partition": {"promote", "down-v", "wait"},
    "hang": {"promote", "up", "mv"},
    "fill-docker": {"mv", "backup", "restore", "wait"},
    "lose-volumes": {"promote", "up", "restart", "mv", "backup", "restore", "wait"},
    "fill-state": {"mv", "up", "down-v"},
    "promote": {"restart", "rollback", "up", "scale", "prune", "repair"},
    "mv": {"rollback", "restart", "power-cut", "prune", "volume-rm", "mv-replace"},
    "mv-replace": {"rollback", "power-cut", "prune"},
    "stop": {"mv", "drain", "backup", "power-cut"},
    "rm": {"mv", "prune", "backup"},
    "up-d": {"up", "restart", "rollback", "mv", "down-v"},
    "down": {"up", "rollback", "down-v"},
    "down-v": {"down", "rm", "up"},
    "backup": {"restore", "mv", "down-v"},
    "restore": {"power-cut", "rollback"},
    "await-standby": {"power-cut", "partition"},
    "drain": {"forget", "rollback"},
    "forget-force": {"up", "prune", "restore"},
    "repair": {"restart", "rollback", "prune", "up"},
}
# Factors for the followers of the last step and of the one before.
BOOSTS = (5, 2.5)
# How often a command that stops services is interrupted by another action.
OVERLAP_SHARE = 0.3


def next_step(state: State, earlier: list[Step], rng: random.Random) -> Step:
    options = [(parse_step(text), weight) for text, weight in _options(state) if weight > 0]
    weights = []
    for step, weight in options:
        action = resolve(state, step.actions[0])
        if not action:
            weight = 0
        elif action.kind.startswith("mv") and action.arguments[1] in state.unreachable():
            weight *= 0.1
        for past, boost in zip(reversed(earlier), BOOSTS):
            weight *= boost if step.actions[0].kind in FOLLOWERS.get(past.actions[-1].kind, ()) else 1
        weights.append(weight)
    step = rng.choices([step for step, _ in options], weights)[0]
    first = step.actions[0]
    if first.kind in ("mv", "mv-replace", "backup") and not state.faults and rng.random() < OVERLAP_SHARE:
        volume = first.arguments[0] if first.arguments else rng.choice(sorted(state.homes) or ["a_data"])
        app = min(state.seen.users(volume), default="a")
        hosts = [f"home:{volume}", *first.arguments[1:]]
        seconds = [f"up {app} {rng.choice(list(VARIANTS[app]))}", f"restart {app}", f"down {app}", f"rollback {app}"]
        seconds += [f"{fault} {host}" for fault in ("power-cut", "partition") for host in hosts]
        return parse_step(f"{step} & {rng.choice(seconds)}")
    return step


def _options(state: State) -> list[tuple[str, float]]:
    """Returns steps with weights. Those that can only be refused or time out are rare, but possible."""
    seen = state.seen
    options: list[tuple[str, float]] = []
    for name in APPS:
        app = seen.apps.get(name)
        # Commands for an app whose host is away mostly wait until they time out.
        scale = 0.25 if app and state.homes.get(app.variant.volume) in state.unreachable() else 1
        for variant in VARIANTS[name]:
            weight: float = VARIANT_WEIGHTS.get(f"{name} {variant}", 1)
            options.append((f"up {name} {variant}", weight * scale * (0.25 if app else 1.5)))
            options.append((f"up-d {name} {variant}", weight * (0.05 if app else 0.3)))
        if not app:
            weight = 1.0 if name in state.declared else 0
            options += [(f"down-v {name}", weight), (f"rollback {name}", weight)]
            options.append((f"restore {name}", 2 * weight if state.snapshots else 0))
            continue
        weights = {"up": 0.7, "down": 1, "down-v": 0.7, "stop": 1, "restart": 1.2, "rm": 0.6, "rollback": 1.5, "job": 1}
        weights |= {"start": 4 if app.is_stopped else 0.2, "run": 5 if app.variant.dumps else 0}
        weights |= {"restore": 2 if state.snapshots else 0.1}
        options += [(f"{kind} {name}", weight * scale) for kind, weight in weights.items()]
        options += [(f"scale {name} {n}", 0.4 * scale) for n in range(3) if n != app.n_running]
    for volume in sorted(state.homes):
        options += _volume_options(state, volume)
    options += [("prune", 1), ("backup", 2.5 if seen.apps else 0), ("wait 12", 0.3)]
    options += [("repair", 4 * len(state.faults)), ("activate", 5 * len(seen.drained))]
    return [*options, ("join", 0 if state.faults else 8 * (len(HOSTS) - len(seen.members)))]


def _volume_options(state: State, volume: str) -> list[tuple[str, float]]:
    users = state.seen.users(volume)
    failovers = {state.seen.apps[app].variant.failover for app in users} - {""}
    has_copy = any(writes for (_, name), writes in state.seen.copies.items() if name == f"{volume}.standby")
    is_away = state.homes[volume] in state.unreachable() or state.faults.get(state.homes[volume]) == "lose-volumes"
    scale = (0.2 if is_away else 1) if users else 0.05
    options = [(f"mv {volume} empty:{volume}", 1.5 * scale), (f"mv {volume} standby:{volume}", scale)]
    options += [(f"mv-replace {volume} former:{volume}", 1.5 * scale), (f"mv {volume} former:{volume}", 0.2 * scale)]
    options += [(f"volume-rm {volume}", 0.3), (f"volume-rm old:{volume}", 0.5)]
    options += [(f"volume-rm {volume} former:{volume}", 0.6), (f"volume-rm {volume} home:{volume}", 0.3)]
    options += [(f"promote {volume}", (8 if is_away else 0.2) if has_copy else 0.05)]
    options += [(f"await-standby {volume}", (0.5 if has_copy else 6) if failovers and not state.faults else 0)]
    # Longer than an automatic failover takes.
    options += [("wait 75", 25 if is_away and "auto" in failovers and has_copy else 0)]
    for role, share in (("home", 3 if has_copy else 1), ("standby", 0.3), ("former", 0.2)):
        weights = {"power-cut": 1, "partition": 0.5, "hang": 0.3, "lose-volumes": 0.7} | dict.fromkeys(FULL_DISKS, 0.2)
        options += [(f"{fault} {role}:{volume}", weight * share * scale) for fault, weight in weights.items()]
    if len(state.seen.members) == len(HOSTS):
        options += [(f"drain home:{volume}", 0 if state.seen.drained else 0.8 * scale)]
        options += [(f"{kind} home:{volume}", 0.6 if is_away else 0.1) for kind in ("forget", "forget-force")]
        options += [(f"forget {role}:{volume}", 0.4 if state.seen.drained else 0.1) for role in ("former", "standby")]
    return options


def closing_step(state: State, earlier: list[Step]) -> Step | None:
    """Returns the next of the steps that end each sequence: they repair all faults, and read each volume again."""
    texts = ["repair"] * bool(state.faults) + ["activate"] * bool(state.seen.drained)
    for name, app in sorted(state.seen.apps.items()):
        # An update or a move that has not finished must not be stuck.
        if [one.version for one in state.seen.containers if one.app == name] != [app.version] * app.n_running:
            texts += [f"up {name} {app.variant_name} => done"] * bool(state.writes(app.variant.volume))
    for volume in sorted({write.volume for write in state.readable} - {one.volume for one in state.seen.containers}):
        if users := state.seen.users(volume):
            # The data of an app must be usable. Other volumes may have several copies, so that `up` has to ask.
            texts += [f"up {app} {state.seen.apps[app].variant_name} => done" for app in sorted(users)[:1]]
        else:
            names = [name for name, variant in VARIANTS[volume[0]].items() if variant.volume == volume]
            texts += [f"up {volume[0]} {name}" for name in names[:1]]
    return next((step for step in map(parse_step, texts) if step not in earlier), None)
