"""Checks that a command that exits with 0 has done what it printed, and reads the JSON of commands. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from facts import Observation, Result


def removed_copies(result: Result) -> set[tuple[str, str]]:
    """Returns the host and name of the volumes that `volume rm` or `volume prune` has removed."""
    return {(one["host"], one["volume"]) for one in result.json.get("volumes", []) if not one.get("kept")}


def snapshots(result: Result) -> list[tuple[str, str]]:
    """Returns the volumes that `backup run` has saved, with their snapshots."""
    saved = [one for host in result.json.get("hosts", []) for one in host["volumes"]]
    return [(one["volume"], one["snapshot"]) for one in saved if one.get("snapshot") and not one.get("failure")]


def restored(result: Result) -> list[tuple[str, str, str]]:
    """Returns the volumes that `restore` has replaced, with their hosts and snapshots."""
    # The result for an app that had been removed is in `apps`. One with `problems` was refused.
    apps = [app for app in result.json.get("apps", [result.json]) if not app.get("problems")]
    volumes = [one for app in apps for one in app.get("volumes", [])]
    return [(one["volume"], one["host"], one["snapshot"]["id"]) for one in volumes if not one.get("failure")]


def broken(before: Observation, results: list[Result], now: Observation, faulty: set[str]) -> list[str]:
    """Returns what the commands of a step have not done. `faulty` are the hosts with a fault during the step."""
    found = []
    for result in results[1:]:
        if result.action.kind == "up" and result.code != 0 and result.version in result.history and not faulty:
            found.append(f"`{result.action}` during `{results[0].action}` neither waited nor was refused, but failed")
    # A second action that took effect may have undone the first one.
    last = next((result for result in reversed(results) if result.code == 0), None)
    if last and (last is results[-1] or before.apps == now.apps):
        found += [f"`{last.action}` exited with 0, but {what}" for what in _undone(before, last, now, faulty)]
    return found


def _undone(before: Observation, result: Result, now: Observation, faulty: set[str]) -> Iterator[str]:
    kind, arguments = result.action.kind, result.action.arguments
    if kind in ("up", "start", "restart", "scale", "rollback", "stop", "rm", "down", "down-v"):
        yield from _app_undone(before, result, now, faulty)
    elif kind in ("job", "run"):
        if not any(one.app == arguments[0] and one.service != "db" for one in now.confirmations):
            yield "it has not written anything"
    elif kind in ("mv", "mv-replace"):
        volume, host = arguments
        if (host, volume) not in now.copies:
            yield f"{host} has no volume `{volume}`"
        yield from _runs_on(volume, host, now, faulty)
    elif kind == "promote":
        # Version 1daf47a does not wait, and says so.
        if "to see them" not in result.printed:
            yield from _runs_on(result.json["volume"], result.json["host"], now, faulty)
    elif kind in ("volume-rm", "prune"):
        yield from (f"{host} still has `{name}`" for host, name in sorted(removed_copies(result) & set(now.copies)))
    elif kind == "backup":
        written = {name for (host, name), writes in before.copies.items() if writes and host in before.members}
        running = {one.volume for one in before.containers if one.host in before.members}
        needed = {name for name in written if before.users(name) and (not faulty or name in running)}
        yield from (f"`{name}` has no snapshot" for name in sorted(needed - dict(snapshots(result)).keys()))
    elif kind == "drain":
        staying = {one.app for one in now.containers if one.host == arguments[0]}
        yield from (f"app `{app}` still runs there" for app in sorted(staying) if not _mentions(result, app))
    elif kind.startswith("forget") and arguments[0] in now.members:
        yield "the host is still a member"


def _mentions(result: Result, app: str) -> bool:
    return any("stay" in line and (f"`{app}`" in line or f"{app}/" in line) for line in result.printed.splitlines())


def _runs_on(volume: str, host: str, now: Observation, faulty: set[str]) -> Iterator[str]:
    hosts = {one.host for one in now.containers if one.volume == volume and one.host in now.members}
    if hosts - faulty - {host}:
        yield f"`{volume}` is in use on {', '.join(sorted(hosts))}"
    if host not in hosts and any(
        now.apps[app].n_running and now.apps[app].variant.volume == volume for app in now.apps
    ):
        yield f"nothing uses `{volume}` on {host}"


def _app_undone(before: Observation, result: Result, now: Observation, faulty: set[str]) -> Iterator[str]:
    kind, name = result.action.kind, result.action.arguments[0]
    app, earlier = now.apps.get(name), before.apps.get(name)
    running = [one for one in now.containers if one.app == name and one.host in now.members]
    # Nobody can stop a container on a host that does not answer.
    healthy = [one for one in running if one.host not in faulty]
    if kind in ("stop", "rm", "down", "down-v"):
        if app and (app.n_running or kind.startswith("down")):
            yield "the app still asks for containers"
        yield from (f"a container still runs on {one.host}" for one in healthy)
        if kind == "down-v" and earlier and not earlier.variant.external:
            for host, volume in sorted(now.copies):
                if volume in earlier.volumes() and host in now.members - faulty and volume not in result.printed:
                    yield f"{host} still has `{volume}`"
        return
    if not app:
        if kind in ("up", "scale"):
            yield "there is no such app"
        return
    if kind == "up" and app.version != result.version:
        yield f"the app has version {app.version} instead of {result.version}"
    if (kind == "up" and not app.n_running) or (kind == "start" and app.is_stopped):
        yield "the service is stopped"
    if kind == "scale" and app.n_running not in (0, int(result.action.arguments[1])):
        yield f"the app asks for {app.n_running} containers"
    current = [one for one in running if one.version == app.version]
    if len(current) < app.n_running or len(healthy) > app.n_running:
        yield f"{len(running)} containers run, {len(current)} with the current version, instead of {app.n_running}"
    if kind == "restart" and {one.started for one in healthy} & {one.started for one in before.containers}:
        yield "a container was not restarted"
