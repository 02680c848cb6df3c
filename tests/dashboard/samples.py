"""Responses of an imaginary cluster, for states that a small lab cannot reach."""

import math
import time
from typing import Any

Json = dict[str, Any]
GIB = 1024**3


def host(n: int, **changed: Any) -> Json:
    return {
        "id": f"{n:016x}",
        "name": f"h{n}",
        "address": f"192.0.2.{n}:7400",
        "liveness": "alive",
        "availability": "active",
        "platform": "linux/amd64",
        "capacity": {"cpu_millis": 4000, "memory": 8 * GIB},
        "reserved": {"cpu_millis": 700 * (n % 5), "memory": (1 + n % 7) * GIB},
        "replicas": 20,
        "engine_version": "28.5.1",
        "agent_version": "0.1.0",
        "labels": {},
        "this": n == 1,
        **changed,
    }


def app(name: str, sizes: dict[str, int], n_hosts: int) -> Json:
    """Returns the details of a healthy app with these numbers of replicas by service."""
    replicas = [
        {
            "replica": {"app": name, "service": service, "index": index},
            "host": f"h{1 + index % n_hosts}",
            "phase": "running",
            "health": "healthy",
            "ready": True,
            "current": True,
            "image": f"{name}-{service}:1.4",
            "restarts": 0,
            "container": f"{name}-{service}-{index}",
            "age_seconds": 7200,
            "reason": None,
        }
        for service, size in sizes.items()
        for index in range(1, size + 1)
    ]
    services = [{"service": one, "ports": [], "ready": n, "wanted": n, "completed": 0} for one, n in sizes.items()]
    counts = {"wanted": len(replicas), "ready": len(replicas)}
    summary = {"app": name, "revision": "b" * 64, "sequence": 2, "intent": "run", "conflicts": [], **counts}
    return {"summary": summary, "replicas": replicas, "services": services, "settled": True, "failed": False}


def trends(names: list[str]) -> Json:
    def wave(size: float, shift: float) -> list[float | None]:
        return [size * (2 + math.sin(n / 37 + shift) * 0.8 + math.sin(n / 5 + 2 * shift) * 0.12) for n in range(240)]

    sizes = {"cpu": 0.3, "memory": GIB, "requests": 12, "connections": 20}
    series = [
        {"name": name, **{metric: wave(size, n + m) for m, (metric, size) in enumerate(sizes.items())}}
        for n, name in enumerate(names)
    ]
    return {"start": int(time.time()) - 3600, "step_seconds": 15, "series": series, "missing": []}


def protection(sets: list[Json], **changed: Any) -> Json:
    """Returns a plan for standby copies, which are off."""
    settings = {"copies": 0, "every": 300, "auto": False, "sync": False, "choices": {}, "changed": False}
    return {**settings, "sets": sets, "disks": [], "notes": [], "databases": [], **changed}


def healthy(n_hosts: int, apps: dict[str, dict[str, int]]) -> Json:
    """Returns responses by path."""
    hosts = [host(n) for n in range(1, n_hosts + 1)]
    details = {name: app(name, sizes, n_hosts) for name, sizes in apps.items()}
    replicas = [replica for detail in details.values() for replica in detail["replicas"]]
    site = {"host": "shop.example.org", "app": "shop", "certificate": "acme", "issuer": "R11"}
    site["service"] = "web" if "web" in apps["shop"] else next(iter(apps["shop"]))
    return {
        "/v1/session": {"token": "token", "expires": int(time.time()) + 3600},
        "/v1/me": {"name": "anna", "role": "operator", "projects": {}},
        "/v1/nodes": hosts,
        "/v1/nodes/h1": {"node": hosts[0], "replicas": [one for one in replicas if one["host"] == "h1"], "stays": []},
        "/v1/nodes/h1/whatif": {"host": "h1", "impacts": []},
        "/v1/whatif": [{"host": one["name"], "impacts": []} for one in hosts],
        "/v1/apps": [detail["summary"] for detail in details.values()],
        "/v1/ingress": {"acme": None, "sites": [{**site, "expires": time.time() + 60 * 86400}], "certificates": []},
        "/v1/volumes/backups": {"settings": None, "hosts": []},
        "/v1/volumes/tasks": [],
        "/v1/alerts": {"channels": [], "open": []},
        "/v1/networks/addresses": [],
        "/v1/volumes/protect": protection([]),
        "/v1/volumes/witness": {"location": None, "problems": {}},
        "/v1/git": [],
        "/v1/images/outdated": {"policy": {}, "services": []},
        "/v1/trends": trends([one["name"] for one in hosts]),
        **{f"/v1/apps/{name}": detail for name, detail in details.items()},
        **{f"/v1/apps/{name}/trends": trends(list(sizes)) for name, sizes in apps.items()},
    }


