"""The overview's forms for backups, standby copies, alerts and floating addresses, and the truth of its figures."""

import json
import re
import time

from playwright.sync_api import Locator, Page, expect

from . import samples
from .browser import button, card, confirm, heading, link, visit
from .fake_agent import FakeAgentTest, Refusal
from .lab import LabTest, await_url, lab, muster
from .samples import Json

NOTES = """services:
  web:
    image: busybox:1
    command: httpd -f -p 80 -h /data
    stop_signal: SIGKILL
    expose: [80]
    volumes: [data:/data]
    x-ingress: notes.lan
volumes: {data: {}}
"""
# Accepts every message, and prints it.
RECEIVER = """from http.server import BaseHTTPRequestHandler, HTTPServer
class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        print(self.rfile.read(int(self.headers["Content-Length"])), flush=True)
        self.send_response(204)
        self.end_headers()
HTTPServer(("", 8099), Handler).serve_forever()
"""
# A failover waits until the lost host must have stopped its services.
FAILOVER_TIMEOUT_MS = 240_000


def row(page: Page, name: str) -> Locator:
    return card(page, "Protection").get_by_role("row").filter(has=page.get_by_role("rowheader", name=name, exact=True))


def badge(page: Page, name: str) -> Locator:
    return row(page, name).locator(".badge")


def tile(page: Page, name: str) -> Locator:
    return page.get_by_role("link", name=name).locator(".figure")


def fill(page: Page, fields: dict[str, str]) -> Locator:
    """Fills in the open dialog, and returns it."""
    dialog = page.get_by_role("dialog")
    for label, value in fields.items():
        dialog.get_by_label(label, exact=True).fill(value)
    return dialog


def with_data() -> Json:
    responses = samples.healthy(3, {"shop": {"db": 1, "web": 1}})
    data = [{"name": "shop_data", "included": True, "size": 2048}, {"name": "/srv/media", "included": None}]
    one = {"apps": ["shop"], "host": "h1", "data": data, "copies_on": [], "done": True}
    responses["/v1/volumes/protect"] = samples.protection([one])
    return responses


