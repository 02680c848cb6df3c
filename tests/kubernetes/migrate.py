"""Runs `muster migrate` from two further hosts of the lab to its Kubernetes.

usage: migrate.py [CASE…]      `downtime` only runs if it is named; it measures a database of 1 GB
"""

from __future__ import annotations

import base64
import contextlib
import json
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
import time
import traceback
from collections.abc import Callable
from typing import Any

REPOSITORY = pathlib.Path(__file__).resolve().parents[2]
LAB = REPOSITORY / "tests/lab"
MUSTER = os.path.abspath(os.environ.get("MUSTER") or REPOSITORY / "target/debug/muster")
# The command runs on the first. Neither is a node.
HOSTS = ("h6", "h7")
# Only ends a test that hangs.
WAIT_MAX_S = 900

# Prints each message that the guestbook has confirmed, until its input ends.
WRITER = """
import http.client, itertools, select, sys
for n in itertools.count():
    if select.select([sys.stdin], [], [], 0.1)[0]:
        break
    try:
        connection = http.client.HTTPConnection(sys.argv[1], 8090, timeout=5)
        connection.request("POST", "/", f"name=writer&message={n}")
        if connection.getresponse().status == 303:
            print(n, flush=True)
    except (OSError, http.client.HTTPException):
        pass
"""
ODD_FILES = r"""
cd /data; mkdir -p gone/deep empty private
for n in -rf "it's" '$(x) {} *' $'new\nline' $'\xff\x81\x88' 'b\n' ' ' $(printf %0250d 1); do echo "$n" >"./$n"; done
for n in gone/deep/file same-size owner setuid linked /unnamed/old; do echo 1 >$n; done
ln linked hard; ln -s /nowhere absolute; ln -s ../up relative; chown -h 7:8 absolute; mkfifo pipe
head -c 30000000 /dev/urandom >large; truncate -s 40M sparse
chown 3000000:999 . private setuid; chmod 700 private; chmod 2750 .; chmod 4755 setuid
"""
DESCRIBE = """
cd /data; find . /files /unnamed /state.db -exec stat -c '%N %f %u %g %h' {} + -type f -exec stat -c '%n %Y' {} + \
  -exec sha1sum {} + | sort
"""
# The service makes these changes while it stops, and so after the first pass.
LAST_CHANGES = """
cd /data; rm -rf gone; ln -s private gone; echo 2 >same-size; touch -r owner same-size; chown 5:6 owner
echo 2 >>linked; echo x | dd of=large bs=1M seek=9 conv=notrunc 2>/dev/null
echo last | tee /files/new /unnamed/new /state.db >/etc/app.conf
"""


def run(*words: object, folder: pathlib.Path = REPOSITORY, text: str = "", code: int = 0) -> str:
    """Returns the output of a command, or its error output if it is expected to fail."""
    command = [str(word) for word in words]
    done = subprocess.run(
        command, cwd=folder, input=text, capture_output=True, errors="backslashreplace", timeout=WAIT_MAX_S
    )
    assert done.returncode == code, f"exit code {done.returncode} from {command}\n{done.stdout}{done.stderr}"
    return (done.stderr if code else done.stdout).strip()


def on(host: str, *words: object) -> list[str]:
    return [str(word) for word in (LAB / "lab.sh", "exec", host, *words)]


def until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + WAIT_MAX_S
    while not condition():
        assert time.monotonic() < deadline, "timeout"
        time.sleep(0.3)


