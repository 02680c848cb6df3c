"""Exports Compose projects, follows their MIGRATION.md on a real Kubernetes, and checks the results."""

from __future__ import annotations

import argparse
import concurrent.futures
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
import textwrap
import time
import traceback

from . import data, examples, first_apply, keys, second_apply  # noqa: F401 (they declare the cases)
from .case import CASES, FOLDER, Case
from .cluster import REPOSITORY, SCRIPT, Cluster, Failure, running
from .project import Project


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser("python3 -m tests.kubernetes.live", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME", help="only the cases with this in their CASE/FORM")
    parser.add_argument("--quick", action="store_true", help="only those of `make test-kubernetes`, on one node")
    parser.add_argument("--jobs", type=int, default=6, help="cases at a time (6)")
    program = os.environ.get("MUSTER") or REPOSITORY / "target/debug/muster"
    parser.add_argument("--muster", type=os.path.abspath, default=str(program), help="the program")
    return parser.parse_args()


def selected(names: list[str], is_quick: bool) -> list[Case]:
    folders = {file.parent for parent in (FOLDER, examples.FOLDER) for file in parent.glob("*/compose.yaml")}
    for folder in folders - {it.source for it in CASES} - examples.ONLINE:
        sys.exit(f"no case runs {folder}")
    cases = [it for it in CASES if it.is_quick or not is_quick]
    for name in names:
        if not any(name in it.name for it in cases):
            sys.exit(f"no case has `{name}` in its name")
    return [it for it in cases if not names or any(name in it.name for name in names)]


def passes(case: Case, cluster: Cluster, muster: str) -> bool:
    """Runs a case and prints its result. The files of a failed case are kept."""
    began = time.monotonic()
    work = pathlib.Path(tempfile.mkdtemp(prefix="muster-kubernetes-"))
    project = Project(cluster, muster, case.form, case.source, work)
    with project.cleanup:
        try:
            project.prepare()
            case.steps(project)
        except Exception as error:
            frames = traceback.extract_tb(error.__traceback__)
            step = next((it for it in reversed(frames) if it.filename == case.steps.__code__.co_filename), frames[0])
            cause = str(error) if isinstance(error, Failure) else traceback.format_exc()
            lines = [f"{os.path.basename(step.filename)}:{step.lineno}: {step.line}", cause, *project.diagnosis()]
            print(f"FAILED {case.name}, in {work}\n" + textwrap.indent("\n".join(lines), "    "), flush=True)
            return False
    shutil.rmtree(work)
    print(f"ok     {case.name} ({time.monotonic() - began:.0f} s)", flush=True)
    return True


def main() -> int:
    options = arguments()
    cases = selected(options.names, options.quick)
    if code := subprocess.run([SCRIPT, "fetch"], stdout=subprocess.DEVNULL).returncode:
        return code
    with running(1 if options.quick else 3) as cluster, concurrent.futures.ThreadPoolExecutor(options.jobs) as pool:
        try:
            results = list(pool.map(lambda it: passes(it, cluster, options.muster), cases))
        finally:
            cluster.stopping.set()
    print(f"{sum(results)} of {len(cases)} cases passed on Kubernetes")
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