class WithFakeAgent(FakeAgentTest):
    def test_only_what_applies_is_listed(self) -> None:
        for responses, names in [
            (samples.healthy(1, {"shop": {"web": 1}}), ["Backups", "Alerts"]),
            (samples.healthy(2, {"shop": {"web": 1}}), ["Backups", "Alerts", "Floating address"]),
            (with_data(), ["Backups", "Standby copies", "Alerts", "Floating address"]),
        ]:
            page = self.start(responses)
            expect(card(page, "Status")).to_contain_text(f"protection is incomplete: {', '.join(names).lower()}.")
            expect(card(page, "Protection").get_by_role("rowheader")).to_have_text(names)

    def test_viewers_get_no_forms_and_members_no_list(self) -> None:
        for role, n_rows in [("viewer", 3), ("member", 0)]:
            responses = with_data()
            responses["/v1/me"]["role"] = role
            page = self.start(responses)
            expect(heading(page, "All is well")).to_be_visible()
            expect(card(page, "Protection").get_by_role("rowheader")).to_have_count(n_rows)
            expect(card(page, "Protection").get_by_role("button")).to_have_count(0)
            self.assertEqual(self.agent.bodies("/v1/volumes/protect"), [])

    def test_secrets_are_checked_and_warnings_stay_on_the_screen(self) -> None:
        responses = with_data()
        unreachable = [{"host": "h2", "reason": "no route"}]
        responses["/v1/volumes/backups/set"] = {"repository": "s3:https://nas/b", "unreachable_from": unreachable}
        page = self.start(responses)
        button(page, "Set up backups").click()
        dialog = page.get_by_role("dialog")
        for fields, problem in [
            ({"Repository": "s3:https://nas/b"}, "needs a password"),
            ({"Password": "one", "Repeat the password": "two"}, "do not match"),
            ({"Repeat the password": "one", "Variables": "hunter2"}, "Line 1 of the variables is not NAME=value"),
        ]:
            expect(fill(page, fields)).to_contain_text(problem)
            expect(button(dialog, "Save")).to_be_disabled()
        fill(page, {"Variables": "# keys\nID=a\nKEY='b=c'"})
        button(dialog, "Save").click()
        expect(dialog).to_contain_text("Host h2 cannot use the repository: no route")
        [sent] = self.agent.bodies("/v1/volumes/backups/set")
        self.assertEqual((sent["password"], sent["environment"]), ("one", {"ID": "a", "KEY": "b=c"}))

        backups = responses["/v1/volumes/backups"]
        backups["settings"] = {"repository": "s3:https://nas/b", "keep": {}}
        page.reload()
        expect(card(page, "Status")).to_contain_text("Host h2 could not use the backup repository")
        expect(badge(page, "Backups")).to_have_text("failing")
        backups["hosts"] = [{"host": "h2", "volumes": [{"volume": "shop_data", "last": time.time() + 60}]}]
        page.reload()
        expect(badge(page, "Backups")).to_have_text("on")

    def test_copies_that_do_not_fit_cannot_be_confirmed(self) -> None:
        responses = with_data()
        responses["/v1/volumes/protect"]["disks"] = [{"host": "h2", "mount": "/", "needed": 2048, "free": 1024}]
        page = self.start(responses)
        button(page, "Set up standby copies").click()
        page.get_by_label("/srv/media").select_option("exclude")
        expect(page.get_by_role("dialog")).to_contain_text("The copies do not fit")
        expect(button(page, "Protect")).to_be_disabled()
        sent = self.agent.bodies("/v1/volumes/protect")
        self.assertIn({"/srv/media": False}, [one.get("choices") for one in sent])
        self.assertTrue(all(one["dry_run"] for one in sent))

    def test_a_site_only_counts_while_its_service_can_answer(self) -> None:
        cases: list[tuple[Json, Json, str, str]] = [
            ({}, {}, "1 of 1", "HTTPS"),
            ({"ready": 0}, {}, "0 of 1", "down"),
            ({"completed": 1}, {}, "0 of 1", "down"),
            ({"ready": 0, "wanted": 0, "held": "stopped"}, {}, "0 of 1", "stopped"),
            ({"ready": 0, "wanted": 0, "scaling": {"min": 0, "max": 2}}, {}, "1 of 1", "HTTPS"),
            ({}, {"withheld": "its middleware is missing"}, "0 of 1", "withheld"),
        ]
        for service, site, figure, label in cases:
            responses = with_data()
            responses["/v1/apps/shop"]["services"][1].update(service)
            responses["/v1/ingress"]["sites"][0].update(site)
            page = self.start(responses)
            expect(tile(page, "Sites ready")).to_have_text(figure)
            visit(page, "sites")
            expect(card(page, "Web addresses").locator(".badge")).to_have_text(label)

    def test_a_site_with_a_closed_port_does_not_count(self) -> None:
        responses = with_data()
        responses["/v1/apps/shop"]["warnings"] = ["service `web` is running, but accepts no connections on port 8080"]
        expect(tile(self.start(responses), "Sites ready")).to_have_text("0 of 1")

    def test_stopped_apps_and_unknown_states_are_not_counted_as_ready(self) -> None:
        responses = samples.healthy(1, {"shop": {"web": 2}, "wiki": {"web": 1}})
        responses["/v1/apps"][1].update(wanted=0, ready=0)
        responses["/v1/apps/shop"] = Refusal(503, "the agent is busy")
        page = self.start(responses)
        expect(heading(page, "Status unknown")).to_be_visible()
        expect(tile(page, "Apps ready")).to_have_text("1 of 1, 1 stopped")
        expect(tile(page, "Sites ready")).to_have_text("– of 1")

    def test_all_is_not_well_after_lost_writes_or_beside_an_alert(self) -> None:
        alert = {"kind": "service_unhealthy", "subject": "shop/db", "message": "service `shop/db` keeps crashing"}
        cases: list[tuple[str | None, list[Json], str]] = [
            ("failed over from `h3`, losing the last 61 s (2 h ago)", [], "losing the last 61 s"),
            ("failed over from `h3` with every commit (just now)", [], "All is well"),
            ("failed over from `h3` with its original data (just now)", [], "All is well"),
            (None, [alert], "keeps crashing"),
        ]
        for reason, alerts, text in cases:
            responses = with_data()
            responses["/v1/apps/shop"]["replicas"][0]["reason"] = reason
            responses["/v1/alerts"]["open"] = alerts
            expect(card(self.start(responses), "Status")).to_contain_text(text)