class Project:
    """A Compose project and its namespace."""

    def __init__(self, work: pathlib.Path, case: str) -> None:
        self.name = f"migrate-{case.replace('_', '-')}-{os.getpid()}"
        self.folder = work / self.name
        self.folder.mkdir()
        self.command = [MUSTER, "migrate", "--kube-context", "lab", "--namespace", self.name]
        self.cleanup = contextlib.ExitStack()
        self.cleanup.callback(self.kubectl, "delete", "namespace", self.name, "--wait=false", "--ignore-not-found")
        self.cleanup.callback(self.compose, "down", "--volumes", "--timeout=0")

    def run(self, *words: object, text: str = "", code: int = 0) -> str:
        return run(*on(HOSTS[0], *words), folder=self.folder, text=text, code=code)

    def kubectl(self, *words: str, text: str = "") -> str:
        return self.run("kubectl", "--namespace", self.name, *words, text=text)

    def compose(self, *words: str) -> str:
        return self.run("docker", "compose", *words)

    def write(self, name: str, content: object) -> None:
        (self.folder / name).write_text(content if isinstance(content, str) else json.dumps(content))

    def write_service(self, on_stop: str = ":", **keys: object) -> None:
        service = {
            "image": "busybox:1.37",
            "command": ["sh", "-c", 'trap "$$ON_STOP" TERM; sleep 86400 & wait'],
            "environment": {"ON_STOP": on_stop},
            "restart": "always",
            "volumes": ["data:/data"],
        }
        self.write("compose.yaml", {"services": {"app": service | keys}, "volumes": {"data": {}}})

    def migrate(self, *options: str) -> Any:
        return json.loads(self.run(*self.command, "--yes", "--json", *options))

    def fails(self, *options: str, saying: list[str], code: int = 1) -> str:
        errors = self.run(*self.command, *options, code=code)
        assert all(text in errors for text in saying), errors
        return errors

    def kill_at(self, text: str, *options: str) -> None:
        """Kills the command and its children once it has printed a text."""
        command = on(
            HOSTS[0], "setsid", "-w", "sh", "-c", 'echo $$; exec "$@" 2>&1', "sh", *self.command, "-y", *options
        )
        with subprocess.Popen(
            command, cwd=self.folder, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
        ) as it:
            assert it.stdout
            group, seen = int(it.stdout.readline()), ""
            while text not in seen:
                line = it.stdout.readline()
                assert line, f"ended before `{text}`:\n{seen}"
                seen += line
            self.run("bash", "-c", f"kill -KILL -- -{group}")

    def source_state(self) -> str:
        template = "{{.State.Status}} {{.HostConfig.RestartPolicy.Name}}"
        return self.run("docker", "inspect", "--format", template, f"{self.name}-app-1")

    def in_source(self, script: str) -> str:
        return self.run("docker", "exec", f"{self.name}-app-1", "sh", "-ec", script)

    def in_target(self, script: str) -> str:
        return self.kubectl("exec", "service/app", "--", "sh", "-ec", script)


class Guestbook:
    """The example `guestbook-postgres`, and a client that keeps signing it."""

    def __init__(self, project: Project, registry: str) -> None:
        self.project = project
        self.confirmed = project.folder / "confirmed"
        shutil.copytree(REPOSITORY / "compose-examples/guestbook-postgres", project.folder, dirs_exist_ok=True)
        project.command += ["--image-prefix", registry]

    def start_writer(self) -> None:
        command = on("outside", sys.executable, "-c", WRITER, run(LAB / "lab.sh", "addr", HOSTS[0]))
        with self.confirmed.open("w") as output:
            self.project.cleanup.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=output))
        self.await_write()

    def await_write(self) -> None:
        before = self.confirmed.read_text()
        until(lambda: self.confirmed.read_text() != before)

    def check_rows(self) -> None:
        query = "SELECT message FROM entries WHERE name = 'writer'"
        rows = self.project.kubectl("exec", "service/db", "--", "psql", "-U", "guestbook", "-Atc", query).split()
        confirmed = set(self.confirmed.read_text().split())
        assert confirmed <= set(rows), f"lost rows: {confirmed - set(rows)}"
        print(f"       all {len(confirmed)} confirmed rows arrived")


