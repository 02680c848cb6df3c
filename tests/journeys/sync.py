"""The steps of Gitea's journey that only exist with `volume protect --sync`."""

from __future__ import annotations

import json

from tests.examples.cluster import check, eventually

from .apps import JSON, Gitea
from .machines import Machines, address

ISSUES = "/api/v1/repos/owner/first/issues"
N_ISSUES = 10


def protect(machines: Machines) -> None:
    options = ["--sync", "--failover", "auto", "--every", "1m", "--yes", "--detach"]
    machines.muster(machines.results, "volume", "protect", *options).success("volume protect")


def await_in_sync(app: Gitea) -> None:
    eventually("the copy is in sync", lambda: "in sync" in app.machines.muster(app.folder, "volume", "ls").output)
    print("  its database is in sync", flush=True)


def fail_over(app: Gitea) -> None:
    """Issues exist only in the database, so none may be lost."""
    machines = app.machines
    find = "docker ps --quiet --filter label=muster.service=db"
    (writer,) = (number for number in machines.numbers if machines.control("ssh", number, find).output.strip())
    app.server = f"{address(next(number for number in machines.numbers if number != writer))}:{app.port}"
    await_in_sync(app)
    titles = {f"issue {n}" for n in range(N_ISSUES)}
    for title in titles:
        app.request(ISSUES, "--user", app.LOGIN, *JSON, json.dumps({"title": title}))
    print("the machine of Gitea loses its power", flush=True)
    machines.control("kill", writer).success(f"kill m{writer}")
    eventually("gitea answers", lambda: machines.curl(f"http://{app.server}{ISSUES}").code == 0)
    check({issue["title"] for issue in app.query(ISSUES)} == titles, "gitea has all issues on another machine")
    check(app.read() == {"first", "second"}, "it has its repositories")
    await_in_sync(app)
    machines.control("boot", writer).success(f"boot m{writer}")
