"""Training on one, two and three hosts reaches its accuracy, and a run that loses a host ends with the same model."""

from __future__ import annotations

import pathlib
import re
import zipfile

from tests.behave.lab import MUSTER_HOSTS

from . import wheels
from .cluster import Cluster, check, eventually

IMAGES: list[str] = []
# Each host has its own /run.
SHARE = "/run/checkpoints"
# Three workers then fit on two cores, and do not slow each other down.
CPUS = 0.5
ACCURACY_MIN = 0.97


def test(cluster: Cluster) -> None:
    wheels.provide(cluster)
    server = mount_file_server(cluster)
    for n_workers in (1, 2, 3):
        cluster.variables = {"CHECKPOINTS": SHARE, "CPUS": CPUS, "WORKERS": n_workers, "RUN": f"on-{n_workers}"}
        cluster.command("up")
        ((seconds, accuracy),) = re.findall(r"finished: .* seconds=(\S+) accuracy=(\S+)", final_output(cluster))
        n_hosts = len(set(hosts_by_rank(cluster)))
        is_good = n_hosts == n_workers and float(accuracy) >= ACCURACY_MIN
        check(is_good, f"hosts: {n_hosts}, seconds: {seconds}, accuracy: {accuracy}")
    lose_a_host(cluster, server)


def mount_file_server(cluster: Cluster) -> pathlib.Path:
    """Mounts a folder on all hosts, and returns it."""
    server = cluster.scratch / "file-server"
    server.mkdir()
    for host in MUSTER_HOSTS:
        cluster.run(host, "mkdir", SHARE).success("creating the mount point")
        # The kernel may lack NFS, but FUSE can report the type of a network file system.
        cluster.run(host, "bindfs", "-o", "subtype=sshfs", server, SHARE).success("mounting the file server")
    return server


def lose_a_host(cluster: Cluster, server: pathlib.Path) -> None:
    cluster.variables["RUN"] = "interrupted"
    cluster.command("up", "--detach")
    eventually("the first checkpoint is saved", (server / "interrupted.npz").exists)
    # Rank 0 is the one that writes the checkpoints.
    lost = hosts_by_rank(cluster)[0]
    cluster.cut_power(lost)

    starts = re.findall(r"rank (\d) of 3 starts after epoch (\d+)", final_output(cluster))
    epoch = starts[0][1]
    is_resumed = int(epoch) > 0 and sorted(starts) == [(rank, epoch) for rank in "012"]
    check(is_resumed, f"{lost} lost its power; {len(starts)} workers continued after epoch {epoch}")
    weights = {zipfile.Path(server / f"{run}.npz", "weights.npy").read_bytes() for run in ("on-3", "interrupted")}
    check(len(weights) == 1, "the weights equal those of the run without a fault")


def hosts_by_rank(cluster: Cluster) -> list[str]:
    replicas = cluster.query("ps", "--all")["replicas"]
    return [replica["host"] for replica in sorted(replicas, key=lambda replica: replica["replica"]["index"])]


def final_output(cluster: Cluster) -> str:
    """Waits until all workers have succeeded, and returns their output."""
    n_workers = cluster.variables["WORKERS"]
    eventually("the run has ended", lambda: cluster.query("ps", "--all")["services"][0]["completed"] == n_workers)
    return cluster.command("logs")
