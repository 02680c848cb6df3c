"""Runs both versions of a project on one side, and collects what its services see and reach. Compares nothing."""

from __future__ import annotations

import json
import re
import time
import uuid
from collections.abc import Callable, Iterator
from typing import Any

import lab
import sides
from adapt import Model
from lab import Done, Lab
from sides import SILENT, Observation

from kubernetes.node import HOST, SHORT_LIVED, Node
from kubernetes.versions import Versions

READY_S = 300
POLL_INTERVAL_S = 1.5
# Pauses before looking again at a project that is not yet as expected, for example while DNS catches up.
RETRY_PAUSES_S = (6,)
EXPORT_OPTIONS = ["--to", "kubernetes", "--publish", "load-balancer", "--json"]
FATAL_REASONS = {"CrashLoopBackOff", "ImagePullBackOff", "InvalidImageName", "RunContainerError"}


class Failed(Exception):
    """The project does not run; the message says why."""


class Deployment:
    """One project on one side."""

    def __init__(self, hosts: Lab, versions: Versions) -> None:
        self.lab = hosts
        self.versions = versions
        self.model = versions.models[0]

    def up(self, number: int) -> None:
        raise NotImplementedError

    def down(self) -> None:
        raise NotImplementedError

    def containers(self) -> list[Model]:
        """Returns `id`, `service`, `state` and `seen` of each container, as in `probe/look.py`."""
        raise NotImplementedError

    def entrances(self, ports: list[str]) -> dict[str, str]:
        """Returns `ADDRESS:PORT` for each published port that can be reached from outside."""
        return {port: f"{self.lab.address(HOST)}:{port}" for port in ports}

    def observe(self, is_enough: Callable[[list[Observation]], bool]) -> list[Observation]:
        """Returns an observation for each version, up to the first that does not run."""
        rounds: list[Observation] = []
        self.versions.reset()
        try:
            for number in range(len(self.versions.models)):
                rounds.append(seen := Observation())
                clock = sides.Clock(seen.seconds)
                self.up(number)
                clock.lap("up")
                for pause in (0, *RETRY_PAUSES_S):
                    time.sleep(pause)
                    containers = self.look(seen)
                    if is_enough(rounds):
                        break
                writers = [one for one in containers if number == 0 and one["seen"].get("data")]
                for container, answer in zip(writers, self.ask("write", writers)):
                    container["seen"] |= answer or {"writes": {}}
                clock.lap("look")
        except Failed as reason:
            rounds[-1].error = str(reason)
        finally:
            self.down()
        return rounds

    def ask(self, question: str, containers: list[Model]) -> Any:
        answers: dict[str, Model | None] = {}
        for host in {one.get("host", HOST) for one in containers}:
            local = {one["id"]: one["service"] for one in containers if one.get("host", HOST) == host}
            answers.update(zip(local, self.lab.look(host, "ask", question, *map("=".join, local.items()))))
        return [answers[one["id"]] for one in containers]

    def look(self, seen: Observation) -> list[Model]:
        containers: list[Model] = portable(self.containers(), self.versions)
        seen.services = {}
        for container in containers:
            container["seen"] = container["seen"] or {SILENT: container["state"]}
            seen.services.setdefault(container["service"], []).append(container["seen"])
        ports = list(sides.published_ports(self.model))
        targets = self.entrances(ports) if ports else {}
        answers = self.lab.look(lab.OUTSIDE, "reach", *targets.values()) if targets else {}
        seen.published = {port: {HOST: answers.get(targets.get(port), "refused")} for port in ports}
        return containers

    def typed(self, program: str, *words: object) -> Done:
        """Runs Docker Compose or muster on the project."""
        return self.run(program, "-f", self.versions.file, "--project-directory", self.versions.folder, *words)

    def run(self, *words: object) -> Done:
        """Runs a program with the variables of the project."""
        variables = {"PATH": self.lab.environment["PATH"], "HOME": lab.PRIVATE, **self.versions.project.variables}
        assignments = [f"{name}={value}" for name, value in variables.items()]
        return self.lab.run(HOST, "env", "-i", *SHORT_LIVED, *assignments, *words, within=READY_S)


