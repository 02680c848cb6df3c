"""Takes real apps through their life on machines that `muster host add` sets up, from a laptop.

usage: python3 -m tests.journeys [APP…]    (`make journeys`)
       python3 -m tests.journeys --sync    (`make journey-sync`)
       python3 -m tests.journeys --recover [REPOSITORY…]    (`make test-recovery`)
"""

from __future__ import annotations

import argparse
import os
import pathlib
import signal
import sys
from collections.abc import Callable

from tests.behave.lab import REPOSITORY
from tests.examples.cluster import check, eventually

from . import recovery, sync
from .apps import APPS, App, Gitea
from .machines import Machines
from .repositories import REPOSITORIES

VOLUMES, UNPLUGGED = "/var/lib/docker/volumes", "/var/lib/docker/unplugged"


def install(app: App) -> None:
    app.copy_project()
    app.install()
    app.write("first")
    check(app.read() == {"first"}, f"{app.name} serves when `up` returns")


def update(app: App) -> None:
    app.prepare_update()
    app.muster("up")
    check(app.is_updated() and app.read() == {"first"}, f"{app.name} is updated, with its data")


def break_update(app: App) -> None:
    file, right, wrong = app.mistake()
    app.edit(file, right, wrong)
    done = app.machines.muster(app.folder, "up")
    check(done.code == 1 and "rolled back" in done.errors, f"a mistake in {app.name} fails `up`")
    check(app.complaint in done.errors, "it shows the app's own message")
    check(app.is_updated() and app.read() == {"first"}, "the previous version serves again")
    app.edit(file, wrong, right)
    app.muster("up")
    app.write("second")


def recover(app: App) -> None:
    def answers() -> bool:
        try:
            return app.is_updated()
        except RuntimeError:
            return False

    eventually(f"{app.name} answers", answers)
    check(app.read() == {"first", "second"}, f"{app.name} is back by itself, with its data")


def wait_for_disk(app: App) -> None:
    def says_so() -> bool:
        return "has disappeared" in app.machines.muster(app.folder, "ps").output

    eventually(f"{app.name} waits for its data", says_so)
    done = app.machines.muster(app.folder, "up")
    check(done.code == 3 and "volume forget" in done.errors, f"`up` does not start {app.name} without its data")


def restore(app: App) -> None:
    app.muster("backup", "run", app.name)
    app.write("regretted")
    if app.name == "gitea":
        listed = app.muster("backup", "ls") + app.muster("restore", "--dry-run", "--volume", "./postgres")
        check("./postgres" in listed and "gitea_" not in listed, "backups call folders by their names")
    app.muster("restore", "--yes")
    check(app.read() == {"first", "second"}, f"{app.name} has the data of its backup when `restore` returns")


def take_down(app: App) -> None:
    # Gitea has only folders, which survive `-v`.
    app.muster("down", *(["-v"] if app.name == "gitea" else []))
    app.muster("up")
    check(app.read() == {"first", "second"}, f"{app.name} has its data after `down` and `up`")
    app.muster("down")


def journey(machines: Machines, apps: list[App], after_step: Callable[[], None] = lambda: None) -> None:
    for app in apps:
        for step in (install, update, break_update):
            step(app)
            after_step()
    print("all machines lose their power", flush=True)
    machines.cut_power()
    for app in apps:
        recover(app)
    after_step()
    print("all machines boot without the disk for Docker's volumes, and then with it", flush=True)
    for old, new, step in ((VOLUMES, UNPLUGGED, wait_for_disk), (UNPLUGGED, VOLUMES, recover)):
        machines.rename(old, new)
        machines.cut_power()
        for app in apps:
            step(app)
    (machines.results / "password").write_text("only-for-tests")
    repository = ["/mnt/nas", "--password-file", "password", "--no-schedule"]
    machines.muster(machines.results, "backup", "set", *repository).success("backup set")
    for app in apps:
        restore(app)
        after_step()
        take_down(app)


def journey_with_sync(machines: Machines) -> None:
    """Gitea's journey with a synchronous copy, which must be in sync after each step. Then hosts fail."""
    app = Gitea(machines)
    sync.protect(machines)
    journey(machines, [app], lambda: sync.await_in_sync(app))
    app.muster("up")
    sync.fail_over(app)
    sync.recover_from_lost_log(app)


def journey_with_witness(machines: Machines) -> None:
    """Gitea with a synchronous copy on two machines. Its preferred host fails twice."""
    app = Gitea(machines)
    sync.protect(machines, "--witness", "/mnt/nas")
    sync.return_to_preferred_host(app)
    _, _, titles = sync.cut_power_after_writes(app)
    sync.await_issues(app, titles)


def main() -> None:
    # Exit through Python, so that the machines are removed.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    parser = argparse.ArgumentParser("journeys", description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("names", nargs="*", metavar="APP", help=f"some of {', '.join(APPS)} (all)")
    parser.add_argument(
        "--recover", nargs="*", choices=REPOSITORIES, help="destroy all machines, and restore from these (all)"
    )
    parser.add_argument("--sync", action="store_true", help="take Gitea with a synchronous copy, and cut its power")
    arguments = parser.parse_args()
    muster = pathlib.Path(os.environ.get("MUSTER") or REPOSITORY / "target/debug/muster")
    if arguments.recover is not None:
        if arguments.names:
            parser.error("--recover always takes all apps")
        recovery.journey(muster, REPOSITORY / "target/recovery", arguments.recover or list(REPOSITORIES))
        return
    if arguments.sync and arguments.names:
        parser.error("--sync always takes Gitea")
    names = arguments.names or list(APPS)
    if unknown := set(names) - set(APPS):
        parser.error(f"unknown app: {', '.join(unknown)}; choose from {', '.join(APPS)}")
    results = REPOSITORY / "target/journeys"
    print(f"journeys: the commands and their output are in {results}/commands.log", flush=True)
    with Machines(muster, results) as machines:
        if arguments.sync:
            journey_with_sync(machines)
        else:
            journey(machines, [APPS[name](machines) for name in names])
    if arguments.sync:
        with Machines(muster, results / "pair", numbers=(1, 2)) as machines:
            journey_with_witness(machines)
    print("journeys: all passed")


if __name__ == "__main__":
    main()
