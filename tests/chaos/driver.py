"""Carries out steps on the hosts. What they may lose is for `model.py` to decide."""

from __future__ import annotations

import contextlib
import dataclasses
import json
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from cluster import HOSTS, OUTSIDE, SCRIPTS, Failed
from facts import Observation, Result
from hosts import RECEIVER_PORT, Hosts, wait_until
from model import State
from steps import FAULTS, OUTAGES, VARIANTS, Action

# How long a command waits for its result. During a fault, many can only time out.
TIMEOUT_S, TIMEOUT_IN_FAULT_S = 45, 15
# For commands without an option for that, and for those that ignore it.
COMMAND_MAX_S = 60
# How long hosts may take to notice a fault, its end or each other's changes.
NOTICE_MAX_S = 40
# Three times the interval of standby copies.
STANDBY_MAX_S = 30

WRITE = """writer=$(head -c 8 /proc/sys/kernel/random/uuid) n=0
write() {
  n=$((n + 1))
  echo "<$VOLUME $writer $n>" >>/data/log &&
    echo "$APP $SERVICE $VOLUME $writer $n $1" | nc -w 2 $RECEIVER
}
"""
KEEP_WRITING = """trap 'write stopping; sleep $LINGER; write last; exit 0' TERM
while :; do write running; sleep 1 & wait; done
"""


def compose_file(app: str, variant_name: str, version: int, receiver: str) -> dict[str, Any]:
    variant = VARIANTS[app][variant_name]

    def service(name: str, script: str, volume: str, mounts: list[str]) -> dict[str, Any]:
        variables = {"APP": app, "SERVICE": name, "VOLUME": volume, "VARIANT": variant_name, "VERSION": str(version)}
        variables |= {"LINGER": str(variant.linger_s), "RECEIVER": f"{receiver} {RECEIVER_PORT}"}
        command = ["sh", "-c", (WRITE + script).replace("$", "$$")]
        return {"image": "busybox:1", "command": command, "environment": variables, "volumes": mounts}

    # The key is that of the usual Docker name, so that only shared and external volumes need `name`.
    key = variant.volume.partition("_")[2]
    volume: dict[str, Any] = {} if variant.volume.startswith(app) else {"name": variant.volume}
    volume |= {"external": True} if variant.external else {}
    volume |= {"x-standby": {"every": "10s", "failover": variant.failover}} if variant.failover else {}
    db = service("db", KEEP_WRITING, variant.volume, [f"{key}:/data"])
    db |= {"x-backup": {"stop": True}} if variant.linger_s else {}
    services, volumes = {"db": db | {"deploy": {"update_config": {"monitor": "1s"}}}}, {key: volume}
    if variant.dumps:
        dumps = variant.dumps.partition("_")[2]
        dump = service("dump", "write once", variant.dumps, [f"{key}:/source:ro", f"{dumps}:/data"])
        services["dump"], volumes[dumps] = dump | {"deploy": {"replicas": 0}}, {}
    note = service("note", "write once", variant.volume, [f"{key}:/data"]) | {"triggers": {"manual": True}}
    return {"name": app, "services": services, "jobs": {"note": note}, "volumes": volumes}


def command_line(action: Action, timeout_s: int) -> list[str]:
    """Returns the arguments of `muster`, without the Compose file, in spellings that releases know too."""
    lines = {
        "up": "up --yes --wait --timeout {t}",
        "up-d": "up --yes --detach",
        "down": "down --timeout {t}",
        "down-v": "down -v --timeout {t}",
        "stop": "stop --wait-timeout {t}",
        "start": "start --wait-timeout {t}",
        "restart": "restart db --wait-timeout {t}",
        "rm": "rm --stop --force --wait-timeout {t}",
        "scale": "scale db={1} --timeout {t}",
        "rollback": "rollback --timeout {t}",
        "job": "job run note --wait",
        "run": "run --rm dump",
        "restore": "restore {0} --yes --json",
        "backup": "backup run --json",
        "mv": "volume mv {0} {1} --timeout {t}",
        "mv-replace": "volume mv {0} {1} --replace --timeout {t}",
        "promote": "volume promote {0} --yes --json",
        "volume-rm": "volume rm {0} --yes --json" + " --host {1}" * (len(action.arguments) > 1),
        "prune": "volume prune --yes --json",
        "drain": "node drain {0} --with-volumes --timeout {t}",
        "forget": "node rm {0}",
        "forget-force": "node rm {0} --force",
    }
    return lines[action.kind].format(*action.arguments, t=f"{timeout_s}s").split()