class Compose(Deployment):
    """The reference."""

    def __init__(self, hosts: Lab, versions: Versions, program: str) -> None:
        super().__init__(hosts, versions)
        self.program = program

    def up(self, number: int) -> None:
        if number == 0:
            self.create_externals()
        self.versions.write(number, {})
        output(self.typed(self.program, "up", "--detach", "--no-build", "--remove-orphans", "--timeout", "2"))

    def down(self) -> None:
        self.typed(self.program, "down", "--volumes", "--remove-orphans", "--timeout", "0")
        # Those of the removed service, and the external ones.
        self.lab.run(HOST, "sh", "-c", "docker volume ls -q | xargs -r docker volume rm; docker network prune -f")

    def create_externals(self) -> None:
        for kind in ("network", "volume"):
            for name in sides.external(self.model, f"{kind}s"):
                self.lab.run(HOST, "docker", kind, "create", "--", name)

    def containers(self) -> list[Model]:
        project = f"{sides.Compose.project_label}={self.model['name']}"
        return list(self.lab.look(HOST, "containers", project, sides.Compose.service_label))


class Export(Deployment):
    """The export, applied to a namespace of its own."""

    def __init__(self, node: Node, versions: Versions) -> None:
        super().__init__(node, versions)
        self.node = node
        self.namespace = f"behave-{uuid.uuid4().hex[:8]}"
        self.path = f"/api/v1/namespaces/{self.namespace}"
        self.folder = versions.file.with_name(self.namespace)
        # For each version, the keys that the export does not call exact.
        self.reports: list[list[Model]] = []

    def up(self, number: int) -> None:
        images = self.versions.images()
        self.node.tag(set(images.values()))
        self.versions.write(number, images)
        self.reports.append([])
        if number == 0:
            self.node.create_namespace(self.namespace, self.needs_one_node() and not has_global_service(self.model))
        self.apply(number)
        deadline = time.monotonic() + READY_S
        while reason := next(self.pending(), None):
            if time.monotonic() > deadline:
                warnings = [event["message"] for event in self.items("events") if event["type"] == "Warning"]
                raise Failed(f"not ready after {READY_S} s: {reason}: {warnings[-3:]}")
            time.sleep(POLL_INTERVAL_S)

    def apply(self, number: int) -> None:
        storage = ["--storage-class", storage_class(self.model)]
        exported = json.loads(
            output(self.typed(self.lab.muster, "export", *EXPORT_OPTIONS, *storage, "-o", self.folder))
        )
        self.reports[-1] += [row for row in portable(exported["keys"], self.versions) if row["verdict"] != "done"]
        if number == 0:
            self.create_external_claims()
        output(self.node.exec("env", "-C", self.folder, "sh", "apply.sh", "--namespace", self.namespace))

    def needs_one_node(self) -> bool:
        """Returns true if a service sees the name of its host, which must be that of Docker Compose's host."""
        return any("host" in (one.get("network_mode"), one.get("uts")) for one in self.model["services"].values())

    def down(self) -> None:
        self.node.delete_namespace(self.namespace)

    def items(self, kind: str, group: str = "api") -> list[Model]:
        return list(self.node.api("GET", f"/{group}/v1/namespaces/{self.namespace}/{kind}")["items"])

    def create_external_claims(self) -> None:
        spec: Model = {"accessModes": ["ReadWriteOnce"], "storageClassName": "disk"}
        spec["resources"] = {"requests": {"storage": "1Gi"}}
        for name in re.findall("^- PersistentVolumeClaim `(.+?)`", (self.folder / "MIGRATION.md").read_text(), re.M):
            self.node.api("POST", f"{self.path}/persistentvolumeclaims", {"metadata": {"name": name}, "spec": spec})

    def pending(self) -> Iterator[str]:
        """Yields what is still starting or stopping. Raises if a pod will never run."""
        pods = self.items("pods")
        for pod in pods:
            if reason := failure(pod):
                raise Failed(f"{pod['metadata']['name']}: {reason}")
        for pod in pods:
            is_ready = any(one["type"] == "Ready" and one["status"] == "True" for one in conditions(pod))
            if "deletionTimestamp" in pod["metadata"] or not (is_ready or pod["status"]["phase"] == "Succeeded"):
                yield f"pod {pod['metadata']['name']}"
        for kind in ("deployments", "statefulsets", "daemonsets"):
            yield from (one["metadata"]["name"] for one in self.items(kind, "apis/apps") if not is_rolled_out(one))
        for job in self.items("jobs", "apis/batch"):
            is_off = job["spec"].get("suspend") or job["spec"].get("parallelism") == 0
            if not (job["status"].get("ready") or job["status"].get("succeeded") or is_off):
                yield f"job {job['metadata']['name']}"
        if {pod["metadata"]["uid"] for pod in pods} != {pod["metadata"]["uid"] for pod in self.items("pods")}:
            yield "new pods"

    def containers(self) -> list[Model]:
        # Docker Compose runs a `global` service once.
        pods = [pod for pod in self.items("pods") if not is_daemon(pod) or pod["spec"].get("nodeName") == HOST]
        found = [container for pod in pods for container in self.probes(pod)]
        for container, answer in zip(found, self.ask("look", found)):
            container["seen"] = answer or self.last_words(container["log"])
            if container["seen"]:
                container["seen"]["labels"] = container["labels"]
        return found

    def probes(self, pod: Model) -> Iterator[Model]:
        """Yields the containers of a pod that are services, and no helpers of the export."""
        specs = {one["name"]: one for one in pod["spec"].get("initContainers", []) + pod["spec"]["containers"]}
        metadata = pod["metadata"]
        for status in statuses(pod):
            spec = specs[status["name"]]
            variables = {one["name"]: one.get("value") for one in spec.get("env", [])}
            for source in spec.get("envFrom", []):
                if "configMapRef" in source:
                    variables |= self.node.api("GET", f"{self.path}/configmaps/{source['configMapRef']['name']}")[
                        "data"
                    ]
            if variables.get("PROBE") and spec.get("command", ["python3"])[0] == "python3":
                yield {
                    "id": status.get("containerID", "").rpartition("/")[2],
                    "host": pod["spec"]["nodeName"],
                    "service": json.loads(bytes.fromhex(variables["PROBE"].replace(".", "")))["service"],
                    "state": " ".join(status["state"]),
                    "labels": metadata["labels"] | metadata.get("annotations", {}),
                    "log": f"{self.path}/pods/{metadata['name']}/log?container={status['name']}",
                }

    def last_words(self, log: str) -> Model | None:
        status, text = self.node.request("GET", log)
        try:
            return json.loads(text) if status == 200 else None
        except ValueError:
            return None

    def entrances(self, ports: list[str]) -> dict[str, str]:
        """The lab has no load balancer, so this returns where one would forward: the port of a node with a pod."""
        services = [service["spec"] for service in self.items("services")]
        found = {}
        for pod in self.items("pods"):
            labels = pod["metadata"]["labels"].items()
            selecting = [one for one in services if one.get("selector", {}).items() <= labels]
            for port in (port for one in selecting + pod["spec"]["containers"] for port in one.get("ports", [])):
                if (entrance := port.get("nodePort") or port.get("hostPort")) and "hostIP" in pod["status"]:
                    suffix = "/udp" if port["protocol"] == "UDP" else ""
                    found[f"{port.get('port', entrance)}{suffix}"] = f"{pod['status']['hostIP']}:{entrance}{suffix}"
        return {port: found[port] for port in ports if port in found}


