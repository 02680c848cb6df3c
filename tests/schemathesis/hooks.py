"""Loaded by schemathesis: signs in, makes generated requests refer to things that exist, and checks responses."""

import atexit
import base64
import json
import os
import random
from collections import Counter
from typing import Any

import schemathesis

from . import cluster, rules
from .cluster import OURS, THEIRS

NAME = os.environ["PERSON"]
PERSON = cluster.PEOPLE[NAME]
REVISIONS = [cluster.revision(app) for app in (OURS, THEIRS)]

# Random names only ever reach "not found", so most are replaced with these.
KNOWN: dict[str, list[Any]] = {
    "app": [OURS, OURS, THEIRS],
    "service": ["web"],
    "of": ["web"],
    "services": [["web"], []],
    "host": ["h1"],
    "name": ["ben", OURS],
    "names": [[f"{OURS}_data"], [f"{THEIRS}_data"]],
    "volume": ["data", f"{OURS}_data"],
    "key": ["data"],
    "which": ["1", "previous"],
    "from": ["1"],
    "to": ["1", "2"],
    "reference": ["busybox:1"],
    "expected": [None],
    "compose": ["services: {web: {image: 'busybox:1', command: httpd -f, stop_grace_period: 1s}}"],
    "url": ["http://127.0.0.1:1/topic"],
}
KNOWN_SHARE = 0.8

# These can end the session or change its role.
SIGN_IN_AFTER = ("/v1/dashboard/", "/v1/session", "/v1/projects/{app}/")

STATUSES: Counter[int] = Counter()
SERVED: set[str] = set()
token = cluster.sign_in(NAME)


@atexit.register
def report() -> None:
    """Shows how far the requests got."""
    statuses = ", ".join(f"{n} × {status}" for status, n in sorted(STATUSES.items()))
    print(f"`{NAME}`: {statuses}; {len(SERVED)} routes served a request")


def as_json(value: Any) -> str:
    return json.dumps(value, default=lambda _: None)


def with_known_names(value: Any, choices: random.Random) -> Any:
    if not isinstance(value, dict):
        return value
    changed = {key: with_known_names(inner, choices) for key, inner in value.items()}
    for key, inner in value.items():
        if key == "revision" and isinstance(inner, dict) and choices.random() < KNOWN_SHARE:
            changed[key] = choices.choice(REVISIONS)
        elif key in KNOWN and choices.random() < KNOWN_SHARE:
            changed[key] = choices.choice(KNOWN[key])
        elif key == "follow" and inner is True:
            # Such a stream is meant never to end.
            changed[key] = False
    return changed


@schemathesis.hook
def before_call(_: Any, case: Any, _options: Any) -> None:
    # Depends on the request only, so that a seed repeats it.
    choices = random.Random(as_json([case.path, case.path_parameters, case.query, case.body]))
    case.path_parameters = with_known_names(case.path_parameters, choices)
    case.query = with_known_names(case.query, choices)
    case.body = with_known_names(case.body, choices)
    if case.path == "/v1/plan" and choices.random() < KNOWN_SHARE:
        case.body = choices.choice(REVISIONS)
    headers = {"Authorization": f"Bearer {token}"}
    if header := case.operation.definition.raw.get("x-header"):
        headers[header] = base64.b64encode(as_json(case.body).encode()).decode()
    case.headers = dict(case.headers or {}) | headers


@schemathesis.hook
def after_call(_: Any, case: Any, response: Any) -> None:
    global token
    STATUSES[response.status_code] += 1
    if response.status_code == 200:
        SERVED.add(case.path)
    if response.status_code == 200 and case.method != "GET" and case.path.startswith(SIGN_IN_AFTER):
        token = cluster.sign_in(NAME)


def app_of(case: Any) -> object:
    """Returns the project that a request names, if any."""
    body = case.body if isinstance(case.body, dict) else {}
    if "{app}" in case.path:
        return case.path_parameters["app"]
    if case.path == "/v1/submit" and isinstance(body.get("revision"), dict):
        return body["revision"].get("app")
    return body.get("app") if case.path != "/v1/dashboard/link" else None


@schemathesis.check
def no_server_error(_: Any, response: Any, case: Any) -> None:
    assert response.status_code < 500, "server error"
    assert response.status_code != 401, "the session has ended, so this request tested nothing"


@schemathesis.check
def inside_the_role(_: Any, response: Any, case: Any) -> None:
    access = case.operation.definition.raw["x-access"]
    if response.status_code < 400:
        assert rules.may(PERSON, access, app_of(case)), f"`{NAME}` was served by a route with the access `{access}`"
    asked = f"{case.path_parameters} {case.query} {case.body}"
    for text in rules.hidden_from(PERSON):
        assert text in asked or text.encode() not in response.content, f"`{NAME}` was shown `{text}`"
