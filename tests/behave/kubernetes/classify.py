"""Finds the differences on Kubernetes, and decides whether each is inherent, reported by the export, or unreported.

The inherent ones are a table in README.md, which this module reads.
"""

from __future__ import annotations

import dataclasses
import enum
import functools
import json
import re
from collections.abc import Iterator
from fnmatch import fnmatchcase

import compare
import sides
from adapt import Model
from compare import Difference
from sides import SILENT, Observation

HEADING = "### Inherent differences"
# Settings in Docker, which no probe can see.
NOT_COMPARED = ("logging", "stop signal")
# The keys of a service that decide a property. Names, ports and paths have their own rules below.
KEYS = {
    "command": "command entrypoint",
    "working directory": "working_dir",
    "environment/HOME": "user",
    "user": "user",
    "groups": "user group_add",
    "capabilities*": "cap_add cap_drop privileged user",
    "no new privileges": "security_opt",
    "seccomp": "security_opt privileged",
    "input": "tty stdin_open",
    "is process 1": "init pid",
    "hostname": "hostname uts network_mode",
    "domain name": "domainname",
    "resolver/*": "dns_search dns_opt",
    "hosts/*": "extra_hosts",
    "devices/*": "devices privileged",
    "sysctls/*": "sysctls",
    "labels/*": "labels",
    "replicas": "scale deploy.replicas deploy.mode",
    "mounts//dev/shm*": "shm_size ipc",
    "files//dev/shm/post-start": "post_start",
    "limits/memory": "mem_limit deploy.resources.limits.memory",
    "limits/memory reservation": "mem_reservation deploy.resources.reservations.memory",
    "limits/memory and swap": "memswap_limit",
    "limits/cpu quota": "cpus cpu_quota cpu_period deploy.resources.limits.cpus",
    "limits/cpu weight": "cpu_shares",
    "limits/cpu set": "cpuset",
    "limits/processes": "pids_limit deploy.resources.limits.pids",
    "limits/oom score": "oom_score_adj",
    "limits/*": "ulimits",
}

# Events of pods that need something of their node, each with the key and the reason of the note that says so.
NODE_LACKS = {
    "didn't match Pod's node affinity": (".deploy.placement.constraints", "only run on nodes with the label"),
    "is not a socket file": (".volumes", "sock` is that of the node"),
    "Insufficient cpu": ("", "reserves a limit"),
}

# A pattern for the path of a row in the export's report, and regular expressions that its reason must all match.
Explanation = tuple[str, ...]


class Verdict(enum.IntEnum):
    INHERENT = 0
    REPORTED = 1
    UNREPORTED = 2


@dataclasses.dataclass(frozen=True)
class Finding:
    difference: Difference
    verdict: Verdict
    # The same for findings of one kind, in all files.
    cause: str