def guestbook(project: Project) -> None:
    """From Docker Compose to Helm under writes, with a private registry, and again."""
    registry = run(LAB / "kubernetes.sh", "registry", "private")
    book = Guestbook(project, registry)
    login = base64.b64encode(b"anna:open sesame").decode()
    logins = {"auths": {name: {"auth": login} for name in (registry, "other.test")}}
    pathlib.Path(os.environ["DOCKER_CONFIG"], "config.json").write_text(json.dumps(logins))
    project.command += ["--to", "helm", "--publish", "node-port", "--storage-class", "disk"]
    project.compose("up", "--wait")
    book.start_writer()
    assert project.migrate("--dry-run")["plan"]["stops"] == ["db", "web"]
    assert not (project.folder / "kubernetes").exists()
    assert not project.kubectl("get", "namespace", project.name, "--ignore-not-found")

    result = project.migrate()
    book.check_rows()
    [address] = (it for it in result["addresses"]["web"] if ".svc" not in it)
    assert "<b>writer</b>" in project.run("curl", "-fsS", address)
    secret = project.kubectl("get", "secret", f"{project.name}-registry-logins", "-o", "jsonpath={.data.*}")
    assert list(json.loads(base64.b64decode(secret))["auths"]) == [registry]
    project.run("grep", "-r", "-e", login, "-e", secret, "-e", "sesame", ".", code=1)

    def state() -> list[str]:
        versions = project.kubectl("get", "all,pvc,secret", "-o", "jsonpath={..resourceVersion}")
        return [versions, project.run("find", ".", "-printf", "%p %C@"), project.compose("ps", "--quiet")]

    before = state()
    assert project.migrate()["state"] == "unchanged"
    assert state() == before


def kills(project: Project) -> None:
    """A kill in each step loses no row."""
    book = Guestbook(project, run(LAB / "kubernetes.sh", "registry"))
    project.compose("up", "--wait")
    book.start_writer()
    for text in ("[1/5]", "building and pushing", "mounting the claims", "copying `"):
        project.kill_at(text)
        book.await_write()
    for text in ("  stopping the source", "checking the copy", "[5/5]", "applied the objects"):
        project.kill_at(text)
    assert project.migrate()["state"] == "migrated"
    book.check_rows()
    assert "muster-migrate" not in project.kubectl("get", "pods") + project.run("docker", "ps", "--all")


def files(project: Project) -> None:
    """All kinds of files and last changes arrive, also in an anonymous volume, within a quota for one pod."""
    mounts = ["data:/data", "/unnamed", "./files:/files", "./state.db:/state.db", "./app.conf:/etc/app.conf"]
    limits = {"resources": {"limits": {"cpus": "0.3", "memory": "64M"}}}
    project.write_service(LAST_CHANGES, volumes=mounts, deploy=limits)
    project.write("compose.override.yaml", {"services": {"app": {"environment": {"LAYER": "override"}}}})
    project.write("state.db", "first")
    project.write("app.conf", "first")
    project.compose("up", "--detach")
    project.in_source(ODD_FILES)
    project.kubectl("create", "namespace", project.name)
    project.kubectl("label", "namespace", project.name, "pod-security.kubernetes.io/enforce=baseline")
    project.kubectl("create", "quota", "small", "--hard=pods=1,limits.memory=64Mi,limits.cpu=300m,requests.storage=4Gi")
    project.kubectl("wait", "quota/small", "--for=jsonpath={.status.used.pods}=0")
    project.fails("--yes", "--volume-size=2Gi", saying=["needs 8192 MiB of `requests.storage`"])

    options = ["--yes", "--volume-size=1Gi", "--to=kustomize", "--storage-class=disk"]
    output = project.run("sh", "-c", '"$@" 2>&1', "sh", *project.command, *options)
    assert f"copied 4MiB of `{project.name}_data`; verified" in output, output
    reader = ["docker", "run", "--rm", f"--volumes-from={project.name}-app-1:ro", "busybox:1.37"]
    expected, found = project.run(*reader, "sh", "-c", DESCRIBE), project.in_target(DESCRIBE)
    assert found == expected, set(found.splitlines()) ^ set(expected.splitlines())
    assert project.in_target("echo $LAYER $(cat /etc/app.conf) $(stat -c %b /data/sparse)") == "override last 0"
    run(LAB / "lab.sh", "kill", HOSTS[0])
    run(LAB / "lab.sh", "boot", HOSTS[0])
    assert project.source_state() == "exited no"


