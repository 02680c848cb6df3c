"""Keys that `make behave` cannot observe. The compose.yaml of each case states what is expected."""

from __future__ import annotations

import datetime
from typing import Any

from .case import case
from .project import Project, expect


def condition(subject: Any, kind: str) -> Any:
    return next((it for it in subject["status"].get("conditions", []) if it["type"] == kind), {})


def await_nodes(project: Project, **expected: list[str]) -> None:
    """Waits until the pods of each service are on these nodes, or `Unschedulable`."""

    def nodes(service: str) -> list[str]:
        pods = project.objects("pods", service)
        return sorted(it["spec"].get("nodeName") or condition(it, "PodScheduled").get("reason", "") for it in pods)

    project.eventually(lambda: expect({it: nodes(it) for it in expected}, expected, "nodes"))


@case()
def pod_settings(project: Project) -> None:
    project.deploy()
    (pod,) = project.cluster.items(project.path("pods") + "?labelSelector=example.org/team%3Dshop")
    expect(pod["metadata"]["annotations"], {"note": "two words", "example.org/owner": "Ada L."}, "annotations")
    (workload,) = project.objects("deployments", "plain")
    expect(workload["metadata"]["annotations"].get("tier"), "front", "label of the workload")

    ipc = "readlink /proc/self/ns/ipc"
    for service in ("admin", "plain"):
        for script in (ipc, "grep CapEff /proc/self/status"):
            of_node = project.cluster.run_on(project.pod(service)["spec"]["nodeName"], "sh", "-c", script)
            is_same = project.shell(service, script) == of_node
            expect(is_same, service == "admin", f"`{script}` is the same in `{service}` and on its node")
    own = project.shell("plain", f"{ipc} | tee /dev/shm/file")
    shared = project.kubectl("exec", pod["metadata"]["name"], "-c", "guest", "--", "sh", "-c", f"{ipc}; cat /dev/shm/*")
    expect(shared.split(), [own, own], "namespace and shared memory of `guest`")


@case()
def mount_options(project: Project) -> None:
    later = f"/run/{project.name}/later"
    project.run("mkdir", "-p", later)
    project.kubectl("create", "configmap", "settings", "--from-literal=settings=blue")
    project.kubectl("create", "secret", "generic", "shop-key", "--from-literal=key=berry")
    project.deploy()
    expect(project.shell("app", "cat /settings /run/secrets/key"), "blueberry", "config and secret")
    expect(project.shell("app", "touch /part/file; find /whole -type f"), "/whole/a/b/file", "files")
    (claim,) = project.objects("persistentvolumeclaims")
    expect(claim["metadata"]["annotations"].get("kept"), "always", "label of the volume")
    project.run("mount", "-t", "tmpfs", "tmpfs", later)
    project.cleanup.callback(project.run, "umount", later)
    project.run("touch", f"{later}/file")
    expect(project.shell("app", "find /slave /private -type f"), "/slave/later/file", "propagated files")


@case()
def hooks(project: Project) -> None:
    for version in ("1", "2"):
        project.variables["VERSION"] = version
        project.deploy()
        project.await_shell("app", "tail -n 1 /data/log", "start")
    order = "prepare-1 check start drain-1 flush stop prepare-2 check start"
    expect(project.shell("app", "xargs </data/log"), order, "order")


@case()
def pull_policy(project: Project) -> None:
    image = project.variables["IMAGE"] = f"{project.cluster.registry}/{project.name}"
    for version in ("1", "2"):
        project.variables["VERSION"] = version
        (project.folder / "Dockerfile").write_text(f"FROM busybox:1.37\nENV BUILD={version}\n")
        project.run("docker", "build", *(f"--tag={image}:{tag}" for tag in "123"), ".")
        project.run("docker", "push", "--all-tags", image)
        project.start()
        project.await_log("always", f"pod {version}, image {version}")
        project.await_log("missing", f"pod {version}, image 1")
    project.await_text(lambda: str(project.pod("never")["status"]), "ErrImageNeverPull")


@case()
def placement(project: Project) -> None:
    nodes = project.cluster.items("/api/v1/nodes")
    project.variables |= {"N_NODES": str(len(nodes)), "ARCH": nodes[0]["status"]["nodeInfo"]["architecture"]}
    project.start()
    others = sorted({it["metadata"]["name"] for it in nodes} - {"h2"})
    nowhere = ["Unschedulable"]
    await_nodes(project, pinned=["h2", "h2"], single=nowhere + others, foreign=nowhere, labelled=nowhere)
    project.kubectl("label", "node", "h2", f"{project.name}=ssd")
    project.cleanup.callback(project.kubectl, "label", "node", "h2", f"{project.name}-")
    await_nodes(project, labelled=["h2"])


