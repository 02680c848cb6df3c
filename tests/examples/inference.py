"""The model service gives right answers in batches, scales by requests, and changes its model without a failure."""

from __future__ import annotations

import json
import pathlib
from typing import Any

from tests.behave.lab import MUSTER_HOSTS, OUTSIDE

from . import wheels
from .cluster import Cluster, check, eventually

IMAGES: list[str] = []
# Releases of the package, with the model in each.
OLD, OLD_MODEL = "0.6.1", "standard_v3_2"
NEW, NEW_MODEL = "1.0.3", "standard_v3_3"
# The clients send up to 32 requests per second, which then needs four replicas.
REQUESTS_PER_REPLICA = 9
ACCURACY_MIN = 0.9


def test(cluster: Cluster) -> None:
    wheels.provide(cluster, f"magika=={OLD}", f"magika=={NEW}")
    cluster.variables = {"REQUESTS_PER_REPLICA": REQUESTS_PER_REPLICA}
    cluster.command("up")
    n_before = len(cluster.hosts_of("model"))

    stop, log = cluster.scratch / "stop", cluster.scratch / f"{OUTSIDE}-clients.log"
    clients = pathlib.Path(__file__).with_name("ask_model.py")
    cluster.start(OUTSIDE, "clients", "python3", "-I", clients, stop, *map(cluster.address, MUSTER_HOSTS))
    eventually("more replicas answer", lambda: len({it.get("replica") for it in outcomes(log)} - {None}) > n_before)
    hosts = cluster.hosts_of("model")
    check(len(hosts) > n_before, f"{n_before} replicas grew to {len(hosts)}, on {', '.join(hosts)}")

    cluster.variables["MAGIKA"] = NEW
    cluster.command("up", "--wait")
    n_during = len(outcomes(log))
    eventually("the clients go on", lambda: len(outcomes(log)) > n_during + 200)
    stop.touch()
    eventually("the clients have ended", lambda: cluster.script("lab.sh", "pid", OUTSIDE, "clients").code != 0)
    check_answers(outcomes(log))

    verdicts = cluster.command("-f", "gpu.yaml", "check")
    check("0 ignored, 0 refused" in verdicts, f"gpu.yaml is only checked: {verdicts.splitlines()[-1]}")


def outcomes(log: pathlib.Path) -> list[dict[str, Any]]:
    # The last line may be incomplete.
    return [json.loads(line) for line in log.read_text().split("\n")[:-1]]


def check_answers(answers: list[dict[str, Any]]) -> None:
    errors = [answer["error"] for answer in answers if "error" in answer]
    check(not errors, f"{len(errors)} of {len(answers)} requests failed {set(errors) or ''}".strip())
    first, last = answers[0]["model"], {answer["model"] for answer in answers[-100:]}
    check((first, last) == (OLD_MODEL, {NEW_MODEL}), f"the model changed from {first} to {', '.join(last)}")
    for model in (OLD_MODEL, NEW_MODEL):
        right = [answer["type"] == answer["expected"] for answer in answers if answer["model"] == model]
        check(sum(right) >= ACCURACY_MIN * len(right), f"{model}: {sum(right)} of {len(right)} answers are right")
    largest = max(answer["batch"] for answer in answers)
    check(largest > 1, f"the largest batch had {largest} requests")
