"""Runs files with Docker Compose and on Kubernetes, several at a time."""

from __future__ import annotations

import argparse
import contextlib
import dataclasses
import pathlib
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor, as_completed

import lab
import project
from adapt import Model
from files import File
from sides import SILENT, Observation

from kubernetes import deploy, results
from kubernetes.node import DockerHost, Node
from kubernetes.results import Result
from kubernetes.versions import Versions

# A project on Kubernetes spends most of its time waiting.
PROJECTS_MAX = 6


def main(options: argparse.Namespace, wanted: list[File]) -> int:
    known = results.load(options.results) if options.results else {}
    missing = [file for file in wanted if file.name not in known or options.again and not known[file.name].has_passed()]
    if missing:
        compose = lab.compose_program()
        with DockerHost(options.muster) as docker, Node(options.muster) as node:
            runner = Runner(docker, node, compose)
            pool = ThreadPoolExecutor(PROJECTS_MAX)
            try:
                pending = [pool.submit(runner.run, file, known.get(file.name)) for file in missing]
                for number, done in enumerate(as_completed(pending), 1):
                    result = done.result()
                    known[result.file] = result
                    if options.results:
                        results.save(options.results, result)
                    results.progress(f"{number}/{len(missing)}", result)
            finally:
                # Projects that still run end with the labs.
                pool.shutdown(wait=False, cancel_futures=True)
    return 1 if results.summary([known[file.name] for file in wanted]) else 0


class Runner:
    """Shares the two labs between projects."""

    def __init__(self, docker: lab.Lab, node: Node, compose: str) -> None:
        self.docker = docker
        self.node = node
        self.compose = compose
        self.means = lab.Means.of(docker)
        # Projects would compete for names and ports.
        self.docker_lock = threading.Lock()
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
                with self.docker_lock:
                    result.compose = deploy.Compose(self.docker, versions, self.compose).observe(all_answered)
            if not all_answered(result.compose):
                result.left_out = f"Docker Compose cannot run it: {result.compose[-1].error or 'a probe is silent'}"
                return result
            export = deploy.Export(self.node, versions)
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
