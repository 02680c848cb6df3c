"""Makes `pip install` work in the examples' Dockerfiles, although the lab has no internet."""

from __future__ import annotations

import hashlib
import pathlib
import subprocess

from tests.behave.lab import BASE_IMAGE, OUTSIDE, REPOSITORY

from .cluster import Cluster, eventually

HERE = pathlib.Path(__file__).resolve().parent
CACHE = REPOSITORY / ".lab/cache/wheels"
# The lab's image has the distribution's Python, so the wheels must fit this one.
PYTHON = pathlib.Path("/usr/bin/python3")
PIP = "pip==25.2"
PORT = 8900


def provide(cluster: Cluster, *others: str) -> None:
    """Serves the wheels for all requirements.txt of the example, and for `others`. Adds pip to the base image."""
    listed = [line for file in cluster.project.rglob("requirements.txt") for line in file.read_text().split()]
    # One at a time, because they may be versions of one package.
    for requirements in [[PIP, *sorted(listed)], *([other, *sorted(listed)] for other in others)]:
        download(requirements)
    server = f"{cluster.address(OUTSIDE)}:{PORT}"
    cluster.start(OUTSIDE, "wheels", "python3", "-m", "http.server", "-d", CACHE, PORT)
    eventually("the wheels are served", lambda: cluster.run(OUTSIDE, "curl", "-fs", server).code == 0)
    arguments = ["--build-arg", f"SERVER={server}", "--build-arg", f"PIP_VERSION={PIP.partition('==')[2]}"]
    cluster.in_project("DOCKER_BUILDKIT=0", "docker", "build", *arguments, "--tag", BASE_IMAGE, HERE / "base")


def download(requirements: list[str]) -> None:
    """Downloads wheels with the machine's pip, unless they are in the cache."""
    key = " ".join([str(PYTHON.resolve()), *requirements])
    marker = CACHE / f"{hashlib.sha256(key.encode()).hexdigest()[:16]}.done"
    if not marker.exists():
        options = ["--quiet", "--only-binary", ":all:", "--dest", str(CACHE)]
        subprocess.run(["pip3", "--python", str(PYTHON), "download", *options, *requirements], check=True)
        marker.touch()