@dataclasses.dataclass
class Comparison:
    """One version of a project on both sides."""

    storage_class: str
    model: Model
    report: list[Model]
    compose: Observation
    kubernetes: Observation

    def findings(self) -> list[Finding]:
        # A service that should be gone is one difference.
        expected = {"", *self.compose.services}
        found = compare.differences(self.itemised(self.compose), self.itemised(self.kubernetes))
        return [self.classify(one) for one in found if one.service in expected or one.property == "replicas"]

    def itemised(self, seen: Observation) -> Observation:
        services = {name: [self.items(name, one) for one in replicas] for name, replicas in seen.services.items()}
        return dataclasses.replace(seen, services=services)

    def items(self, name: str, seen: Model) -> Model:
        """Splits lists into properties, so that an inherent entry cannot hide another one."""
        if SILENT in seen:
            return seen
        items = {key: value for key, value in seen.items() if key not in NOT_COMPARED}
        items["devices"] = dict.fromkeys(seen["devices"], "present")
        items["resolver"] = {word: "present" for line in seen["resolver"] for word in line.split()[1:]}
        items["groups"] = sorted({*seen["groups"], int(seen["user"].partition(":")[2])})
        # `is process 1` compares the effect of `init`.
        items["mounts"] = {path: how for path, how in seen["mounts"].items() if not path.endswith("sbin/docker-init")}
        for path, how in list(items["mounts"].items()):
            if how.startswith("tmpfs"):
                items["mounts"][path] = re.sub(" no(suid|dev|exec)", "", how)
                items[f"tmpfs flags/{path}"] = " ".join(re.findall("no(?:suid|dev|exec)", how)) or "none"
        labels = self.compose.services.get(name, [{}])[0].get("labels", {})
        items["labels"] = {key: value for key, value in seen["labels"].items() if key in labels}
        return items

    def classify(self, one: Difference) -> Finding:
        if reason := self.inherent(one):
            return Finding(one, Verdict.INHERENT, reason)
        for path, *patterns in self.explanations(one):
            for row in self.report:
                if fnmatchcase(row["path"], path) and all(re.search(word, row["reason"]) for word in patterns):
                    kind, _, *key = row["path"].replace(f"services.{one.service}.", "services.*.").split(".")
                    reason = re.sub("`[^`]*`(, `[^`]*`)*", "…", row["reason"])
                    return Finding(one, Verdict.REPORTED, f"{key[0] if key else kind}: {reason}")
        return Finding(one, Verdict.UNREPORTED, one.kind())

    def inherent(self, one: Difference) -> str | None:
        service = self.model["services"].get(one.service, {})
        name = one.property
        if (host := host_of(one)) in (f"{self.model['name']}-{other}-1" for other in self.model["services"]):
            name = name if host in json.dumps(self.model) else name.replace(host, "PROJECT-SERVICE-1")
        is_volume = any(name == f"files/{m['target']}/." for m in service.get("volumes", []) if m["type"] == "volume")
        if is_volume and self.storage_class == "standard":
            name = "files/VOLUME-OF-CLASS-standard"
        for properties, compose, kubernetes, unless, reason in inherent_rows():
            if (
                any(fnmatchcase(name, pattern) for pattern in properties.split("`, `"))
                and fnmatchcase(one.compose, compose)
                and fnmatchcase(one.muster, kubernetes)
                and not service.get(unless)
            ):
                return reason
        return None

    def explanations(self, one: Difference) -> Iterator[Explanation]:
        """Yields the rows that would tell a user about a difference."""
        own = f"services.{one.service}"
        kind, _, rest = one.property.partition("/")
        keys = next((keys for pattern, keys in KEYS.items() if fnmatchcase(one.property, pattern)), "")
        for key in keys.split():
            yield from ((f"{own}.{key}",), (f"{own}.{key}.*",))
        if kind == "up":
            stuck = [name for name in self.model["services"] if f"pod {name}-" in one.muster]
            for event, (key, reason) in NODE_LACKS.items():
                yield from ((f"services.{name}{key}", reason) for name in stuck if event in one.muster)
        if kind in ("replicas", "hostname", "labels"):
            yield own, "init container"
        if kind in ("is process 1", "resolver", "hostname", "hosts") or one.muster in self.model["services"]:
            # Services that share one namespace share a whole pod.
            for name, service in self.model["services"].items():
                for key in ("pid", "ipc"):
                    mode, _, leader = service.get(key, "").partition(":")
                    if mode == "service" and {name, leader} & {one.service, host_of(one)}:
                        yield (f"services.{name}.{key}",)
        if kind == "environment":
            yield f"{own}.environment", quoted(rest)
            for word in set(re.findall(r"[\w.-]+", one.compose)) - set(re.findall(r"[\w.-]+", one.muster)):
                yield f"{own}.environment", quoted(word)
        elif kind.startswith("reaches"):
            yield from self.of_connection(one)
        elif kind == "published":
            for name, service in self.model["services"].items():
                if rest.split()[0] in sides.published_ports({"services": {name: service}}):
                    yield f"services.{name}.ports*", "client" if one.muster.startswith(f"{one.compose},") else ""
        elif kind in ("mounts", "tmpfs flags", "files", "writes", "data", "configs and secrets"):
            yield from self.of_path(one, kind, rest)

    def of_connection(self, one: Difference) -> Iterator[Explanation]:
        own, host = f"services.{one.service}", host_of(one)
        service = self.model["services"][one.service]
        owners = [name for name, other in self.model["services"].items() if host in names(name, other)]
        owners += [link.partition(":")[0] for link in service.get("links") or [] if link.endswith(f":{host}")]
        for name in (one.service, *owners):
            yield (f"services.{name}.network_mode",)
        if one.compose in ("no such name", "no answer"):
            leader = self.model["services"].get(service.get("network_mode", "").partition(":")[2], service)
            for network in leader.get("networks") or {}:
                if not host:
                    yield (f"networks.{network}.internal",)
                elif any(name in self.compose.services for name in owners):
                    yield f"networks.{network}", "reach each other"
            return
        if one.property.startswith("reaches at its start"):
            yield (f"{own}.depends_on.{host}*",)
        if one.muster in ("no answer", "refused", f"{one.compose}, which sees another address"):
            port = one.property.rpartition(":")[2].partition("/")[0]
            topic = "cluster address" if "," in one.muster else rf"only on the ports (?!.*\b{port}\b)"
            yield from ((f"services.{name}", topic) for name in owners)
        if one.muster == "no such name":
            yield from ((f"{own}.{key}", quoted(host)) for key in ("extra_hosts", "links"))
            for name in owners:
                for key in ("", ".networks*", ".hostname", ".container_name"):
                    yield f"services.{name}{key}", quoted(host)
                if host != name and host == self.model["services"][name].get("container_name"):
                    yield (f"services.{name}.container_name",)

    def of_path(self, one: Difference, kind: str, path: str) -> Iterator[Explanation]:
        own, service = f"services.{one.service}", self.model["services"][one.service]
        if path.startswith("/usr/share/zoneinfo/"):
            path = "/etc/localtime"  # A link in the image.
        if kind == "configs and secrets":
            if path.endswith("/owner"):
                yield from ((f"{own}.{key}*", quoted(path.removesuffix("/owner"))) for key in ("configs", "secrets"))
            return
        if any(path == entry.partition(":")[0] for entry in service.get("tmpfs") or []):
            yield (f"{own}.tmpfs",)
        if kind in ("writes", "data") and one.compose in ("no", "[]"):
            yield (f"{own}.user",)
        mounts = [mount for mount in service["volumes"] if f"{path}/".startswith(mount["target"].rstrip("/") + "/")]
        if mount := max(mounts, key=lambda mount: len(mount["target"]), default=None):
            source = mount.get("source") or mount["target"]
            place = f"{quoted(mount['target'])}|[`/]{re.escape(source.rpartition('/')[2])}/?`"
            # The report has paths relative to the project.
            place += r"|`\.[./]*`" if mount["type"] == "bind" else ""
            topic = topic_of(one, kind)
            yield f"{own}.volumes*", place, topic
            if "belongs to" in topic:
                # Another service that mounts it may have changed the owner.
                for name, other in self.model["services"].items():
                    targets = [use["target"] for use in other["volumes"] if use.get("source") == source]
                    yield from ((f"services.{name}.volumes", quoted(target), "belongs to") for target in targets)
            if mount["type"] == "tmpfs":
                yield (f"{own}.volumes.tmpfs*",)
            yield (f"volumes.{source}.driver_opts",)
            if path.endswith("/lost+found"):
                yield f"volumes.{source}", "mounted as it is"


