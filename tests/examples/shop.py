"""The shop grows from two hosts to three under rising traffic, books every order, and shrinks again."""

from __future__ import annotations

import csv
import json
import os
import shutil
import statistics

from tests.behave.lab import MUSTER_HOSTS, SCRIPTS

from . import wheels
from .cluster import Cluster, check, eventually

IMAGES = ["redis:7", "postgres:15"]
SITE = "http://shop.localhost"
SPARE = MUSTER_HOSTS[-1]
# The highest rate. The default is what two cores can do for the clients and all hosts together.
RATE = int(os.environ.get("RATE") or 1000)
# At that rate, the shop needs two replicas on each of the three hosts.
N_REPLICAS = 6
LOAD_MAX_S = 1200


def test(cluster: Cluster) -> None:
    wheels.provide(cluster)
    set_provider(cluster)
    cluster.variables = {"REQUESTS_PER_REPLICA": RATE // N_REPLICAS + 1}
    cluster.command("up")
    product = json.loads(cluster.curl(SITE, "/products/7"))
    check(product == {"id": 7, "name": "Product 7", "cents": 275}, f"the shop answers {product}")

    samples = raise_traffic(cluster)
    for column, least in {"web": 5, "workers": 2, "hosts": 3}.items():
        counts = [round(sample[column]) for sample in samples]
        first, most, last = counts[0], max(counts), counts[-1]
        check(most >= least and last == first, f"{column}: from {first} up to {most}, and down to {last}")
    n_failed, n_orders = (round(sum(sample[column] for sample in samples)) for column in ("failed", "orders"))
    check(n_failed == 0, f"{n_failed} requests failed")
    eventually("the queue is empty", lambda: json.loads(cluster.curl(SITE, "/sales"))["waiting"] == 0)
    n_booked = json.loads(cluster.curl(SITE, "/sales"))["orders"]
    check(n_booked == n_orders > 0, f"{n_orders} orders were accepted, {n_booked} are in the database")


def set_provider(cluster: Cluster) -> None:
    """Makes one host a spare machine of the example provider, which reaches it by its socket instead of ssh."""
    folder = cluster.scratch / "provider"
    (folder / "shelf").mkdir(parents=True)
    (folder / "shelf" / SPARE).touch()
    shutil.copy(SCRIPTS / "provider.sh", folder)
    (folder / "provider.conf").write_text(f"SHELF={folder}/shelf\nREMOTE={folder}/remote\n")
    socket = folder / "spare.sock"
    (folder / "remote").write_text(f'#!/bin/sh\nshift 2\nexec {cluster.muster} --socket {socket} "$@"\n')
    (folder / "remote").chmod(0o755)

    cluster.command("host", "forget", "--yes", "--force", SPARE)
    eventually("the spare machine has left", lambda: cluster.run(SPARE, "muster", "host", "ls").code != 0)
    cluster.script("lab.sh", "stop", SPARE, "agent").success("stopping the spare machine's agent")
    cluster.start(SPARE, "agent", "muster", "--socket", socket, "agent")
    eventually("the spare machine's agent listens", socket.exists)
    times = ["--pending", "3s", "--empty", "5s", "--pause", "1s"]
    cluster.command("host", "provider", "set", folder / "provider.sh", "--max", len(MUSTER_HOSTS), *times)


def raise_traffic(cluster: Cluster) -> list[dict[str, float]]:
    """Runs the example's load script, draws the picture, and prints the medians of each rate. Returns the samples."""
    rates = [100, *(RATE * tenths // 10 for tenths in (3, 6, 10))]
    addresses = [cluster.address(host) for host in MUSTER_HOSTS if host != SPARE]
    options = ["--rates", ",".join(map(str, rates)), "--seconds", 20]
    table = cluster.in_project("python3", "load/run.py", *addresses, *options, within=LOAD_MAX_S)
    file, picture = cluster.results / "shop.csv", cluster.results / "shop.svg"
    file.write_text(table + "\n")
    cluster.in_project("sh", "-c", 'python3 load/draw.py <"$0" >"$1"', file, picture)
    cluster.command("events")
    print(f"  picture: {picture}")

    samples = [{name: float(value) for name, value in row.items()} for row in csv.DictReader(table.splitlines())]
    for rate in rates:
        step = [sample for sample in samples if sample["offered"] == rate]
        answered, p50, p99 = (statistics.median(it[name] for it in step) for name in ("answered", "p50_ms", "p99_ms"))
        print(f"  {rate} requests per second: {answered:.0f} answered, median {p50:.1f} ms, p99 {p99:.1f} ms")
    return samples
