"""A copy of a Compose project with a namespace of its own, and what a user does with them."""

from __future__ import annotations

import contextlib
import json
import pathlib
import re
import secrets
import shutil
import textwrap
import time
from collections.abc import Callable, Iterator
from typing import Any

from .cluster import SCRIPT, Cluster, Failure, run

WAIT_MAX_S = 240
POLL_INTERVAL_S = 1
NAME_LABEL = "app.kubernetes.io/name"
GROUPS = {"deployments": "apis/apps", "statefulsets": "apis/apps", "jobs": "apis/batch", "cronjobs": "apis/batch"}
IMAGE = re.compile(r"(?:image: \"?|FROM )([\w./]+:[\w.-]+)")
# Released versions indent some of their blocks.
CODE_BLOCK = re.compile(r"^ *```\w*\n(.*?)^ *```$", re.DOTALL | re.MULTILINE)


def expect(found: object, expected: object, what: str) -> None:
    if found != expected:
        raise Failure(f"{what}: expected {expected!r:.400}, found {found!r:.400}")


def expect_failure(action: Callable[[], object], *texts: str) -> None:
    try:
        action()
    except Failure as failure:
        expect(all(it in str(failure) for it in texts), True, f"the error contains {texts} ({failure})")
    else:
        raise Failure(f"expected an error with {texts}, but the command succeeded")