class OnCluster(LabTest):
    """One story on two hosts, which ends with a power cut of h2."""

    def test_a_cluster_is_protected_and_the_overview_tells_the_truth_about_a_failover(self) -> None:
        muster("host", "drain", "h1")
        self.deploy("notes", NOTES)
        page = self.sign_in("olga", "operator")
        expect(tile(page, "Sites ready")).to_have_text("1 of 1")
        muster("host", "activate", "h1")
        expect(card(page, "Protection").locator(".badge")).to_have_text(["not set up"] * 4)
        self.check_widths(page, "unprotected")
        self.set_up_backups(page)
        self.set_up_alerts(page)
        self.set_up_address(page)
        self.set_up_copies(page)
        expect(card(page, "Protection").locator(".badge")).to_have_text(["on"] * 4)
        self.check_widths(page, "protected")

        muster("stop", "-p", "notes")
        expect(tile(page, "Sites ready")).to_have_text("0 of 1")
        muster("start", "-p", "notes")
        expect(tile(page, "Sites ready")).to_have_text("1 of 1")
        lab("kill", "h2")
        expect(card(page, "Status")).to_contain_text("notes.lan is down")
        expect(tile(page, "Sites ready")).to_have_text("0 of 1")
        loss = re.compile(r"notes has failed over.*losing the last")
        expect(card(page, "Status")).to_contain_text(loss, timeout=FAILOVER_TIMEOUT_MS)
        expect(tile(page, "Sites ready")).to_have_text("1 of 1")
        self.check_widths(page, "failover")
        link(page, "Storage").click()
        expect(card(page, "Volumes")).to_contain_text("ago, on h2")

    def check_widths(self, page: Page, name: str) -> None:
        card(page, "Status" if name == "failover" else "Protection").scroll_into_view_if_needed()
        super().check_widths(page, f"setup-{name}")

    def set_up_backups(self, page: Page) -> None:
        nas = self.folder / "nas"
        button(page, "Set up backups").click()
        dialog = fill(page, {"Repository": "nas", "Password": "a b c", "Repeat the password": "a b c"})
        button(dialog, "Save").click()
        expect(dialog).to_contain_text("nas is not a repository")
        nas.mkdir()
        expect(fill(page, {"Repository": str(nas)})).to_contain_text(f"to {nas}")
        self.check_widths(page, "backups")
        confirm(page, "Store the password outside the cluster too", "Save")
        expect(badge(page, "Backups")).to_have_text("no backup yet")

        button(page, "Change backups").click()
        expect(fill(page, {"Daily backups to keep": "3"}).get_by_label("Password")).to_have_count(0)
        confirm(page, "keeps 3 daily, 5 weekly, 12 monthly", "Save")
        link(page, "Storage").click()
        expect(card(page, "Backups")).to_contain_text("3 daily")
        muster("backup", "run")
        link(page, "Overview").click()

    def set_up_alerts(self, page: Page) -> None:
        button(page, "Set up alerts").click()
        page.get_by_label("Type").select_option("webhook")
        url = f"http://{lab('addr', 'h1')}:8099/hook"
        dialog = fill(page, {"URL": url})
        button(dialog, "Add channel").click()
        expect(dialog).to_contain_text("turn off “Send a test message”")
        self.check_widths(page, "alerts")
        log = self.folder / "messages"
        lab("spawn", "h1", "receiver", str(log), "python3", "-c", RECEIVER)
        self.addCleanup(lab, "stop", "h1", "receiver")
        await_url("--data", "up", url)
        confirm(page, "test message", "Add channel")
        self.assertIn("test", log.read_text())

        button(page, "Change alerts").click()
        page.get_by_label("Type").select_option("email")
        fill(page, {"Name": "mail", "Mail server": "smtp://127.0.0.1:8099", "Recipients": "a@example.org"})
        page.get_by_label("Send a test message").uncheck()
        confirm(page, "Channel mail gets a message", "Add channel")
        expect(row(page, "Alerts")).to_contain_text("mail (email)")
        button(page, "Change alerts").click()
        page.get_by_role("combobox", name="Action").select_option("mail")
        confirm(page, "no more messages", "Remove channel")
        self.assertEqual(muster("alert", "ls", "--quiet"), "alerts")

    def set_up_address(self, page: Page) -> None:
        subnet = lab("addr", "h1").rpartition(".")[0]
        button(page, "Set up a floating address").click()
        expect(fill(page, {"Address": f"{subnet}.50/24"})).to_contain_text("not an IP address")
        fill(page, {"Address": f"{subnet}.50"})
        confirm(page, "no other machine uses", "Add address")
        expect(row(page, "Floating address")).to_contain_text(f"{subnet}.50 is on h")
        button(page, "Change floating address").click()
        page.get_by_role("combobox", name="Action").select_option(f"{subnet}.50")
        confirm(page, "stop answering", "Remove address")
        button(page, "Set up a floating address").click()
        fill(page, {"Address": f"{subnet}.51"})
        confirm(page, f"{subnet}.51", "Add address")

    def set_up_copies(self, page: Page) -> None:
        witness = self.folder / "witness"
        witness.mkdir()
        button(page, "Set up standby copies").click()
        dialog = fill(page, {"Minutes between updates": "1"})
        dialog.get_by_label("Lose no PostgreSQL commit").check()
        expect(dialog).to_contain_text("two hosts without a witness cannot fail over")
        expect(button(dialog, "Protect")).to_be_disabled()
        fill(page, {"Witness": str(witness)})
        expect(dialog.get_by_role("row", name="notes_data")).to_contain_text("h1")
        self.check_widths(page, "copies")
        confirm(page, "New default: a copy on 1 other host, updated every 1 min, with automatic failover", "Protect")
        expect(badge(page, "Standby copies")).to_have_text("on")
        plan = json.loads(muster("volume", "protect", "--dry-run", "--json"))
        self.assertEqual([plan[key] for key in ("every", "auto", "sync", "changed")], [60, True, True, False])
