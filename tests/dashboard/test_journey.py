"""From a new cluster to a protected Gitea that signs a second person in. The terminal only makes the first link."""

import json
import shutil
import subprocess
from pathlib import Path
from typing import Any, ClassVar

from playwright.sync_api import Locator, Page, expect

from .browser import PHONE, REPOSITORY, button, card, confirm, heading, link, visit
from .lab import PORT, LabTest, await_line, await_url, curl, lab
from .providers import PASSWORD, fetch_gitea, log_in_to_gitea

SITE = "git.lan"
COMPOSE = f"""services:
  server:
    image: gitea:1
    environment:
      GITEA__server__ROOT_URL: https://{SITE}/
      GITEA__server__DISABLE_SSH: "true"
      GITEA__database__DB_TYPE: sqlite3
      GITEA__security__INSTALL_LOCK: "true"
    volumes: [data:/var/lib/gitea, config:/etc/gitea]
volumes: {{data: {{}}, config: {{}}}}
"""
DOCKERFILE = """FROM scratch
COPY --chown=65534 . /
ENV USER=nobody HOME=/var/lib/gitea/git GITEA_WORK_DIR=/var/lib/gitea GITEA_CUSTOM=/var/lib/gitea/custom
USER 65534
ENTRYPOINT ["bash", "/gitea-entrypoint.sh", "gitea", "-c", "/etc/gitea/app.ini", "web"]
"""
RECEIVER = """from http.server import BaseHTTPRequestHandler, HTTPServer
class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        print("received", self.rfile.read(int(self.headers["Content-Length"])), flush=True)
        self.send_response(204)
        self.end_headers()
server = HTTPServer(("", 8099), Handler)
print("listening", flush=True)
server.serve_forever()
"""


def build_image(root: Path) -> None:
    """Gives both hosts a stand-in for Gitea's rootless image."""
    for folder in ["etc/gitea", "var/lib/gitea"]:
        (root / folder).mkdir(parents=True)
    for program in [str(fetch_gitea()), "git", "bash", "grep", "mkdir", "sed", "touch"]:
        archive = subprocess.check_output([REPOSITORY / "tests/lab/wrap.sh", program])
        subprocess.run(["tar", "-xC", root], input=archive, check=True)
    shutil.copy(REPOSITORY / "tests/journeys/images/gitea-entrypoint.sh", root)
    (root / "Dockerfile").write_text(DOCKERFILE)
    build = "docker build -qt gitea:1 . && docker save -o ../gitea.tar gitea:1"
    lab("exec", "h1", "sh", "-c", build, folder=root)
    lab("exec", "h2", "docker", "load", "-i", "../gitea.tar", folder=root)


def protection(page: Page, name: str) -> Locator:
    return card(page, "Protection").get_by_role("row").filter(has=page.get_by_role("rowheader", name=name))


def fill(page: Page, fields: dict[str, str]) -> None:
    for label, value in fields.items():
        page.get_by_role("dialog").get_by_label(label, exact=True).fill(value)