def troubled(text: str) -> Json:
    """Returns a cluster with something wrong in every view. Messages contain `text`."""
    responses = healthy(3, {"shop": {"db": 1, "web": 3}, "wiki": {"web": 1}})
    now = int(time.time())
    responses["/v1/nodes"][0].update(disk_full=True, labels={"note": text})
    responses["/v1/nodes"][2].update(liveness="dead")
    impact = {"kind": "data_loss", "subject": "shop_data", "detail": text, "remedy": text, "severe": True}
    responses["/v1/nodes/h1/whatif"]["impacts"] = responses["/v1/whatif"][0]["impacts"] = [impact]
    responses["/v1/trends"]["missing"] = ["h3"]
    shop = responses["/v1/apps/shop"]
    shop["summary"]["ready"] = 3
    shop["replicas"][1].update(phase="backoff", health="none", ready=False, restarts=4, reason=text)
    rollout = {"stage": "paused", "from": 1, "updated": 1, "total": 3, "failed": 1, "reason": text}
    ports = [{"published": 8080, "target": 80, "protocol": "tcp"}]
    shop["services"][1].update(ready=2, rollout=rollout, ports=ports, urls=["https://shop.example.org"])
    responses["/v1/ingress"]["sites"][0].update(problem=text, retry=now + 600)

    revision = {"intent": "run", "at": now - 900, "host": "h1", "by": "anna", "command": "up", "undone": None}
    revision["changes"] = [{"service": "web", "key": "image", "before": "shop-web:1.3", "after": text}]
    changes = [{"action": "replace", "subject": "web/1", "host": "h2", "reason": "`image` changed"}]
    plan = {"app": "shop", "from": "b" * 64, "changes": changes, "refusals": []}
    source = {"app": "shop", "url": "https://git.example.org/shop.git", "branch": "main", "path": "", "drift": []}
    git = {**source, "state": "pending", "every_seconds": 60, "checked": now, "running_commit": "a" * 40}
    git.update(latest_commit="c" * 40, pending_commit="c" * 40, pending_subject=text)
    git.update(pending_plan={"changes": changes, "more_changes": 0, "notes": []})
    volume = {"name": "shop_data", "size": 3 * GIB, "containers": ["shop-db-1"], "apps": ["shop"]}
    settings = {"repository": "sftp:nas:/backups", "schedule": {"cron": "0 3 * * *"}, "keep": {"daily": 7}}
    backups = [{"volume": "shop_data", "last": now - 90000, "failure": text}]
    image = {"app": "shop", "digest": "sha256:" + "d" * 64, "level": "patch", "checked": now - 3600}
    images = [
        {**image, "service": "db", "image": "postgres:16.3", "newer_digest": "sha256:" + "e" * 64, "major": "17.1"},
        {**image, "service": "web", "image": "shop-web:1.4.0", "patch": "1.4.2", "status": text},
        {**image, "app": "wiki", "service": "web", "image": "wiki:2", "checked": None, "problem": text},
    ]
    return {
        **responses,
        "/v1/apps/shop/history": [
            {**revision, "revision": c * 64, "sequence": n, "counts": n == 2} for n, c in ((2, "b"), (1, "a"))
        ],
        "/v1/apps/shop/preview": {"problems": [{"severity": "warning", "message": text, "line": 2}], "plan": plan},
        "/v1/apps/shop/apply": {"sequence": 3, "changed": True, "stored": 2, "alive": 2},
        "/v1/git": [git],
        "/v1/images/outdated": {"policy": {}, "services": images},
        "/v1/images/check": {},
        "/v1/apps/shop/git": git,
        "/v1/apps/shop/git/approve": {"request": 1},
        "/v1/projects/shop": {
            "members": {"ben": "deployer"},
            "limits": {"cpu_millis": 2000, "replicas": 4},
            "usage": {"cpu_millis": 500, "memory": GIB, "volume_size": None, "replicas": 4, "ports": 1, "sites": 1},
        },
        "/v1/volumes": {"hosts": [{"host": "h1", "volumes": [volume]}], "silent": [{"host": "h3", "reason": "dead"}]},
        "/v1/volumes/backups": {
            "settings": settings,
            "hosts": [{"host": "h1", "next": now + 7200, "volumes": backups}],
        },
    }


def snapshot(letter: str, volume: str, run: int, files: int) -> Json:
    """Returns a snapshot of `shop`, whose id repeats `letter`."""
    names = {"id": letter * 64, "volume": volume, "host": "h1", "apps": ["shop"], "path": f"/{volume}"}
    return {**names, "at": run, "run": run, "size": 1024 * files, "files": files}


def backed_up() -> Json:
    """Returns a healthy cluster with two backups of two volumes. `shop_data` has lost files in between."""
    now = int(time.time())
    volume = {"name": "shop_data", "size": 2048, "containers": ["shop-db-1"], "apps": ["shop"]}
    settings = {"repository": "/mnt/nas", "schedule": None, "keep": {"daily": 7}, "test_days": 30}
    apps = [{"app": "shop", "saved": now - 7200, "tested": now - 3 * 86400}]
    return {
        **healthy(1, {"shop": {"db": 1}}),
        "/v1/volumes": {"hosts": [{"host": "h1", "volumes": [volume]}], "silent": []},
        "/v1/volumes/backups": {"settings": settings, "hosts": [], "apps": apps},
        "/v1/volumes/backups/snapshots": [
            snapshot("a", "shop_data", 1_790_000_000, 900),
            snapshot("b", "shop_index", 1_790_000_000, 5),
            snapshot("c", "shop_data", 1_790_086_400, 2),
            snapshot("d", "shop_index", 1_790_086_400, 5),
        ],
    }


def log_line(n: int, text: str) -> Json:
    """Returns an item of a log stream. Each `n` is 0.1 ms later."""
    stamp = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(1_700_000_000 + n // 10_000))
    replica = {"app": "shop", "service": "web", "index": 1}
    line = f"{stamp}.{n % 10_000:04}00000Z {text}"
    return {"line": {"replica": replica, "host": "h1", "stderr": False, "line": line, "container": "c1"}}


def event(text: str) -> Json:
    return {"line": {"at": int(time.time()), "host": "h1", "kind": "replica_failed", "message": text}}
