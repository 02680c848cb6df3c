"""Backs up five busy apps on three machines, destroys these, and gets the apps back on two new ones."""

from __future__ import annotations

import concurrent.futures
import dataclasses
import pathlib
import shutil
import threading

from tests.examples.cluster import check, eventually

from .machines import HERE, Machines
from .repositories import REPOSITORIES, keep_folder
from .workloads import WORKLOADS, Workload

OLD_MACHINES, NEW_MACHINES = (1, 2, 3), (4, 5)
# Leaves most of a small machine to the backup.
WRITE_INTERVAL_S = 0.5


@dataclasses.dataclass(frozen=True)
class Expected:
    """The notes that a backup of an app must have, and those that it may have."""

    required: set[str]
    allowed: set[str]


def set_repository(machines: Machines, storage: pathlib.Path, repository: str, *options: str) -> None:
    arguments = REPOSITORIES[repository](machines, storage)
    machines.muster(storage, "backup", "set", *arguments, "--password-file", "password", *options).success("backup set")


def containers(machines: Machines) -> set[str]:
    """Returns the name and the start time of each container of the apps."""
    ids = "docker ps -q --filter label=muster.replica"
    line = f"{ids} | xargs -r docker inspect -f '{{{{.Name}}}}@{{{{.State.StartedAt}}}}'"
    return {found for n in machines.numbers for found in machines.control("ssh", n, line).success("inspect").split()}


def back_up(machines: Machines, notes: dict[Workload, list[str]]) -> dict[str, Expected]:
    """Runs a backup while a client of each app adds to its `notes`."""
    finished = threading.Event()

    def write(app: Workload) -> None:
        while not finished.wait(WRITE_INTERVAL_S):
            note = f"note{len(notes[app])}"
            app.add(note)
            notes[app].append(note)

    running = containers(machines)
    n_earlier = {app: len(notes[app]) for app in notes}
    with concurrent.futures.ThreadPoolExecutor(len(notes)) as pool:
        writers = [pool.submit(write, app) for app in notes]
        try:
            eventually(
                "all clients write",
                lambda: any(w.done() for w in writers) or all(len(notes[app]) > n_earlier[app] for app in notes),
            )
            before = {app: set(notes[app]) for app in notes}
            machines.muster(machines.results, "backup", "run").success("backup run")
        finally:
            finished.set()
        for writer in writers:
            writer.result()
    n_during = min(len(notes[app]) - len(before[app]) for app in notes)
    check(n_during > 0, f"each app took at least {n_during} writes during the backup, and none failed")
    check(running and containers(machines) == running, "the backup restarted no container")
    return {app.name: Expected(before[app], set(notes[app])) for app in notes}


def lose_cluster(machines: Machines, storage: pathlib.Path, repositories: list[str]) -> dict[str, dict[str, Expected]]:
    """Deploys the apps and fills each repository. Leaves neither the machines nor the projects on the laptop."""
    expected = {}
    with machines:
        notes: dict[Workload, list[str]] = {workload(machines): [] for workload in WORKLOADS}
        for app in notes:
            app.deploy()
        for repository in repositories:
            print(f"{repository}: backing up", flush=True)
            set_repository(machines, storage, repository, "--no-schedule")
            expected[repository] = back_up(machines, notes)
        keep_folder(storage)
    for app in notes:
        shutil.rmtree(app.folder)
    print("all machines are destroyed, and the laptop has lost its files", flush=True)
    return expected


def recover(machines: Machines, storage: pathlib.Path, repository: str, expected: dict[str, Expected]) -> None:
    print(f"{repository}: restoring on new machines", flush=True)
    # This runs `muster host add`.
    with machines:
        set_repository(machines, storage, repository)
        done = machines.muster(machines.results, "restore", "--all")
        rows = [line.split()[:2] for line in done.success("restore --all").splitlines()]
        check(all([name, "restored"] in rows for name in expected), "`restore --all` lists each app as restored")
        check("node.hostname" in done.errors + done.output, "it reports the constraints that name lost hosts")
        for workload in WORKLOADS:
            check_app(workload(machines), expected[workload.name])
        running = containers(machines)
        machines.muster(machines.results, "restore", "--all").success("restore --all again")
        check(containers(machines) == running, "a second `restore --all` restarts nothing")
        machines.muster(machines.results, "backup", "run").success("backup run on the new machines")


def check_app(app: Workload, expected: Expected) -> None:
    found = app.verify()
    lacking, unknown = expected.required - found, found - expected.allowed
    check(
        not lacking and not unknown,
        f"{app.name} has {len(found)} notes; {len(lacking)} from before the backup are lost, {len(unknown)} unknown",
    )
    app.write("recovered")
    app.muster("config", "-p", app.name, "--source", "-o", "source")
    original = HERE / "projects" / app.name / "compose.yaml"
    check((app.folder / "source/compose.yaml").read_text() == original.read_text(), "it has its Compose file again")


def journey(muster: pathlib.Path, results: pathlib.Path, repositories: list[str]) -> None:
    print(f"recovery: the commands and their output are in {results}/*/commands.log", flush=True)
    shutil.rmtree(results, ignore_errors=True)
    # All that survives: the repositories, and what it takes to open them.
    storage = results / "storage"
    storage.mkdir(parents=True)
    (storage / "password").write_text("only-for-tests")
    expected = lose_cluster(Machines(muster, results / "lost", OLD_MACHINES), storage, repositories)
    for repository in expected:
        recover(Machines(muster, results / repository, NEW_MACHINES), storage, repository, expected[repository])
    print("recovery: all passed")