@functools.cache
def inherent_rows() -> list[list[str]]:
    return compare.table_rows(HEADING)


def topic_of(one: Difference, kind: str) -> str:
    """Returns what a note on a mount must be about: that a claim starts empty does not explain later data loss."""
    if kind == "data":
        topic = "read-only|lost with the pod|separate claims" if len(one.muster) < len(one.compose) else "belongs to"
    elif kind == "writes":
        topic = "read-only" if one.muster == "no" else "belongs to"
    elif kind != "files":
        topic = "read-only"
    elif one.property.endswith(("/.", "/..data")):
        topic = "ConfigMap|belongs to|has no name"
    else:
        topic = "starts empty|separate claims" if one.muster == compare.MISSING else "belongs to|has no name"
    return f"{topic}|does not exist|not mounted|of the node"


def quoted(text: str) -> str:
    return re.escape(f"`{text}`")


def host_of(one: Difference) -> str:
    """Returns the name that a probe connected to, if the difference is about one."""
    return one.property.partition("/")[2].rpartition(":")[0] if one.property.startswith("reaches") else ""


def names(name: str, service: Model) -> list[str]:
    aliases = [
        alias for network in (service.get("networks") or {}).values() for alias in (network or {}).get("aliases", [])
    ]
    return [name, *aliases, *(service[key] for key in ("container_name", "hostname") if key in service)]
