"""Compares what services see and reach under Docker Compose with what they do under muster, or on Kubernetes.

usage: python3 tests/behave [OPTION…] [FILE…]    (`make behave`)
"""

from __future__ import annotations

import argparse
import dataclasses
import json
import os
import pathlib
import shutil
import signal
import sys
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import adapt
import compare
import files
import kubernetes.run
import lab
import lifecycle.run
import project
import report
import sides
import standin
from compare import Intended
from files import File
from report import Result
from sides import Job, Observation


def main() -> int:
    # So that the lab is removed then, too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    options = arguments()
    if options.target == "lifecycle":
        return lifecycle.run.main(options)
    wanted = files.named(options.files) + (files.corpus(options.corpus, options.seed) if options.corpus else [])
    wanted = wanted[: options.first]
    if options.target == "kubernetes":
        return kubernetes.run.main(options, wanted or files.cases())
    table = compare.intended()
    known = report.load(options.results) if options.results else {}
    results = {file.name: known[file.name] for file in wanted if file.name in known}
    if options.again:
        results = {name: result for name, result in results.items() if result.muster and not result.split(table)[0]}
    missing = [file for file in wanted if file.name not in results]
    if missing:
        compose = lab.compose_program()
        with lab.Lab(options.muster) as hosts:
            for number, result in enumerate(run(hosts, compose, missing), 1):
                results[result.file] = result
                if options.results:
                    report.save(options.results, result)
                report.progress(f"{number}/{len(missing)}", result, table)
    return 1 if report.summary(list(results.values()), table) else 0


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="behave", description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("files", nargs="*", metavar="FILE", help="Compose files, or sequences for `lifecycle`")
    parser.add_argument("--corpus", type=pathlib.Path, help="folder with files.tsv: repository, path")
    parser.add_argument("--seed", type=int, default=1, help="of the order of the corpus, or of the first sequence")
    parser.add_argument("--first", type=int, metavar="N", help="only the first N files, or N generated sequences")
    targets = ["muster", "lifecycle", "kubernetes"]
    parser.add_argument("--target", choices=targets, default="muster", help="what to compare")
    parser.add_argument("--jobs", type=int, choices=range(1, 13), default=6, metavar="N", help="runs at a time (6)")
    parser.add_argument("--results", type=pathlib.Path, help="JSON lines; files that are in it are not run again")
    parser.add_argument("--again", action="store_true", help="run those again that were not the same")
    default = lab.REPOSITORY / "target/debug/muster"
    parser.add_argument("--muster", type=pathlib.Path, default=os.environ.get("MUSTER", default), help="the program")
    group = parser.add_argument_group("with --target kubernetes")
    group.add_argument("--kompose", default=os.environ.get("KOMPOSE"), help="convert with this program, not muster")
    group.add_argument(
        "--reference",
        type=pathlib.Path,
        default=os.environ.get("REFERENCE") or None,
        help="results of another run, whose observations of Docker Compose are reused",
    )
    options = parser.parse_args()
    if (options.kompose or options.reference) and options.target != "kubernetes":
        parser.error("--kompose and --reference need --target kubernetes")
    if options.reference and not options.reference.is_file():
        parser.error(f"--reference: no such file: {options.reference}")
    if options.kompose:
        options.kompose = shutil.which(options.kompose) or parser.error(f"no such program: {options.kompose}")
    return options


def run(hosts: lab.Lab, compose: str, wanted: list[File]) -> Iterator[Result]:
    """Runs files on both sides. Docker Compose goes ahead on its own host while muster runs earlier files."""
    reference, muster = sides.Compose(hosts, compose), sides.Muster(hosts)
    table = compare.intended()
    ahead = ThreadPoolExecutor(1)
    try:
        with tempfile.TemporaryDirectory(prefix="behave-", ignore_cleanup_errors=True) as folder:
            # The folder's name is that of the project, where the file does not give one.
            stages = [pathlib.Path(folder, str(number), file.root.name) for number, file in enumerate(wanted)]
            for pending in [ahead.submit(refer, reference, *pair) for pair in zip(wanted, stages)]:
                result, job = pending.result()
                if job:
                    result.muster = muster.observe(job, partial(is_same, result, table))
                    shutil.rmtree(job.stage)
                yield result
    finally:
        # What still runs ends with the lab.
        ahead.shutdown(wait=False, cancel_futures=True)


def refer(reference: sides.Compose, file: File, stage: pathlib.Path) -> tuple[Result, Job | None]:
    """Prepares a file and runs it with Docker Compose; returns no job when muster need not run it."""
    result = Result(file.name)
    try:
        read = project.read(reference.program, file.path, file.root, stage)
    except project.LeftOut as reason:
        result.left_out = str(reason)
        return result, None
    adaptation = adapt.Adaptation(read.model, stage, lab.Means.of(reference.lab))
    adaptation.run()
    result.completed, result.omitted = read.completed, adaptation.omitted
    standin.StandIn(read.model, reference.lab.address(lab.OUTSIDE)).put()
    # Each host has its own copy of the project, at the same path.
    text = json.dumps(read.model, indent=1).replace(str(stage), str(lab.PRIVATE))
    (stage / read.folder / sides.MODEL_FILE).write_text(text)
    job = Job(read.model["name"], stage, read.folder, json.loads(text), read.variables)
    result.compose = reference.observe(job, is_complete)
    if result.compose.error:
        result.left_out = f"Docker Compose cannot run it: {result.compose.error}"
        return result, None
    return result, job


def is_complete(seen: Observation) -> bool:
    """Returns whether all probes have answered. Under Docker Compose, they always do; a busy machine may delay it."""
    containers = [one for containers in seen.services.values() for one in containers]
    return not any(sides.SILENT in one or "no answer" in one["reaches"].values() for one in containers)


def is_same(result: Result, table: list[Intended], seen: Observation) -> bool:
    return not dataclasses.replace(result, muster=seen).split(table)[0]


if __name__ == "__main__":
    sys.exit(main())
