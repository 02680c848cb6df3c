"""Prepares the two versions of a project that both sides run, one after the other."""

from __future__ import annotations

import copy
import dataclasses
import json
import pathlib
import re
import shutil
import subprocess

import adapt
import lab
import standin
from adapt import Model
from project import Project
from sides import MODEL_FILE

# The service that is added to a project which has none to spare.
VISITOR = "behave-visitor"
ADDED_VOLUME = "behave-added"
HOOK_FILE = "/dev/shm/post-start"


class StandIn(standin.StandIn):
    """Also keeps what the export draws conclusions from, and hides what it must not draw any from."""

    def __init__(self, model: Model, outside: str, stage: pathlib.Path, hooks: dict[str, Model]) -> None:
        super().__init__(model, outside)
        self.volumes = model["volumes"]
        self.stage = stage
        self.hooks = hooks

    def put(self) -> None:
        deploy = {name: copy.deepcopy(service.get("deploy") or {}) for name, service in self.services.items()}
        super().put()
        for name, service in self.services.items():
            service["deploy"] = deploy[name]
            # The export searches variables for the names of services, and rewrites some.
            service["environment"]["PROBE"] = service["environment"]["PROBE"].replace("$$", "$").encode().hex(".")
            if name in self.hooks:
                service["post_start"] = [{**self.hooks[name], "command": ["/bin/touch", HOOK_FILE]}]

    def put_check(self, name: str, service: Model) -> None:
        original = service.get("healthcheck")
        super().put_check(name, service)
        if service.get("healthcheck") is original:
            return
        # A fraction of the CPU time that Python needs to start.
        words = ["/bin/grep", "-qw", f"muster-probe-{name}", "/proc/net/unix"]
        has_shell = (original or {}).get("test", [])[:1] == ["CMD-SHELL"]
        test = ["CMD-SHELL", " ".join(words)] if has_shell else ["CMD", *words]
        service["healthcheck"] |= {"test": test, "interval": "3s" if name in self.awaited else "6s"}

    def settings(self, name: str, service: Model) -> Model:
        settings = super().settings(name, service)
        mounts = list(service["volumes"])
        for other in service.get("volumes_from") or []:
            mounts += self.services.get(other.split(":")[0], {}).get("volumes", [])
        settings["data"] = [] if settings["ends"] else sorted(one["target"] for one in mounts if self.is_data(one))
        if name in self.hooks:
            settings["files"].append(HOOK_FILE)
        return settings

    def is_data(self, mount: Model) -> bool:
        """Returns true for storage of the project. Probes never write to anything of the machine."""
        if mount["type"] == "volume":
            options = self.volumes.get(mount.get("source"), {}).get("driver_opts")
            return not options or is_within(options.get("device", "/"), self.stage)
        return mount["type"] == "bind" and is_within(mount["source"], self.stage)


@dataclasses.dataclass
class Versions:
    """A project before and after the change."""

    project: Project
    # With the programs of the file, and with the probe.
    originals: list[Model]
    models: list[Model]
    omitted: list[str]

    @staticmethod
    def of(project: Project, means: lab.Means) -> Versions:
        first = project.model
        # With `ipc`, the hook's file could be on the machine.
        hooked = {name: one for name, one in first["services"].items() if one.get("post_start") and not one.get("ipc")}
        hooks = {name: service.pop("post_start")[0] for name, service in hooked.items()}
        adaptation = adapt.Adaptation(first, project.stage, means)
        adaptation.run()
        for part in (first, *first["services"].values()):
            for key in ("jobs", "pre_start", "x-health"):
                if part.pop(key, None):
                    adaptation.omit(key, "it runs a program of the image")
        originals = [first, change(first)]
        models = copy.deepcopy(originals)
        for model in models:
            StandIn(model, means.resolver, project.stage, hooks).put()
        # Removed last, so that the settings of other probes stay the same, and they still look for it.
        del models[1]["services"][spare_service(first)]
        # As in a checkout, even if the corpus is write-protected.
        subprocess.run(["chmod", "-R", "u+w", project.stage], check=True)
        shutil.copytree(project.stage, f"{project.stage}.clean", symlinks=True)
        return Versions(project, originals, models, adaptation.omitted)

    @property
    def folder(self) -> pathlib.Path:
        return self.project.stage / self.project.folder

    @property
    def file(self) -> pathlib.Path:
        """The Compose file, which is outside of all that services mount."""
        return self.project.stage.with_name(MODEL_FILE)

    def reset(self) -> None:
        """Undoes what a run did to the project's files."""
        shutil.rmtree(self.project.stage)
        shutil.copytree(f"{self.project.stage}.clean", self.project.stage, symlinks=True)

    def write(self, number: int, images: dict[str, str]) -> None:
        """Writes one version, with other names for the probe's image."""
        model = copy.deepcopy(self.models[number])
        for name, service in model["services"].items():
            service["image"] = images.get(name, lab.IMAGE)
        self.file.write_text(json.dumps(model, indent=1))
        paths = [pathlib.Path(secret["file"]) for secret in model["secrets"].values() if "file" in secret]
        if number and paths and paths[0].is_file() and is_within(str(paths[0]), self.project.stage):
            paths[0].write_text("the second secret\n")

    def images(self) -> dict[str, str]:
        """Returns a name for each service's image by which the export still recognises it, such as a database."""
        found = {}
        for name, service in self.originals[0]["services"].items():
            last = service.get("image", "").partition("@")[0].rpartition("/")[2].lower()
            base, _, tag = ("-".join(re.findall("[a-z0-9]+", part)) for part in last.partition(":"))
            found[name] = f"probe.test/{base or 'built'}:{tag or 'any'}-probe"
        return found


def change(first: Model) -> Model:
    """Gives a project a variable and a password. Returns a copy with new values, and with one more volume."""
    services = first["services"]
    if not spare_service(first):
        networks = {name: None for service in services.values() for name in service.get("networks") or {}}
        services[VISITOR] = {"image": "visitor", "volumes": [], **({"networks": networks} if networks else {})}
    staying = services.keys() - {spare_service(first)}
    # The volume goes to the service with most data. Each change has its own service, if there are enough.
    names = sorted(staying, key=lambda name: (-len(services[name]["volumes"]), name))
    with_volume, with_password, with_variable = names[0], names[1 % len(names)], names[2 % len(names)]
    second = copy.deepcopy(first)
    for model, value in ((first, "first"), (second, "second")):
        model["services"][with_variable].setdefault("environment", {})["BEHAVE_VARIABLE"] = f"{value}-value"
        model["services"][with_password].setdefault("environment", {})["BEHAVE_PASSWORD"] = f"{value}-password"
    second["volumes"][ADDED_VOLUME] = {}
    second["services"][with_volume]["volumes"].append({"type": "volume", "source": ADDED_VOLUME, "target": "/added"})
    return second


def spare_service(model: Model) -> str | None:
    """Returns a service that can be removed: nothing depends on it, it defines no job, and two others remain."""
    services = model["services"]
    if VISITOR in services:
        return VISITOR
    needed = set()
    for name, service in services.items():
        for other, how in (service.get("depends_on") or {}).items():
            needed |= {other, name} if how["condition"] == "service_completed_successfully" else {other}
    return max(services.keys() - needed, default=None) if len(services) > 2 else None


def is_within(path: str, folder: pathlib.Path) -> bool:
    return pathlib.Path(path).resolve().is_relative_to(folder)