class Driver:
    def __init__(self, hosts: Hosts) -> None:
        self.hosts = hosts
        self.n_confirmations = 0
        # The variant and version of the last Compose file of each app.
        self.files: dict[str, tuple[str, int]] = {}
        self.n_versions = 0
        # The host on which commands run.
        self.host = HOSTS[0]

    def perform(self, state: State, actions: list[Action]) -> list[Result]:
        """Starts a second action when the first one has made a container stop or pause, or has ended."""
        victims = {action.arguments[0] for action in actions if action.kind in (*FAULTS, "forget", "forget-force")}
        self.host = min(state.seen.members - set(state.faults) - victims)
        in_fault = bool(state.faults) or any(action.kind in FAULTS for action in actions)
        timeout_s = TIMEOUT_IN_FAULT_S if in_fault else TIMEOUT_S
        if len(actions) == 1:
            return [self.act(state, actions[0], timeout_s)]
        n_known = len(self.hosts.confirmations(0))
        with ThreadPoolExecutor(1) as threads:
            first = threads.submit(self.act, state, actions[0], timeout_s)

            def is_due() -> bool:
                is_stopping = any(one.stopping for one in self.hosts.confirmations(n_known))
                return first.done() or is_stopping or (actions[0].kind == "backup" and self.hosts.has_paused())

            wait_until(is_due, COMMAND_MAX_S, interval=0.1)
            second = self.act(state, actions[1], timeout_s)
            return [first.result(), second]

    def observe(self) -> Observation:
        """Does not mark the confirmations as known, so that the caller can look twice."""
        return self.hosts.observe(self.host, self.n_confirmations)

    def prepare_next(self, state: State) -> None:
        """Waits until every healthy host knows the last command, since the next one may run there."""
        self.n_confirmations += len(state.seen.confirmations)
        self.await_agreement(state.seen.members - set(state.faults))

    def await_agreement(self, members: frozenset[str]) -> bool:
        def view(host: str) -> str:
            nodes = sorted((name, node["availability"]) for name, node in self.hosts.nodes(host).items())
            return json.dumps([nodes, self.hosts.revisions(host)], sort_keys=True)

        return wait_until(lambda: len(set(map(view, members))) == 1, NOTICE_MAX_S)

    def act(self, state: State, action: Action, timeout_s: int) -> Result:
        kind, arguments, hosts = action.kind, action.arguments, self.hosts
        if kind in FAULTS:
            hosts.begin_fault(kind, arguments[0])
            if kind in OUTAGES:
                wait_until(lambda: hosts.nodes(self.host)[arguments[0]]["liveness"] == "dead", NOTICE_MAX_S)
        elif kind == "repair":
            self.repair(state)
        elif kind == "join":
            joined = [self.join(host) for host in HOSTS if host not in state.seen.members | set(state.faults)]
            return Result(action, code=int(not all(joined)))
        elif kind == "activate":
            results = [self.muster(action, ["node", "activate", host]) for host in sorted(state.seen.drained)]
            return max(results, key=lambda result: result.code, default=Result(action))
        elif kind == "wait":
            time.sleep(int(arguments[0]))
        elif kind == "await-standby":
            name, writes = f"{arguments[0]}.standby", state.writes(arguments[0])
            is_copied = lambda: any(place[1] == name and writes <= copy for place, copy in hosts.copies().items())
            return Result(action, code=int(not wait_until(is_copied, STANDBY_MAX_S)))
        else:
            return self.command(action, timeout_s)
        return Result(action)

    def repair(self, state: State) -> None:
        hosts, members = self.hosts, state.seen.members
        for host, kind in state.faults.items():
            hosts.end_fault(kind, host)
        is_whole = lambda: all(node["liveness"] == "alive" for host in members for node in hosts.nodes(host).values())
        if not wait_until(is_whole, NOTICE_MAX_S) or not self.await_agreement(members):
            raise Failed(f"the hosts do not agree {NOTICE_MAX_S} s after the repair")

        def is_settled() -> bool:
            apps = hosts.apps(self.host)
            asked = [(name, app.version) for name, app in apps.items() for _ in range(app.n_running)]
            running = [(one.app, one.version) for one in hosts.containers()]
            is_done = all(hosts.get(self.host, "muster", f"/v1/apps/{name}")["settled"] for name in apps)
            return is_done and sorted(asked) == sorted(running)

        # The last steps of a sequence find out whether an app that has not settled is stuck.
        wait_until(is_settled, NOTICE_MAX_S, interval=1)

    def join(self, host: str) -> bool:
        """Adds a removed host again, with the volumes that it has kept. It first has to learn of its removal."""
        hosts = self.hosts
        token = hosts.run(self.host, hosts.muster, "token", "create")

        def is_member() -> bool:
            if host not in hosts.nodes(self.host):
                hosts.run(host, hosts.muster, "join", token)
            return host in hosts.nodes(self.host)

        return wait_until(is_member, NOTICE_MAX_S, interval=3)

    def command(self, action: Action, timeout_s: int) -> Result:
        words = command_line(action, timeout_s)
        app = action.arguments[0] if action.arguments and action.arguments[0] in VARIANTS else ""
        if not app:
            return self.muster(action, words)
        if action.kind in ("up", "up-d") and len(action.arguments) > 1:
            self.n_versions += 1
            self.files[app] = (action.arguments[1], self.n_versions)
        variant, version = self.files.get(app, ("plain", 0))
        file = self.hosts.folder / app / "compose.yaml"
        file.parent.mkdir(exist_ok=True)
        receiver = self.hosts.addresses[OUTSIDE]
        file.write_text(json.dumps(compose_file(app, variant, version, receiver)))
        limit_s = timeout_s if action.kind in ("job", "run") else COMMAND_MAX_S
        result = self.muster(action, ["-f", str(file), *words], limit_s)
        history = self.hosts.versions(self.host, app) if action.kind == "up" and result.code else frozenset()
        return dataclasses.replace(result, version=version, history=history)

    def muster(self, action: Action, words: list[str], limit_s: int = COMMAND_MAX_S) -> Result:
        hosts = self.hosts
        command = [str(SCRIPTS / "lab.sh"), "exec", self.host, "timeout", "-k5", str(limit_s), hosts.muster, *words]
        began = time.strftime("%T")
        done = subprocess.run(command, env=hosts.environment, stdin=subprocess.DEVNULL, capture_output=True, text=True)
        printed, parsed = done.stderr + done.stdout, {}
        with contextlib.suppress(ValueError):
            parsed = json.loads(done.stdout)
        with open(hosts.logs / "commands.log", "a") as log:
            log.write(f"{began} {self.host}$ muster {' '.join(words)}\n{printed}[exit code {done.returncode}]\n\n")
        return Result(action, done.returncode, printed, parsed, ended=time.time())
