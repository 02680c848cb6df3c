"""The projects in compose-examples. The lab has no Ingress controller, so requests go to the pods."""

from __future__ import annotations

import threading

from tests.examples import wheels

from .case import case
from .cluster import REPOSITORY
from .project import Project, expect

FOLDER = REPOSITORY / "compose-examples"
# These only work with images and networks on the internet, so no case runs them.
ONLINE = {FOLDER / name for name in ("cloudflared", "rented-server", "tailscale", "wg-easy")}
BASE_IMAGE, PIP_IMAGE = "python:3.11-slim", "python:3.11-pip"
PROVIDING = threading.Lock()
# Serves the wheels while it runs the commands of a build, because the lab has no internet.
WITH_WHEELS = """
python3 -m http.server -d "$1" "${2#*:}" >/dev/null 2>&1 &
trap "kill $!" EXIT
curl -fs -o /dev/null --retry 60 --retry-delay 1 --retry-connrefused "$2"
"""


def deploy_with_pip(project: Project, *others: str) -> None:
    """Deploys an example on a base image that has pip, as the official one does."""
    for file in project.folder.rglob("Dockerfile"):
        project.edit(str(file), BASE_IMAGE, PIP_IMAGE)
    listed = sorted(line for file in project.folder.rglob("requirements.txt") for line in file.read_text().split())
    server = f"{project.cluster.registry.partition(':')[0]}:{wheels.PORT}"
    version = wheels.PIP.partition("==")[2]
    base = f'docker build --build-arg SERVER=$2 --build-arg PIP_VERSION={version} --tag {PIP_IMAGE} "$3"'
    project.export()
    script = "\n".join([WITH_WHEELS, base, *project.commands("Images to build")])
    with PROVIDING:
        for package in (wheels.PIP, *others):
            wheels.download([package, *listed])
        project.run("sh", "-ec", script, "build", wheels.CACHE, server, wheels.HERE / "base")
    project.apply()
    project.await_rollout()


@case(parent=FOLDER)
def hello(project: Project) -> None:
    project.deploy()
    project.await_page("hello", 8000, "/", "Hello from")


@case(parent=FOLDER)
def burst(project: Project) -> None:
    project.deploy()
    project.await_page("api", 8000, "/", "api")


@case(["kustomize"], parent=FOLDER)
def web_redis(project: Project) -> None:
    project.deploy()
    project.await_page("web", 8080, "/", "answered by")


@case(["helm"], parent=FOLDER)
def guestbook_postgres(project: Project) -> None:
    project.use_disks()
    project.deploy()
    project.fetch("web", 8090, "/", "--data", "name=Ada&message=Hello")
    project.await_page("web", 8090, "/", "Ada")
    project.run("helm", "test", project.name)


@case(parent=FOLDER)
def web_addresses(project: Project) -> None:
    project.deploy()
    project.await_page("hello", 8000, "/", "Hello from your cluster")
    project.await_page("notes", 8000, "/", "Notes")


@case(parent=FOLDER)
def etcd_cluster(project: Project) -> None:
    expect(len(project.cluster.items("/api/v1/nodes")) >= 3, True, "the cluster has three nodes")
    project.deploy()
    project.await_shell("etcd", "etcdctl --endpoints etcd-1:2379 put greeting hello", "OK")
    project.await_shell("etcd", "etcdctl --endpoints etcd-3:2379 get greeting", "hello")


@case(["helm"], parent=FOLDER)
def shop(project: Project) -> None:
    deploy_with_pip(project)
    project.await_page("web", 8080, "/products/7", "Product 7")
    project.fetch("web", 8080, "/products/7/orders", "-X", "POST")
    project.await_shell("db", "psql -U shop -Atc 'select count(*) from orders'", "1")


@case(parent=FOLDER)
def inference(project: Project) -> None:
    deploy_with_pip(project, "magika==0.6.1")
    project.await_page("model", 8000, "/identify", "python", "--data-binary", "@server.py")


@case(parent=FOLDER)
def training(project: Project) -> None:
    project.variables["EPOCHS"] = "2"
    deploy_with_pip(project)
    project.await_log("train", "finished")


@case(parent=FOLDER)
def pipeline(project: Project) -> None:
    deploy_with_pip(project)
    project.await_page("model", 8000, "/", "first")


@case(["kustomize"], parent=FOLDER)
def homelab(project: Project) -> None:
    login = ("--user", "family:change-me")
    deploy_with_pip(project)
    project.await_page("start", 80, "/", "photos.home.arpa", "--header", "Host: start.home.arpa")
    project.eventually(lambda: project.fetch("photos", 3923, "/note.txt", *login, "--upload-file", "compose.yaml"))
    project.await_page("photos", 3923, "/note.txt", "include:", *login)
    project.await_page("calendar", 5232, "/family/", "multistatus", *login, "-X", "PROPFIND")