class Project:
    def __init__(self, cluster: Cluster, muster: str, form: str, source: pathlib.Path, work: pathlib.Path) -> None:
        self.cluster, self.muster, self.form, self.work = cluster, muster, form, work
        # Of both the project and the namespace.
        self.name = f"{source.name}-{secrets.token_hex(2)}"
        self.folder, self.output = work / self.name, work / "export"
        self.files = ["compose.yaml"]
        self.options = ["--image-prefix", cluster.registry]
        self.variables = {"HOME": str(work)}
        self.report: list[dict[str, Any]] = []
        self.cleanup = contextlib.ExitStack()
        shutil.copytree(source, self.folder)

    def prepare(self) -> None:
        """Creates the namespace, and provides the images that a user would pull."""
        self.cluster.request("POST", "/api/v1/namespaces", {"metadata": {"name": self.name}})
        self.cleanup.callback(self.cluster.request, "DELETE", self.path("pods") + "?gracePeriodSeconds=1")
        self.cleanup.callback(self.cluster.request, "DELETE", f"/api/v1/namespaces/{self.name}")
        self.set_current_namespace(self.name)
        for pattern in ("compose.yaml", "*/compose.yaml", "**/Dockerfile"):
            for file in self.folder.glob(pattern):
                for image in IMAGE.findall(file.read_text()):
                    self.cluster.load(image)

    def set_current_namespace(self, name: str) -> None:
        config = json.loads(self.cluster.kubeconfig)
        config["contexts"][0]["context"]["namespace"] = name
        (self.work / "kubeconfig").write_text(json.dumps(config))

    def use_namespace_option(self) -> None:
        """Exports with `--namespace`. A command that relies on the current namespace then fails."""
        self.options += ["--namespace", self.name]
        self.set_current_namespace("missing")

    def use_disks(self) -> None:
        self.options += ["--storage-class", "disk"]

    # --- actions

    def run(self, *words: object, folder: pathlib.Path | None = None) -> str:
        """Runs a command on the host that has Docker and kubectl."""
        config = f"KUBECONFIG={self.work}/kubeconfig"
        return run(SCRIPT, "exec", config, *words, folder=folder or self.folder, variables=self.variables)

    def kubectl(self, *words: object) -> str:
        return self.run("kubectl", "--namespace", self.name, *words)

    def compose(self, *words: object) -> str:
        if words[0] in ("up", "run"):
            self.cleanup.callback(self.compose, "down", "--volumes", "--timeout", 0)
        return self.run("docker", "compose", *words)

    def edit(self, file: str, old: str, new: str) -> None:
        text = (self.folder / file).read_text()
        expect(old in text, True, f"{file} contains `{old}`")
        (self.folder / file).write_text(text.replace(old, new))

    def export(self, muster: str = "") -> None:
        files = [word for file in self.files for word in ("-f", file)]
        words = ["export", "--to", self.form, "-o", self.output, "--json", *self.options]
        self.report = json.loads(self.run(muster or self.muster, *files, *words))["keys"]

    def commands(self, heading: str) -> list[str]:
        """Returns the code blocks of a section of MIGRATION.md."""
        section = (self.output / "MIGRATION.md").read_text().partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
        return [textwrap.dedent(block) for block in CODE_BLOCK.findall(section)]

    def build(self) -> None:
        for block in self.commands("Images to build"):
            self.run("sh", "-ec", block)

    def apply(self) -> None:
        command = self.commands("Apply")[0]
        if self.form == "kustomize" and len(self.files) > 1:
            (command,) = re.findall(r"sh apply\.sh overlays/.*", command)
        self.run("sh", "-ec", command, folder=self.output)

    def copy_data(self) -> None:
        (script,) = self.commands("Data to copy")
        (self.work / "copy.sh").write_text(script)
        self.run("sh", self.work / "copy.sh")
        self.await_rollout()

    def start(self, muster: str = "") -> None:
        """Exports the project, and follows MIGRATION.md up to the apply."""
        self.export(muster)
        self.build()
        self.apply()

    def deploy(self, muster: str = "") -> None:
        self.start(muster)
        self.await_rollout()

    def shell(self, service: str, script: str) -> str:
        return self.kubectl("exec", self.pod_name(service), "--", "sh", "-ec", script)

    # --- observations

    def path(self, kind: str) -> str:
        return f"/{GROUPS.get(kind, 'api')}/v1/namespaces/{self.name}/{kind}"

    def objects(self, kind: str, service: str = "") -> list[Any]:
        return self.cluster.items(self.path(kind) + (f"?labelSelector={NAME_LABEL}%3D{service}" if service else ""))

    def names(self, kind: str, service: str = "") -> list[str]:
        return [it["metadata"]["name"] for it in self.objects(kind, service)]

    def pod(self, service: str) -> Any:
        """Returns the newest pod of a service."""
        pods = [it for it in self.objects("pods", service) if "deletionTimestamp" not in it["metadata"]]
        if not pods:
            raise Failure(f"`{service}` has no pod")
        return max(pods, key=lambda it: it["metadata"]["creationTimestamp"])

    def pod_name(self, service: str) -> str:
        return str(self.pod(service)["metadata"]["name"])

    def n_restarts(self, service: str) -> int:
        return sum(it["restartCount"] for it in self.pod(service)["status"].get("containerStatuses", []))

    def log(self, service: str) -> str:
        return self.cluster.request("GET", f"{self.path('pods')}/{self.pod_name(service)}/log").strip()

    def fetch(self, service: str, port: int, path: str = "/", *options: str) -> str:
        address = self.pod(service)["status"]["podIP"]
        return self.run("curl", "-fsS", "--max-time", 10, *options, f"http://{address}:{port}{path}")

    def reported(self, path: str) -> str:
        """Returns what the export said about a key and those below it."""
        return "\n".join(row["reason"] for row in self.report if f"{row['path']}.".startswith(f"{path}."))

    def eventually(self, check: Callable[[], object]) -> None:
        """Repeats a check until it raises no `Failure`."""
        deadline = time.monotonic() + WAIT_MAX_S
        while True:
            try:
                check()
                return
            except Failure:
                if time.monotonic() > deadline or self.cluster.stopping.wait(POLL_INTERVAL_S):
                    raise

    def await_text(self, read: Callable[[], str], text: str) -> None:
        def check() -> None:
            if text not in (found := read()):
                raise Failure(f"expected {text!r} in {found[-400:]!r}")

        self.eventually(check)

    def await_log(self, service: str, text: str) -> None:
        self.await_text(lambda: self.log(service), text)

    def await_shell(self, service: str, script: str, text: str) -> None:
        self.await_text(lambda: self.shell(service, script), text)

    def await_page(self, service: str, port: int, path: str, text: str, *options: str) -> None:
        self.await_text(lambda: self.fetch(service, port, path, *options), text)

    def await_rollout(self) -> None:
        self.eventually(lambda: expect(next(self.unfinished(), None), None, "unfinished rollout"))
        self.check_access_modes()

    def check_access_modes(self) -> None:
        """Fails if pods on several nodes use one disk, which only the lab's storage allows."""
        pods = [it["spec"] for it in self.objects("pods") if it["status"]["phase"] == "Running"]
        for claim in self.objects("persistentvolumeclaims"):
            name = claim["metadata"]["name"]
            nodes = {
                pod["nodeName"]
                for pod in pods
                for volume in pod.get("volumes", [])
                if volume.get("persistentVolumeClaim", {}).get("claimName") == name
            }
            if len(nodes) > 1 and claim["spec"]["accessModes"] == ["ReadWriteOnce"]:
                raise Failure(f"the claim `{name}` is in use on {sorted(nodes)}")

    def unfinished(self) -> Iterator[str]:
        for kind in ("deployments", "statefulsets"):
            for it in self.objects(kind):
                status = it["status"]
                counts = {status.get(key, 0) for key in ("replicas", "updatedReplicas", "readyReplicas")}
                if status.get("observedGeneration") != it["metadata"]["generation"] or counts != {
                    it["spec"]["replicas"]
                }:
                    yield f"{kind}/{it['metadata']['name']}"
        for it in self.objects("jobs"):
            if "completionTime" not in it["status"]:
                yield f"jobs/{it['metadata']['name']}"
        pods = self.objects("pods")
        yield from (f"pods/{it['metadata']['name']}" for it in pods if "deletionTimestamp" in it["metadata"])
        if not pods:
            yield "no pods"

    def diagnosis(self) -> Iterator[str]:
        """Yields the pods, the warnings and the end of each log."""
        with contextlib.suppress(Failure, OSError):
            yield self.kubectl("get", "pods", "-o", "wide")
            for it in [it for it in self.objects("events") if it["type"] == "Warning"][-8:]:
                yield f"{it['involvedObject']['name']}: {it['message'][:300]}"
            for pod in self.objects("pods"):
                for container in pod["spec"].get("initContainers", []) + pod["spec"]["containers"]:
                    path = f"{self.path('pods')}/{pod['metadata']['name']}/log?container={container['name']}"
                    with contextlib.suppress(Failure):
                        for line in self.cluster.request("GET", f"{path}&tailLines=4").splitlines():
                            yield f"{container['name']} | {line[:200]}"