def never_ready(project: Project) -> None:
    """The source runs again after a failure, and a claim that was live is not overwritten."""
    project.write_service(healthcheck={"test": "test -e /data/fixed", "interval": "1s"})
    project.command += ["--to=helm"]
    project.compose("up", "--detach")
    errors = project.fails("--yes", "--timeout=5s", saying=["did not become ready: `app`"])
    assert errors.index("stopped the target") < errors.index("starting the source again")
    assert project.source_state() == "running always"
    assert not project.kubectl("get", "pods")

    project.in_source("touch /data/fixed")
    project.kill_at("stopped the source")
    project.migrate()
    project.in_target("echo live >/data/fixed")
    project.fails("--yes", "--namespace=other", saying=["belongs to the migration"])
    project.fails("--yes", "--output=other", saying=["already exists", "gone live"])
    project.compose("down")
    project.fails("--yes", "--rollback", saying=["no longer exist"])
    assert project.in_target("cat /data/fixed") == "live"
    project.compose("create")
    project.kill_at("stopping the target", "--rollback")
    assert project.migrate("--rollback")["state"] == "rolled_back"
    assert project.source_state() == "running always"
    project.fails("--yes", "--force", saying=["gone live"])


def retry_after_apply(project: Project, form: str) -> None:
    """A further attempt does not overwrite a claim once the user has applied the export."""
    project.write_service(healthcheck={"test": "false"})
    project.command += [f"--to={form}"]
    project.compose("up", "--detach")
    for _ in range(2):
        project.fails("--yes", "--timeout=1s", saying=["did not become ready: `app`"])
    project.write_service()
    project.run(MUSTER, "export", f"--to={form}", "--output=kubernetes", "--namespace", project.name)
    section = (project.folder / "kubernetes/MIGRATION.md").read_text().partition("\n## Apply\n")[2]
    apply = "cd kubernetes\n" + section.split("```")[1].partition("\n")[2]
    project.run("sh", "-ec", apply)
    project.kubectl("rollout", "status", "deployment/app")
    project.in_target("touch /data/new")
    project.kubectl("delete", "deployment/app", "--cascade=foreground")
    project.fails("--yes", saying=["data that this migration did not put there"])
    assert project.source_state() == "running always"
    project.run("sh", "-ec", apply)
    project.kubectl("rollout", "status", "deployment/app")
    assert project.in_target("ls /data") == "new"


def applied_by_hand(project: Project) -> None:
    retry_after_apply(project, "kubernetes")


def installed_by_hand(project: Project) -> None:
    retry_after_apply(project, "helm")


def changed_source(project: Project) -> None:
    """The plan names variables that differ from the running ones. A rollback needs the source's volume."""
    project.write_service(environment={"STORE": "${STORE:-/tmp}"})
    project.write("prod.env", "STORE=/data")
    project.compose("--env-file=prod.env", "up", "--detach")
    assert "new values for `STORE`" in str(project.migrate("--dry-run")["plan"])
    assert "new values" not in str(project.migrate("--env-file=prod.env")["plan"])
    project.compose("down", "--volumes")
    project.write_service(volumes=[])
    project.compose("create")
    project.fails("--yes", "--rollback", saying=["only the target has its data"])
    assert project.in_target("echo $STORE") == "/data"