def storage_class(model: Model) -> str:
    """Prefers `disk`, whose new volumes belong to root and contain `lost+found`. Nodes cannot share those."""
    return "standard" if has_global_service(model) else "disk"


def has_global_service(model: Model) -> bool:
    return any((service.get("deploy") or {}).get("mode") == "global" for service in model["services"].values())


def is_daemon(pod: Model) -> bool:
    return any(owner["kind"] == "DaemonSet" for owner in pod["metadata"].get("ownerReferences", []))


def portable(value: Any, versions: Versions) -> Any:
    """Replaces the temporary folder of the project, so that observations of different runs can be compared."""
    return json.loads(json.dumps(value).replace(str(versions.project.stage), "/stage"))


def output(done: Done) -> str:
    if done.code != 0:
        raise Failed(sides.complaint(done))
    return done.output


def conditions(pod: Model) -> list[Model]:
    return list(pod["status"].get("conditions", []))


def statuses(pod: Model) -> list[Model]:
    return [*pod["status"].get("initContainerStatuses", []), *pod["status"].get("containerStatuses", [])]


def failure(pod: Model) -> str | None:
    """Returns why waiting for a pod is pointless."""
    if "deletionTimestamp" in pod["metadata"]:
        return None
    for status in statuses(pod):
        if status["state"].get("waiting", {}).get("reason") in FATAL_REASONS:
            ended = status["lastState"].get("terminated") or status["state"]["waiting"]
            return f"{status['name']}: {ended['reason']} {ended.get('exitCode', '')} {ended.get('message', '')}"
    return pod["status"].get("message", "failed") if pod["status"]["phase"] == "Failed" else None


def is_rolled_out(workload: Model) -> bool:
    status: dict[str, int] = workload["status"]
    if status.get("observedGeneration") != workload["metadata"]["generation"]:
        return False
    if "desiredNumberScheduled" in status:
        return status["desiredNumberScheduled"] == status.get("updatedNumberScheduled", 0) == status["numberReady"]
    counts = {status.get(key, 0) for key in ("replicas", "updatedReplicas", "readyReplicas")}
    return counts == {workload["spec"]["replicas"]}
