"""Converts a project with the user's Kompose instead of muster. README.md explains the settings."""

from __future__ import annotations

import json
import os
import re

import adapt
import lab
import standin
from adapt import Model

from kubernetes.deploy import Export, output
from kubernetes.node import Node
from kubernetes.versions import Versions

PRUNED_KINDS = ["core/v1/Service", "apps/v1/Deployment", "apps/v1/DaemonSet"]


class Kompose(Export):
    """The output of `kompose convert`, applied to a namespace of its own."""

    def __init__(self, node: Node, versions: Versions, program: str) -> None:
        super().__init__(node, versions)
        self.program = program

    def apply(self, number: int) -> None:
        file, manifests = self.versions.file, self.folder.with_suffix(".yaml")
        model = json.loads(file.read_text())
        ending = standin.StandIn(model, "").ending
        for name, service in model["services"].items():
            assist(name, service, name in ending)
        file.write_text(json.dumps(model))
        output(self.run(self.program, "--file", file, "convert", "--secrets-as-files", "--out", manifests))
        kubectl = ["kubectl", "--namespace", self.namespace]
        # Bare pods cannot be updated.
        if bare := [pod["metadata"]["name"] for pod in self.items("pods") if "ownerReferences" not in pod["metadata"]]:
            output(self.node.exec(*kubectl, "delete", "pod", *bare))
        prune = ["--prune", "--all", *(f"--prune-allowlist={kind}" for kind in PRUNED_KINDS)]
        output(self.node.exec(*kubectl, "apply", *prune, "-f", manifests))

    def needs_one_node(self) -> bool:
        """Kompose does not keep pods that share a claim together."""
        return True


def assist(name: str, service: Model, ends: bool) -> None:
    """Edits a service as a user who knows Kompose would."""
    # A Service with an invalid name would make the whole project fail.
    labels = {"kompose.service.type": "headless"} if re.fullmatch("[A-Za-z][A-Za-z0-9-]*", name) else {}
    if service.get("ports"):
        # `loadbalancer` would rename the Service.
        labels = {"kompose.service.type": "nodeport"}
        service["expose"] = [*service.get("expose", []), str(lab.BASE_PORT)]
    service["labels"] = labels | service.get("labels", {})
    if ends:
        service.setdefault("restart", "no")
    # Kompose would read the machine's `/dev` or `/proc` into a ConfigMap.
    folders = set(filter(os.path.isdir, adapt.MACHINE_PATHS))
    service["volumes"] = [mount for mount in service["volumes"] if mount.get("source") not in folders]