def refusals(project: Project) -> None:
    """Data that would be lost or overwritten stops the migration, such as that in an image's undeclared `VOLUME`."""
    project.write_service("touch /cache/dump", image="with-volume:1")
    project.fails("--yes", saying=["has no containers"])
    project.run("docker", "build", "--tag=with-volume:1", "-", text="FROM busybox:1.37\nVOLUME /cache")
    project.compose("up", "--detach")
    project.in_source("touch /cache/a; head -c 2000000 /dev/urandom >/data/a")
    other = project.run("docker", "run", "-d", "-v", f"{project.name}_data:/x", "busybox:1.37", "sleep", "86400")
    reasons = ["--leave-behind app:/cache", "can write to", "raise `--volume-size`", "no storage class `slow`"]
    project.fails("--yes", "--volume-size=1Mi", "--storage-class=slow", saying=reasons)
    project.run("docker", "rm", "--force", other)
    project.in_source("rm /cache/a")
    project.fails(saying=["use `--yes`"])
    assert not (project.folder / "kubernetes").exists()
    project.fails("--yes", saying=["cannot pull `with-volume:1`", "the source was not changed"])

    project.write_service()
    project.fails("--yes", saying=["--leave-behind app:/cache", "started the source again"])
    project.command += ["--leave-behind=app:/cache"]
    project.fails("--yes", "--output=other", saying=["data that this migration did not put there"])
    project.kill_at("[5/5]")
    project.compose("start")
    project.fails("--yes", saying=["started or changed after its data had been copied"])


def start_agent(project: Project, host: str) -> None:
    run(LAB / "lab.sh", "spawn", host, "agent", project.folder.parent / f"{host}.log", MUSTER, "agent")
    until(lambda: subprocess.call(on(host, "test", "-S", "/run/muster.sock")) == 0)


def from_muster(project: Project) -> None:
    """The data is on another host than the command."""
    book = Guestbook(project, run(LAB / "kubernetes.sh", "registry"))
    for host in HOSTS:
        start_agent(project, host)
        project.cleanup.callback(run, LAB / "lab.sh", "stop", host, "agent")
    project.run(MUSTER, "init")
    run(*on(HOSTS[1], MUSTER, "join", project.run(MUSTER, "token", "create")))
    # Each host has its own /var/lib.
    run(*on(HOSTS[1], "sh", "-c", "mkdir /var/lib/up; echo photo >/var/lib/up/a; echo setting >/var/lib/a.conf"))
    db = {
        "deploy": {"placement": {"constraints": ["${PLACE:-node.platform.os == linux}"]}},
        "volumes": ["/var/lib/up:/up", "/var/lib/a.conf:/a.conf", "/scratch"],
    }
    project.write("compose.override.yaml", {"services": {"db": db}})
    project.run("env", f"PLACE=node.hostname == {HOSTS[1]}", MUSTER, "up")
    project.cleanup.callback(project.run, MUSTER, "down")
    book.start_writer()
    project.run(MUSTER, "exec", "db", "touch", "/scratch/a")
    project.fails("--yes", saying=["would be left behind"])
    project.run(MUSTER, "exec", "db", "rm", "/scratch/a")
    project.kill_at("stopped the source")
    project.migrate("--rollback")
    book.await_write()

    plan = project.migrate()["plan"]
    assert {it["host"] for it in plan["data"]} == {HOSTS[1]}
    assert "new values" not in str(plan), plan
    book.check_rows()
    assert project.kubectl("exec", "service/db", "--", "cat", "/up/a", "/a.conf") == "photo\nsetting"
    assert not any(run(*on(host, "docker", "ps", "--quiet")) for host in HOSTS)
    assert f"{project.name}_db-data" in run(*on(HOSTS[1], "docker", "volume", "ls"))

    run(LAB / "lab.sh", "stop", HOSTS[1], "agent")
    try:
        project.fails("--yes", "--rollback", saying=[f"`{HOSTS[1]}` is not responding"], code=3)
    finally:
        start_agent(project, HOSTS[1])
    book.check_rows()
    until(
        lambda: "db-data" in subprocess.run(on(HOSTS[0], MUSTER, "volume", "ls"), capture_output=True, text=True).stdout
    )
    # The temporary app must not keep the volume in use.
    project.run(MUSTER, "down", "--volumes")
    assert f"{project.name}_db-data" not in run(*on(HOSTS[1], "docker", "volume", "ls"))


