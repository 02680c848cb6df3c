"""Starts an agent, and runs schemathesis against it as each person. Started by run.sh, in a lab host."""

import argparse
import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from . import cluster, rules
from .cluster import MUSTER, OURS, PEOPLE, THEIRS, muster

REPOSITORY = Path(__file__).resolve().parents[2]
# An agent that a request makes grow without bounds fails, instead of the machine.
MEMORY_MAX = 2 << 30
CHECKS = "no_server_error,inside_the_role,response_schema_conformance"


def description() -> Any:
    """Returns the description. JSON in a header becomes the body, so that it is generated; hooks.py moves it back."""
    document = json.loads((REPOSITORY / "docs/reference/openapi.json").read_text())
    # The hooks send the token, and schemathesis must not replace it.
    del document["security"], document["components"]["securitySchemes"]
    for methods in document["paths"].values():
        for operation in methods.values():
            for header in [one for one in operation.get("parameters", []) if one["in"] == "header"]:
                operation["parameters"].remove(header)
                operation["x-header"] = header["name"]
                content = {"application/json": {"schema": header["schema"]["contentSchema"]}}
                operation["requestBody"] = {"required": True, "content": content}
    return document


def out_of_reach(name: str) -> list[object]:
    """Returns the part of the cluster's state that a person must not be able to change."""
    person = PEOPLE[name]
    apps = [app for app in (OURS, THEIRS) if not rules.has_in_project(person, "deployer", app)]
    lists = ["access", "access token", "secret", "alert", "cluster log-sink"] if person.role != "operator" else []
    return [*map(cluster.revision, apps), *(muster(*noun.split(), "ls", "--json") for noun in lists)]


def run_as(name: str, options: list[str]) -> bool:
    print(f"\n=== {name} ===", flush=True)
    for app in (OURS, THEIRS):
        cluster.deploy(app)
    before = out_of_reach(name)
    command = [
        *[sys.executable, "-B", "-m", "schemathesis.cli", "run", "openapi.json", "--url", cluster.URL],
        *["--tls-verify", "false", "--request-timeout", str(cluster.TIMEOUT_S), "--checks", CHECKS],
        *["--phases", "coverage,fuzzing", "--generation-database", "none", "--suppress-health-check", "all"],
        # A server that refuses a request without reading its body closes the connection, which the next one may use.
        *["--request-retries", "1"],
        # This stream never ends.
        *["--exclude-path", "/v1/apps/{app}/progress"],
        *["--continue-on-failure", "--no-shrink", "--warnings", "off", *options],
    ]
    if PEOPLE[name].role == "operator":
        # These would stop or move the server under test.
        command += ["--exclude-path-regex", "^/v1/dashboard/(enable|disable)$"]
    hooks = {"PERSON": name, "PYTHONPATH": str(REPOSITORY), "SCHEMATHESIS_HOOKS": "tests.schemathesis.hooks"}
    has_passed = subprocess.run(command, env=os.environ | hooks).returncode == 0
    if out_of_reach(name) != before:
        print(f"`{name}` has changed something outside the role")
        return False
    return has_passed


def main() -> int:
    parser = argparse.ArgumentParser(prog="run.sh", epilog="Other options go to `schemathesis run`.")
    parser.add_argument("--seed", default="1")
    parser.add_argument("--max-examples", default="20", help="random requests per route and person")
    parser.add_argument("--person", action="append", choices=PEOPLE, help="by default, all")
    arguments, others = parser.parse_known_args()
    options = ["--seed", arguments.seed, "--max-examples", arguments.max_examples, *others]

    os.chdir(tempfile.mkdtemp())
    os.environ |= {"HOME": os.getcwd(), "NO_PROXY": "*", "PYTHONWARNINGS": "ignore"}
    Path("openapi.json").write_text(json.dumps(description()))
    log = Path("agent.log")
    agent = subprocess.Popen(["prlimit", f"--data={MEMORY_MAX}", MUSTER, "agent"], stderr=log.open("w"))
    try:
        cluster.retry(lambda: muster("cluster", "init", "--name", "h1", "--advertise", "127.0.0.1:7400"))
        failed = [name for name in arguments.person or PEOPLE if not run_as(name, options)]
        muster("host", "ls")
    finally:
        agent.kill()
        panics = [line for line in log.read_text().splitlines() if "panicked" in line]
        print(*panics, sep="\n")
    print(f"failed as: {', '.join(failed)}" if failed else "no request failed", f"; {len(panics)} panics", sep="")
    return int(bool(failed or panics))


sys.exit(main())
