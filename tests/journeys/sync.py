"""The steps of Gitea's journey that only exist with `volume protect --sync`."""

from __future__ import annotations

import json
import re

from tests.examples.cluster import check, eventually

from .apps import JSON, Gitea
from .machines import Machines, address

ISSUES = "/api/v1/repos/owner/first/issues"
N_ISSUES = 10
RECOVERY = re.compile(r"`muster volume recover (\S+)`")


def protect(machines: Machines, *more: str) -> None:
    options = ["--sync", "--failover", "auto", "--every", "1m", "--yes", "--detach", *more]
    machines.muster(machines.results, "volume", "protect", *options).success("volume protect")


def await_in_sync(app: Gitea) -> None:
    eventually("the copy is in sync", lambda: "in sync" in app.machines.muster(app.folder, "volume", "ls").output)
    print("  its database is in sync", flush=True)


def machine_with(machines: Machines, label: str) -> int:
    find = f"docker ps --quiet --filter label={label}"
    (found,) = (number for number in machines.numbers if machines.control("ssh", number, find).output.strip())
    return found


def cut_power_after_writes(app: Gitea) -> tuple[int, int, set[str]]:
    """Returns the machines of the database and of its standby, and the titles of all issues."""
    machines = app.machines
    await_in_sync(app)
    writer, standby = (machine_with(machines, f"muster.service={name}") for name in ("db", "wal"))
    app.server = f"{address(standby)}:{app.port}"
    titles = issue_titles(app)
    for title in [f"issue {len(titles) + n}" for n in range(N_ISSUES)]:
        app.request(ISSUES, "--user", app.LOGIN, *JSON, json.dumps({"title": title}))
        titles.add(title)
    print("the machine of Gitea loses its power", flush=True)
    machines.control("kill", writer).success(f"kill m{writer}")
    return writer, standby, titles


def issue_titles(app: Gitea) -> set[str]:
    return {issue["title"] for issue in app.query(ISSUES)}


def await_issues(app: Gitea, titles: set[str]) -> None:
    eventually("gitea answers", lambda: app.machines.curl(f"http://{app.server}{ISSUES}").code == 0)
    check(issue_titles(app) == titles, "gitea has all issues on another machine")


def check_data(app: Gitea, titles: set[str]) -> None:
    await_issues(app, titles)
    check(app.read() == {"first", "second"}, "it has its repositories")
    await_in_sync(app)


def fail_over(app: Gitea) -> None:
    """Issues exist only in the database, so none may be lost."""
    writer, _, titles = cut_power_after_writes(app)
    check_data(app, titles)
    app.machines.control("boot", writer).success(f"boot m{writer}")


def recover_from_lost_log(app: Gitea) -> None:
    """The standby loses its log before it can take over, so Gitea waits for the originals."""
    machines = app.machines
    writer, standby, titles = cut_power_after_writes(app)
    signal = "systemctl kill --kill-whom=main muster --signal"
    lose_log = f"{signal} STOP && rm -r /var/lib/docker/volumes/*/muster-wal/* && {signal} KILL"
    machines.control("ssh", standby, lose_log).success("deleting the log")

    def status() -> str:
        return machines.muster(app.folder, "ps", "--json").output

    eventually("the failover is blocked", lambda: "cannot fail over" in status())
    machines.control("boot", writer).success(f"boot m{writer}")
    eventually("`ps` names the recovery", lambda: RECOVERY.search(status()))
    app.muster("volume", "recover", "--yes", RECOVERY.findall(status())[0])
    check_data(app, titles)


def return_to_preferred_host(app: Gitea) -> None:
    """Installs Gitea on the second machine, which then fails and comes back."""
    machines = app.machines
    app.copy_project()
    app.edit("compose.yaml", "  db:\n", "  db:\n    x-preferred-host: {name: m2, after: 1m}\n")
    app.install()
    app.write("first")
    app.muster("volume", "protect")
    writer, _, titles = cut_power_after_writes(app)
    check(writer == 2, "it has started on its preferred host")
    await_issues(app, titles)
    app.write("second")
    machines.control("boot", writer).success(f"boot m{writer}")
    eventually("the data has moved back", lambda: re.search("moved .* back to `m2`", app.muster("events")))
    check(machine_with(machines, "muster.service=db") == writer, "it is back on its preferred host")
    check_data(app, titles)
