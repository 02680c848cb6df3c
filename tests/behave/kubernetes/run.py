"""Runs files with Docker Compose and on Kubernetes, several at a time."""

from __future__ import annotations

import argparse
import contextlib
import dataclasses
import math
import pathlib
import queue
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor, as_completed

import lab
import project
from adapt import Model
from files import File
from sides import SILENT, Observation

from kubernetes import deploy, results
from kubernetes.kompose import Kompose
from kubernetes.node import DockerHost, Node
from kubernetes.results import Result
from kubernetes.versions import Versions

# A project spends about a third of its time with Docker Compose, where it needs a host for itself.
JOBS_PER_DOCKER_HOST = 3


def main(options: argparse.Namespace, wanted: list[File]) -> int:
    known = results.load(options.results) if options.results else {}
    converter = "kompose" if options.kompose else "muster"
    if any(result.converter != converter for result in known.values()):
        raise SystemExit(f"behave: {options.results} has results of another converter; choose another file")
    earlier = (results.load(options.reference) if options.reference else {}) | known
    missing = [file for file in wanted if file.name not in known or options.again and not known[file.name].has_passed()]
    if missing:
        compose = lab.compose_program()
        with contextlib.ExitStack() as labs:
            n_hosts = math.ceil(min(options.jobs, len(missing)) / JOBS_PER_DOCKER_HOST)
            dockers = [labs.enter_context(DockerHost(options.muster, number)) for number in range(n_hosts)]
            runner = Runner(dockers, labs.enter_context(Node(options.muster)), compose, options.kompose)
            pool = ThreadPoolExecutor(options.jobs)
            try:
                pending = [pool.submit(runner.run, file, earlier.get(file.name)) for file in missing]
                for number, done in enumerate(as_completed(pending), 1):
                    result = dataclasses.replace(done.result(), converter=converter)
                    known[result.file] = result
                    if options.results:
                        results.save(options.results, result)
                    results.progress(f"{number}/{len(missing)}", result)
            finally:
                # Projects that still run end with the labs.
                pool.shutdown(wait=False, cancel_futures=True)
    if options.kompose:
        results.kompose_summary([known[file.name] for file in wanted])
        return 0
    return 1 if results.summary([known[file.name] for file in wanted]) else 0


class Runner:
    """Shares the labs between projects."""

    def __init__(self, dockers: list[lab.Lab], node: Node, compose: str, kompose: str | None) -> None:
        self.node = node
        self.compose = compose
        self.kompose = kompose
        self.means = lab.Means.of(dockers[0])
        # Projects would compete for names and ports.
        self.idle_dockers: queue.SimpleQueue[lab.Lab] = queue.SimpleQueue()
        for docker in dockers:
            self.idle_dockers.put(docker)
        self.node_lock = threading.Lock()

    def run(self, file: File, earlier: Result | None) -> Result:
        with tempfile.TemporaryDirectory(prefix="behave-", ignore_cleanup_errors=True) as folder:
            try:
                read = project.read(self.compose, file.path, file.root, pathlib.Path(folder, file.root.name).resolve())
            except project.LeftOut as reason:
                return Result(file.name, left_out=str(reason))
            versions = Versions.of(read, self.means)
            result = Result(file.name, omitted=versions.omitted, models=deploy.portable(versions.originals, versions))
            if earlier and earlier.models == result.models and not earlier.left_out:
                result.compose = earlier.compose
            else:
                docker = self.idle_dockers.get()
                try:
                    result.compose = deploy.Compose(docker, versions, self.compose).observe(all_answered)
                finally:
                    self.idle_dockers.put(docker)
            if not all_answered(result.compose):
                result.left_out = f"Docker Compose cannot run it: {result.compose[-1].error or 'a probe is silent'}"
                return result
            export = Kompose(self.node, versions, self.kompose) if self.kompose else deploy.Export(self.node, versions)
            result.reports = export.reports
            with self.node_lock if competes(versions.models[0]) else contextlib.nullcontext():
                result.kubernetes = export.observe(
                    lambda seen: dataclasses.replace(result, kubernetes=seen).is_settled()
                )
            return result


def all_answered(rounds: list[Observation]) -> bool:
    containers = [one for seen in rounds for replicas in seen.services.values() for one in replicas]
    return not rounds[-1].error and not any(SILENT in one for one in containers)


def competes(model: Model) -> bool:
    """Returns true if a project needs ports or CPUs of the node for itself."""
    return any(
        service.get("network_mode") == "host"
        or any(port.get("mode") == "host" for port in service.get("ports") or [])
        or "cpus" in service
        or "cpus" in str(service["deploy"])
        for service in model["services"].values()
    )