class Journey(LabTest):
    floating: ClassVar[str]

    @classmethod
    def setUpClass(cls) -> None:
        """Stands in for the network's DNS server."""
        cls.floating = f"{lab('addr', 'h1').rpartition('.')[0]}.200"
        cls.flags = [*cls.flags, f"--host-resolver-rules=MAP {SITE} {cls.floating}"]
        cls.other_sites = [SITE]
        for host in ["h1", "h2"]:
            lab("exec", host, "sh", "-c", f"echo {cls.floating} {SITE} >>/etc/hosts")
        super().setUpClass()

    def setUp(self) -> None:
        """Prepares what is outside the cluster: an image, a file server and a receiver of alerts."""
        build_image(self.folder / "image")
        self.url = f"https://{lab('addr', 'h1')}:{PORT}/"
        (self.folder / "nas").mkdir()
        self.alerts = self.folder / "alerts.log"
        self.alerts.touch()
        lab("spawn", "outside", "receiver", str(self.alerts), "python3", "-c", RECEIVER)
        self.addCleanup(lab, "stop", "outside", "receiver")
        await_line(self.alerts, "listening")

    def test_a_new_cluster_gets_a_protected_gitea_and_a_second_person(self) -> None:
        page = self.sign_in("olga", "operator")
        self.check_widths(page, "journey-new")
        self.deploy_gitea(page)
        self.publish(page)
        client = self.register_client()
        self.protect(page)
        self.admit_ben(page, client)

    def ask_gitea(self, path: str) -> Any:
        request = ["--resolve", f"{SITE}:443:{self.floating}", f"https://{SITE}/api/{path}"]
        await_url(*request)
        return json.loads(curl(*request))

    def submit(self, page: Page, plan: str, verb: str) -> None:
        expect(page.get_by_role("dialog")).to_contain_text(plan)
        self.check_widths(page, f"journey-{verb.lower().replace(' ', '-')}-{plan.split()[0].lower()}")
        confirm(page, plan, verb)

    def deploy_gitea(self, page: Page) -> None:
        visit(page, "deploy")
        page.get_by_label("App", exact=True).fill("gitea")
        page.get_by_role("textbox", name="compose.yaml").fill(COMPOSE)
        expect(card(page, "Checks")).to_contain_text("No errors")
        button(page, "Review plan").click()
        confirm(page, "server/1", "Deploy")
        expect(page.locator(".page-head").get_by_role("status")).to_have_text("running")
        link(page, "Overview").first.click()
        for name in ["Backups", "Standby copies", "Alerts", "Floating address"]:
            expect(protection(page, name)).to_contain_text("not set up")
        self.check_widths(page, "journey-unprotected")

    def publish(self, page: Page) -> None:
        button(page, "Set up a floating address").click()
        fill(page, {"Address": self.floating})
        self.submit(page, "no other machine uses", "Add address")
        visit(page, "apps/gitea")
        button(page, "Add a site to server").click()
        fill(page, {"Host name": SITE, "Container port": "3000"})
        self.submit(page, "x-ingress", "Add site")
        self.ask_gitea("healthz")

    def register(self, name: str) -> Page:
        """Creates an account in Gitea."""
        page = self.open(f"https://{SITE}/user/sign_up")
        for field, value in {"user_name": name, "email": f"{name}@example.org", "password": PASSWORD}.items():
            page.locator(f"#{field}").fill(value)
        page.locator("#retype").fill(PASSWORD)
        button(page, "Register Account").click()
        page.wait_for_url(f"https://{SITE}/")
        return page

    def register_client(self) -> dict[str, str]:
        page = self.register("olga")
        page.goto(f"https://{SITE}/user/settings/applications")
        page.get_by_text("Create a new OAuth2 Application").click()
        page.get_by_label("Application Name").fill("muster")
        page.get_by_label("Redirect URIs").fill(self.url)
        button(page, "Create Application").click()
        client = {
            "Client ID": page.locator("#client-id").input_value(),
            "Client secret": page.locator("#client-secret").input_value(),
        }
        page.close()
        return client

    def protect(self, page: Page) -> None:
        visit(page, "")
        button(page, "Set up alerts").click()
        page.get_by_role("combobox", name="Type").select_option("webhook")
        fill(page, {"URL": f"http://{lab('addr', 'outside')}:8099/"})
        self.submit(page, "test message", "Add channel")
        await_line(self.alerts, "received")

        button(page, "Set up backups").click()
        fill(page, {"Repository": str(self.folder / "nas"), "Password": PASSWORD, "Repeat the password": PASSWORD})
        self.submit(page, "Store the password outside the cluster", "Save")
        expect(protection(page, "Backups")).to_contain_text("no backup yet")
        link(page, "Storage").first.click()
        button(page, "Back up now").click()
        confirm(page, "Backs up all apps", "Back up")
        expect(card(page, "Activity").get_by_role("status").first).to_have_text("done")
        self.assertTrue(any((self.folder / "nas/snapshots").iterdir()))

        visit(page, "")
        button(page, "Set up standby copies").click()
        self.submit(page, "New default", "Protect")
        for name in ["Backups", "Standby copies", "Alerts", "Floating address"]:
            expect(protection(page, name).get_by_text("on", exact=True)).to_be_visible()
        self.check_widths(page, "journey-protected")

    def admit_ben(self, page: Page, client: dict[str, str]) -> None:
        self.ask_gitea("healthz")
        self.register("ben").close()
        visit(page, "people")
        button(card(page, "Single sign-on"), "Set up").click()
        fill(page, {"Issuer": f"https://{SITE}", **client})
        expect(page.get_by_role("dialog")).to_contain_text(self.url)
        self.submit(page, "can sign in", "Save")

        phone = self.open(self.url, PHONE)
        button(phone, f"Sign in with {SITE}").click()
        log_in_to_gitea(phone, "ben")
        button(phone, "Authorize Application").click()
        subject = str(self.ask_gitea("v1/users/ben")["id"])
        phone.wait_for_url(f"{self.url}**")
        expect(phone.get_by_role("alert")).to_contain_text(subject)

        button(page, "Allow an account").click()
        fill(page, {"Name": "ben", "Subject": subject})
        page.get_by_role("combobox", name="Role").select_option("viewer")
        self.submit(page, "signs in as", "Allow")
        button(phone, f"Sign in with {SITE}").click()
        expect(heading(phone, "Overview")).to_be_visible()
        expect(phone.locator(".person")).to_contain_text("benviewer")
        self.check_widths(phone, "journey-ben")
        expect(card(page, "Everybody")).to_contain_text("ben")
        self.check_widths(page, "journey-people")