def downtime(project: Project) -> None:
    """The table that gets the writes has 1 GB, so all of it is hashed again after the stop."""
    book = Guestbook(project, run(LAB / "kubernetes.sh", "registry"))
    project.compose("up", "--wait")
    fill = (
        "INSERT INTO entries (name, message) SELECT 'old', repeat(md5(n::text), 30) FROM generate_series(1, 1000000) n"
    )
    project.compose("exec", "db", "psql", "-U", "guestbook", "-c", fill, "-c", "VACUUM", "-c", "CHECKPOINT")
    book.start_writer()
    began = time.monotonic()
    command = on(HOSTS[0], *project.command, "--yes")
    with subprocess.Popen(
        command, cwd=project.folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    ) as it:
        for line in it.stdout or ():
            print(f"{time.monotonic() - began:6.1f} {line}", end="", flush=True)
    assert it.returncode == 0
    book.check_rows()


def prepare(cleanup: contextlib.ExitStack) -> pathlib.Path:
    """Starts the hosts, and a cluster unless MUSTER_KUBERNETES names one. Returns a folder for the projects."""
    script, work = LAB / "kubernetes.sh", pathlib.Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
    os.environ["MUSTER_LAB_NAME"] = os.environ.get("MUSTER_KUBERNETES") or "test-migrate"
    if not os.environ.get("MUSTER_KUBERNETES"):
        run(script, "down")
        cleanup.callback(run, script, "down")
        run(script, "up")
    run(script, "load", "postgres:15")
    run(script, "exec", "docker", "save", "--output", work / "busybox.tar", "busybox:1.37")
    for name in ("PATH", "KUBECONFIG", "KUBECACHEDIR", "DOCKER_CONFIG", "HELM_CACHE_HOME"):
        os.environ[name] = run(script, "exec", "printenv", name)
    os.environ["DOCKER_CONFIG"] = str(shutil.copytree(os.environ["DOCKER_CONFIG"], work / "docker", symlinks=True))
    os.environ["NO_COLOR"] = "1"
    # A proxy of the machine's user cannot reach the lab.
    os.environ["NO_PROXY"] = os.environ["no_proxy"] = "*"
    for host in HOSTS:
        disk = pathlib.Path(os.environ["KUBECONFIG"]).parents[1] / host
        disk.mkdir()
        cleanup.callback(run, "rm", "-rf", "--one-file-system", disk)
        cleanup.callback(run, LAB / "lab.sh", "kill", host)
        run(LAB / "lab.sh", "boot", host)
        run(LAB / "images.sh", "load", host, "postgres:15", "python:3.11-slim")
        run(*on(host, "docker", "load", "--input", work / "busybox.tar"))
    return work


def main() -> int:
    guards = (applied_by_hand, installed_by_hand, changed_source, refusals, never_ready)
    cases = {it.__name__: it for it in (*guards, files, guestbook, kills, from_muster, downtime)}
    names = sys.argv[1:] or [name for name in cases if name != "downtime"]
    if not set(names) <= set(cases):
        sys.exit(f"the cases are: {', '.join(cases)}")
    has_failed = False
    with contextlib.ExitStack() as cleanup:
        work = prepare(cleanup)
        for name in names:
            began, project = time.monotonic(), Project(work, name)
            try:
                with project.cleanup:
                    cases[name](project)
                print(f"ok     {name} ({time.monotonic() - began:.0f} s)", flush=True)
            except Exception:
                has_failed = True
                print(f"FAILED {name}\n{traceback.format_exc()}", flush=True)
    return int(has_failed)


if __name__ == "__main__":
    sys.exit(main())
