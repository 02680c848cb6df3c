"""The agent under test: its two projects, and the people whose sessions schemathesis uses. Runs in a lab host."""

import json
import os
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import requests

MUSTER = os.environ["MUSTER"]
URL = "https://127.0.0.1:7443"
# Members have a role in the first project, and must not even learn the name of the second one.
OURS, THEIRS = "shop", "treasury"
# Text in the environment and the output of the second project.
PRIVATE = "private-to-the-other-project"
# Only reached when something hangs. `doctor` waits up to 45 s for a host.
TIMEOUT_S = 60


@dataclass(frozen=True)
class Person:
    role: str
    project_role: str | None = None


# From the fewest rights to the most, because each one finds the cluster as the last one left it.
PEOPLE = {
    "outsider": Person("member"),
    "project-viewer": Person("member", "viewer"),
    "viewer": Person("viewer"),
    "project-deployer": Person("member", "deployer"),
    "project-admin": Person("member", "admin"),
    "operator": Person("operator"),
}


def secret_of(app: str) -> str:
    return f"secret-of-{app}"


def muster(*words: str, text: str = "", secret: str = "") -> str:
    """Runs a command that must succeed, through the agent's socket."""
    environment = os.environ | {"SECRET": secret}
    done = subprocess.run(
        [MUSTER, *words], input=text, env=environment, capture_output=True, text=True, timeout=TIMEOUT_S
    )
    if done.returncode:
        raise RuntimeError(f"`muster {' '.join(words)}` failed: {done.stderr}")
    return done.stdout


def revision(app: str) -> Any:
    socket = ["--unix-socket", "/run/muster.sock", "--noproxy", "*", "--max-time", str(TIMEOUT_S)]
    return json.loads(subprocess.check_output(["curl", "-fsS", *socket, f"http://muster/v1/apps/{app}/revision"]))


def retry(attempt: Callable[[], str]) -> str:
    deadline = time.monotonic() + TIMEOUT_S
    while True:
        try:
            return attempt()
        except (RuntimeError, requests.ConnectionError):
            if time.monotonic() > deadline:
                raise
            time.sleep(0.1)


def deploy(app: str) -> None:
    text = PRIVATE if app == THEIRS else "hello"
    web = {
        "image": "busybox:1",
        "command": ["sh", "-c", "echo $$TEXT; exec httpd -f"],
        "environment": {"TEXT": text},
        "secrets": ["key"],
        "volumes": ["data:/data"],
        "stop_grace_period": "1s",
        "x-ingress": {"host": f"{app}.test", "port": 80},
    }
    file = {"services": {"web": web}, "volumes": {"data": {}}, "secrets": {"key": {"environment": "SECRET"}}}
    muster("-f", "-", "-p", app, "up", "--yes", "--detach", "--wait", text=json.dumps(file), secret=secret_of(app))


def sign_in(name: str) -> str:
    """Gives a person their role, and returns the token of a new session."""
    person = PEOPLE[name]
    muster("dashboard", "enable")
    if person.project_role:
        muster("access", "grant", OURS, name, person.project_role)
    if name in muster("dashboard", "sessions", "--quiet").split():
        muster("dashboard", "revoke", name)
    code = muster("dashboard", "link", name, "--role", person.role).strip().split("#code=")[1]
    return retry(lambda: requests.post(f"{URL}/v1/session", json={"code": code}, verify=False).json()["token"])
