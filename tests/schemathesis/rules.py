"""Decides whether a response is inside a person's role. The access of each route comes from the OpenAPI description."""

import base64

from .cluster import OURS, PRIVATE, THEIRS, Person, secret_of

PROJECT_ROLES = [None, "viewer", "deployer", "admin"]


def has_in_project(person: Person, needed: str, app: object) -> bool:
    if person.role != "member":
        return person.role == "operator" or needed == "viewer"
    return app in (OURS, None) and PROJECT_ROLES.index(person.project_role) >= PROJECT_ROLES.index(needed)


def may(person: Person, access: str, app: object) -> bool:
    """Returns whether a person may use a route. `app` is the project that the request names, if any."""
    if access in PROJECT_ROLES:
        return has_in_project(person, access, app)
    allowed = {
        "any": person.role != "member" or app is None or has_in_project(person, "viewer", app),
        "read": person.role != "member",
        "change": person.role == "operator",
        "link": True,
        "session": True,
        "own": False,
        "host": False,
    }
    return allowed[access]


def hidden_from(person: Person) -> list[str]:
    """Returns the texts that no response to a person may contain, unless the request did."""
    secrets = [secret_of(app) for app in (OURS, THEIRS) if not has_in_project(person, "deployer", app)]
    encoded = [base64.b64encode(secret.encode()).decode() for secret in secrets]
    others = [THEIRS, PRIVATE] if person.role == "member" else []
    return [*secrets, *encoded, *others, "PRIVATE KEY"]