@case()
def gpus(project: Project) -> None:
    def advertise(count: int | None) -> None:
        project.cluster.request("PATCH", "/api/v1/nodes/h2/status", {"status": {"capacity": {"nvidia.com/gpu": count}}})

    project.cleanup.callback(advertise, None)
    project.start()
    await_nodes(project, one=["Unschedulable"], two=["Unschedulable"])
    advertise(1)
    await_nodes(project, one=["h2"], two=["Unschedulable"])
    advertise(3)
    await_nodes(project, one=["h2"], two=["h2"])
    project.await_rollout()


@case()
def update_config(project: Project) -> None:
    def versions(service: str) -> str:
        return "".join(sorted(it["metadata"]["labels"]["version"] for it in project.objects("pods", service)))

    project.deploy()
    project.kubectl("rollout", "status", "deployment/delayed")
    project.variables["VERSION"] = "2"
    project.start()
    expected = {"start-first": "11122", "stop-first": "122", "delayed": "22"}
    project.eventually(lambda: expect({it: versions(it) for it in expected}, expected, "versions of the pods"))
    pods = project.objects("pods", "delayed")
    first, second = sorted(datetime.datetime.fromisoformat(it["metadata"]["creationTimestamp"]) for it in pods)
    # A slow machine only makes the pause longer.
    expect((second - first).total_seconds() >= 20, True, f"the pause of {second - first} covers the delay")


@case()
def health_options(project: Project) -> None:
    project.deploy()
    ready = condition(project.pod("flaky"), "Ready")
    n_checks = int(project.shell("flaky", "wc -l </checks"))
    project.shell("hung", "touch /hang")
    project.await_text(lambda: condition(project.pod("hung"), "Ready")["status"], "False")
    project.shell("flaky", f"until [ $(wc -l </checks) -gt {n_checks + 8} ]; do sleep 1; done")
    expect(condition(project.pod("flaky"), "Ready"), ready, "readiness of `flaky`")


@case()
def restarts(project: Project) -> None:
    def outcome(service: str, kind: str) -> object:
        (job,) = project.objects("jobs", service)
        return condition(job, kind).get("status"), len(project.names("pods", service)) + project.n_restarts(service)

    project.start()
    project.eventually(lambda: expect(project.n_restarts("always") > 0, True, "`always` was restarted"))
    project.eventually(lambda: expect(outcome("retried", "Complete"), ("True", 2), "success and runs"))
    project.eventually(lambda: expect(outcome("once", "Failed"), ("True", 1), "failure and runs"))


@case()
def job_triggers(project: Project) -> None:
    def runs() -> list[str]:
        return sorted(name.partition("-")[0] for name in project.names("jobs"))

    now = datetime.datetime.now(datetime.UTC)
    project.variables |= {"HOUR": str((now.hour + 9) % 24), "NEXT_HOUR": str((now.hour + 10) % 24)}
    project.start()
    project.await_log("tokyo", "started")
    expect(runs(), ["tokyo"], "runs")
    # To the controller, this looks like an outage of three days.
    outage = {"status": {"lastScheduleTime": (now - datetime.timedelta(days=3)).isoformat()}}
    for job in ("skip", "utc"):
        project.cluster.request("PATCH", f"{project.path('cronjobs')}/{job}/status", outage)
    project.run("sh", "-ec", *project.commands("Jobs to start manually"))
    for job in ("manual", "utc"):
        project.await_log(job, "started")
    project.await_text(lambda: " ".join(it["reason"] for it in project.objects("events")), "JobAlreadyActive")
    expect(runs(), ["manual", "tokyo", "utc"], "runs")

    # With only the waiting run left in the schedule, a new pod cannot belong to a later one.
    (tokyo,) = project.objects("cronjobs", "tokyo")
    first = datetime.datetime.fromisoformat(tokyo["status"]["lastScheduleTime"])
    project.variables["MINUTE"] = str((first.minute + 1) % 60)
    project.start()
    project.shell("tokyo", "touch /done")
    project.eventually(lambda: expect(runs().count("tokyo"), 2, "runs of `tokyo`"))
