"""The pipeline keeps the live model if a new one is worse, and a scheduled run deploys a better one."""

from __future__ import annotations

import json

from tests.behave.lab import OUTSIDE

from . import wheels
from .cluster import Cluster, check, eventually

IMAGES = ["debian:bookworm-slim"]
ACCURACY_MIN = 0.94
TEST_DATA = (
    "import json, numpy; print(json.dumps({k: v.tolist() for k, v in numpy.load('/runs/first/test.npz').items()}))"
)


def test(cluster: Cluster) -> None:
    wheels.provide(cluster)
    cluster.command("up")
    data = json.loads(cluster.command("run", "--rm", "-T", "--no-deps", "prepare", "python3", "-c", TEST_DATA))
    (cluster.scratch / "images.json").write_text(json.dumps(data["images"]))
    first = served(cluster, data["labels"])
    check(first[0] == "first", f"all replicas serve run `{first[0]}`, accuracy {first[1]:.3f}")

    verdict = cluster.in_project("SAMPLES=30", "./release.sh").splitlines()[-1]
    check(verdict.startswith("not better") and served(cluster, data["labels"]) == first, f"30 images: {verdict}")

    output = scheduled_release(cluster)
    run, accuracy = served(cluster, data["labels"])
    is_better = f"deployed {run}" in output and accuracy > max(first[1], ACCURACY_MIN)
    check(is_better, f"after the scheduled run, all replicas serve run `{run}`, accuracy {accuracy:.3f}")


def scheduled_release(cluster: Cluster) -> str:
    """Schedules the release for the next seconds, and waits for its end. Returns its output."""
    soon = cluster.in_project("date", "-u", "-d", "15 seconds", "+%-S %-M %-H * * *")
    cluster.in_project(f"SCHEDULE={soon}", f"MUSTER_PROGRAM={cluster.muster}", "muster", "-f", "schedule.yaml", "up")

    def exit_codes() -> list[int]:
        (job,) = cluster.query("-f", "schedule.yaml", "job", "ls")
        return [run["exit_code"] for run in job["runs"] if run["due"] and run["exit_code"] is not None]

    eventually("the scheduled run has ended", exit_codes)
    output = cluster.command("-f", "schedule.yaml", "job", "logs", "release")
    check(exit_codes() == [0], f"the scheduled run ended with exit code {exit_codes()[0]}")
    return output


def served(cluster: Cluster, labels: list[int]) -> tuple[str, float]:
    """Returns the run and the accuracy of the live model. Fails unless all answers agree."""
    url = f"http://{cluster.address(cluster.host)}:8001/"
    # Each request has a connection of its own, so that together they reach all replicas.
    request = ["curl", "-fsS", "--data-binary", f"@{cluster.scratch}/images.json", *[url] * 30]
    answers = set(cluster.run(OUTSIDE, *request).success("asking the model").splitlines())
    if len(answers) != 1:
        raise AssertionError(f"the replicas disagree: {[json.loads(answer)['run'] for answer in answers]}")
    answer = json.loads(answers.pop())
    return answer["run"], sum(digit == label for digit, label in zip(answer["digits"], labels)) / len(labels)
