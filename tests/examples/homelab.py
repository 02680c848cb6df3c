"""The homelab's apps work over HTTPS within their memory limits, and their data survives a mistake and a lost host."""

from __future__ import annotations

import json
import random

from tests.behave.lab import MUSTER_HOSTS

from . import wheels
from .cluster import Cluster, check, eventually

IMAGES = ["nginx:1", "restic/restic:0.18.1"]
START, PHOTOS, CALENDAR = (f"https://{app}.home.arpa" for app in ("start", "photos", "calendar"))
LOGIN = ["--user", "family:change-me"]
# What a board with 1 GB has left beside its system, Docker and muster.
MEMORY_MAX = 512 << 20
DAY_S = 24 * 3600
EVENT_PATH = "/family/holidays/picnic.ics"
EVENT = """BEGIN:VCALENDAR
VERSION:2.0
PRODID:-//muster//example//EN
BEGIN:VEVENT
UID:picnic
DTSTAMP:20300101T000000Z
DTSTART:20300601T120000Z
SUMMARY:Picnic
END:VEVENT
END:VCALENDAR
"""


class Family:
    """Uses the apps from outside the cluster, and trusts only the cluster's authority."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.authority = cluster.scratch / "ca.pem"
        self.authority.write_text(cluster.command("ingress", "ca"))
        self.photos: dict[str, bytes] = {}

    def request(self, site: str, path: str, *options: object) -> str:
        return self.cluster.curl(site, path, "--cacert", self.authority, *options)

    def status(self, site: str, path: str, *options: object) -> int:
        return int(self.request(site, path, *options, "--no-fail", "-o", "/dev/null", "-w", "%{http_code}"))

    def upload(self, name: str) -> None:
        file = self.cluster.scratch / name
        self.photos[name] = random.Random(name).randbytes(3 << 20)
        file.write_bytes(self.photos[name])
        self.request(PHOTOS, f"/{name}", *LOGIN, "--upload-file", file)

    def n_intact(self) -> int:
        """Returns how many of the uploaded photos can be downloaded unchanged."""
        file = self.cluster.scratch / "download"
        n_intact = 0
        for name, content in self.photos.items():
            self.request(PHOTOS, f"/{name}", *LOGIN, "--no-fail", "-o", file)
            n_intact += file.read_bytes() == content
        return n_intact


def test(cluster: Cluster) -> None:
    wheels.provide(cluster)
    cluster.variables = {"COPY_EVERY": "10s"}
    cluster.command("up")
    family = Family(cluster)
    use_apps(family)
    check_memory(cluster)
    restore_deleted_data(cluster, family)
    lose_host_of_photos(cluster, family)


def use_apps(family: Family) -> None:
    page = family.request(START, "/")
    check(PHOTOS in page and CALENDAR in page, "the start page links to both apps")
    for n in range(5):
        family.upload(f"{n}.jpg")
    family.request(CALENDAR, "/family/holidays/", *LOGIN, "-X", "MKCALENDAR")
    family.request(
        CALENDAR, EVENT_PATH, *LOGIN, "-X", "PUT", "-H", "Content-Type: text/calendar", "--data-binary", EVENT
    )
    statuses = [family.status(PHOTOS, "/0.jpg"), family.status(CALENDAR, EVENT_PATH)]
    check(set(statuses) <= {401, 403}, f"without the password, photo and event have the status {statuses}")


def check_memory(cluster: Cluster) -> None:
    inspect = "docker ps --quiet --filter label=muster.service | xargs -r docker inspect --format '{{json .}}'"
    lines = [
        line for host in MUSTER_HOSTS for line in cluster.run(host, "sh", "-c", inspect).success(host).splitlines()
    ]
    containers = [json.loads(line) for line in lines]
    limits = [container["HostConfig"]["Memory"] for container in containers]
    n_killed = sum(container["State"]["OOMKilled"] for container in containers)
    fits = len(limits) == 3 and all(limits) and sum(limits) <= MEMORY_MAX and n_killed == 0
    check(
        fits, f"{len(limits)} containers are limited to {sum(limits) >> 20} MiB together, {n_killed} ran out of memory"
    )
    cluster.command("stats", "--no-stream")


def restore_deleted_data(cluster: Cluster, family: Family) -> None:
    password = cluster.scratch / "password"
    password.write_text("only for this test\n")
    (cluster.scratch / "nas").mkdir()
    cluster.command("backup", "set", cluster.scratch / "nas", "--password-file", password)
    cluster.command("backup", "run")
    backups = cluster.query("backup", "ls")
    nights = {host["next"] % DAY_S / 3600 for host in backups["hosts"] if host["next"]}
    n_snapshots = len(backups["snapshots"])
    check(n_snapshots == 2 and nights == {3}, f"{n_snapshots} volumes are backed up, next at {max(nights):.0f}:00 UTC")

    family.request(PHOTOS, "/0.jpg", *LOGIN, "-X", "DELETE")
    family.request(CALENDAR, EVENT_PATH, *LOGIN, "-X", "DELETE")
    n_left, status = family.n_intact(), family.status(CALENDAR, EVENT_PATH, *LOGIN)
    check((n_left, status) == (4, 404), f"after deleting a photo and the event: {n_left} photos, status {status}")
    cluster.command("restore", "--yes")
    n_intact, event = family.n_intact(), family.request(CALENDAR, EVENT_PATH, *LOGIN)
    check(n_intact == 5 and "SUMMARY:Picnic" in event, f"after the restore: {n_intact} photos, and the event")


def lose_host_of_photos(cluster: Cluster, family: Family) -> None:
    # No backup has this one.
    family.upload("new.jpg")
    n_before = n_updates(cluster)
    # An update may have begun before the upload.
    eventually("the standby copy was updated twice", lambda: n_updates(cluster) >= n_before + 2)
    (lost,) = cluster.hosts_of("photos")
    cluster.cut_power(lost)
    eventually("the photos run on another host", lambda: cluster.hosts_of("photos"))
    eventually("the photos answer", lambda: family.status(PHOTOS, "/", *LOGIN) == 200)
    n_intact, (host,) = family.n_intact(), cluster.hosts_of("photos")
    check(
        n_intact == len(family.photos),
        f"{lost} lost its power; {host} serves {n_intact} of {len(family.photos)} photos",
    )


def n_updates(cluster: Cluster) -> int:
    return sum(log.read_text().count("updated a standby copy") for log in cluster.scratch.glob("*-agent.log"))
