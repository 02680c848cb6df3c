"""Two real OpenID providers on the lab's `outside` machine, with a certificate that its hosts trust.

As a program, it only downloads them.
"""

import json
import subprocess
from abc import ABC, abstractmethod
from pathlib import Path
from typing import Any, ClassVar

from playwright.sync_api import Page

from .browser import REPOSITORY, button
from .lab import await_url, curl, lab

GITEA = "gitea=1.25.5"
# Version 9 needs Node 22.
OIDC_PROVIDER = "oidc-provider@8.8.1"
PASSWORD = "correct horse"
GITEA_SETTINGS = """I_AM_BEING_UNSAFE_RUNNING_AS_ROOT = true
RUN_USER = root
[server]
PROTOCOL = https
ROOT_URL = {url}
HTTP_PORT = {port}
CERT_FILE = {folder}/server.pem
KEY_FILE = {folder}/server.key
DISABLE_SSH = true
OFFLINE_MODE = true
[database]
DB_TYPE = sqlite3
[security]
INSTALL_LOCK = true
PASSWORD_HASH_ALGO = pbkdf2_v1
"""


def fetch_gitea() -> Path:
    folder = subprocess.check_output([REPOSITORY / "tests/lab/fetch.sh", GITEA], text=True).strip()
    assert folder, f"{GITEA} is missing; install micromamba, which fetches it"
    return Path(folder) / "gitea"


def fetch_oidc_provider() -> Path:
    cache = REPOSITORY / "target" / OIDC_PROVIDER
    cache.mkdir(exist_ok=True)
    if not (cache / "package-lock.json").exists():
        install = ["npm", "install", "--no-audit", "--no-fund", "--ignore-scripts", "--prefix", ".", OIDC_PROVIDER]
        # Tests that run side by side may both want it.
        subprocess.run(["flock", ".", *install], cwd=cache, check=True)
    return cache / "node_modules"


def log_in_to_gitea(page: Page, account: str) -> None:
    page.get_by_label("Username or Email Address").fill(account)
    page.get_by_label("Password", exact=True).fill(PASSWORD)
    button(page, "Sign In").click()


class Provider(ABC):
    """Has the accounts `anna`, `ben`, `carl`, `gina` and `uwe`. `carl` and `gina` are in the group `family`."""

    port: ClassVar[int]
    client_id: str
    secret: str

    def __init__(self, folder: Path, redirect: str) -> None:
        self.folder, self.redirect = folder, redirect
        self.site = f"{lab('addr', 'outside')}:{self.port}"
        self.issuer = f"https://{self.site}"
        new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
        self.shell(
            f"{new} -subj /CN=authority-{folder.name} -keyout ca.key -out ca.pem;"
            f"{new} -subj /CN=provider -keyout server.key -out server.pem -CA ca.pem -CAkey ca.key"
            f" -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:{lab('addr', 'outside')}"
        )
        for host in ["h1", "h2"]:
            lab("exec", host, "sh", "-c", "cat ca.pem >>/etc/ssl/certs/ca-certificates.crt", folder=folder)

    def shell(self, line: str) -> str:
        return lab("exec", "outside", "sh", "-ec", line, folder=self.folder)

    def start(self) -> None:
        log = str(self.folder / "provider.log")
        lab("spawn", "outside", "provider", log, "sh", "-c", f"exec {self.command()}", folder=self.folder)
        await_url(f"{self.issuer}/.well-known/openid-configuration")

    def stop(self) -> None:
        lab("stop", "outside", "provider", "KILL")

    def keys(self) -> str:
        return curl(json.loads(curl(f"{self.issuer}/.well-known/openid-configuration"))["jwks_uri"])

    def rotate_keys(self) -> None:
        self.stop()
        self.start()

    @abstractmethod
    def command(self) -> str: ...

    @abstractmethod
    def set_up(self) -> None:
        """Starts the provider, and registers the dashboard."""

    @abstractmethod
    def subject(self, account: str) -> str: ...

    @abstractmethod
    def log_in(self, page: Page, account: str) -> None:
        """Fills in the provider's forms."""


class NodeProvider(Provider):
    port, client_id, secret = 9443, "muster", "open sesame"

    def command(self) -> str:
        return f"node {Path(__file__).with_name('provider.mjs')} {self.issuer} {self.redirect}"

    def set_up(self) -> None:
        (self.folder / "node_modules").symlink_to(fetch_oidc_provider())
        self.replace_claims({})
        self.start()

    def replace_claims(self, claims: dict[str, Any]) -> None:
        (self.folder / "claims.json").write_text(json.dumps(claims))

    def subject(self, account: str) -> str:
        return f"id-{account}"

    def log_in(self, page: Page, account: str) -> None:
        page.get_by_label("Account").fill(account)
        button(page, "Continue").click()


class Gitea(Provider):
    port = 3443

    def command(self) -> str:
        return f"env USER=root HOME=$PWD {fetch_gitea()} -w $PWD -c $PWD/app.ini"

    def set_up(self) -> None:
        settings = GITEA_SETTINGS.format(url=self.issuer, port=self.port, folder=self.folder)
        (self.folder / "app.ini").write_text(settings)
        admin = f"--admin --username boss --password '{PASSWORD}' --email boss@example.org"
        self.shell(f"{self.command()} migrate; {self.command()} admin user create {admin}")
        self.start()
        for name in ["anna", "ben", "carl", "gina", "uwe"]:
            email = f"{name}@example.org"
            self.call("admin/users", username=name, email=email, password=PASSWORD, must_change_password=False)
        self.call("admin/users/gina/orgs", username="family")
        (owners,) = self.call("orgs/family/teams")
        curl("--user", f"boss:{PASSWORD}", "-X", "PUT", f"{self.issuer}/api/v1/teams/{owners['id']}/members/carl")
        client = self.call(
            "user/applications/oauth2",
            name="muster",
            redirect_uris=[self.redirect],
            confidential_client=True,
        )
        self.client_id, self.secret = client["client_id"], client["client_secret"]
        self.authorized: set[str] = set()

    def call(self, path: str, **body: Any) -> Any:
        data = ["--json", json.dumps(body)] if body else []
        return json.loads(curl("--user", f"boss:{PASSWORD}", *data, f"{self.issuer}/api/v1/{path}"))

    def rotate_keys(self) -> None:
        (self.folder / "data/jwt/private.pem").unlink()
        super().rotate_keys()

    def subject(self, account: str) -> str:
        return str(self.call(f"users/{account}")["id"])

    def log_in(self, page: Page, account: str) -> None:
        log_in_to_gitea(page, account)
        # Gitea asks each person once.
        if account not in self.authorized:
            button(page, "Authorize Application").click()
            self.authorized.add(account)


if __name__ == "__main__":
    fetch_gitea()
    fetch_oidc_provider()
