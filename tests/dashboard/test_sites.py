"""The form that adds a site to a service, and its edits in every style of YAML."""

from playwright.sync_api import Page, expect

from . import samples
from .browser import PHONE, button, confirm, heading, link, visit
from .fake_agent import FakeAgentTest
from .lab import LabTest, lab, muster

# Files with the text that adding `new.lan` to `web` inserts between « and ».
EDITS = {
    "block": (
        "# top\nservices:\n  web:  # ours\n    image: a  # pinned«\n    x-ingress: new.lan»\n"
        "\n  # next\n  db:\n    image: b\n"
    ),
    "four spaces, no last newline": "services:\n    'web':\n        ports:\n        - 80«\n        x-ingress: new.lan»",
    "CRLF": "services:\r\n  web:\r\n    image: a«\r\n    x-ingress: new.lan»\r\n",
    "the name elsewhere": (
        "# web:\nvolumes:\n  web:\n    name: w\nservices:\n  db:\n    command: |\n      web:\n        a: b\n"
        "    depends_on:\n      web: {condition: service_started}\n  web:\n    image: a«\n    x-ingress: new.lan»\n"
    ),
    "text that keeps its blank lines": "services:\n  web:«\n    x-ingress: new.lan»\n    command: |+\n      a\n\n",
    "flow": "services: {web: {image: 'a}', deploy: {replicas: 1}«, x-ingress: new.lan»}, db: {image: b}}",
    "flow with comments": "services:\n  web: {\n    image: a«, x-ingress: new.lan»,  # pinned\n  }\n",
    "JSON": '{"services":{"web":{"image":"a"«, x-ingress: new.lan»}}}',
    "empty": "services: {web: {«x-ingress: new.lan»}}",
    "merge": "x-a: &a {image: a}\nservices:\n  web:\n    <<: *a«\n    x-ingress: new.lan»\n  db: *a\n",
    "alias": "x-a: &a {image: a}\nservices:\n  web: «{<<: »*a«, x-ingress: new.lan}»  # same\n  db: *a\n",
    "unused anchor": "services:\n  web: &web\n    image: a«\n    x-ingress: new.lan»\n",
    "tag on another key": "services:\n  web:\n    ports: !reset []«\n    x-ingress: new.lan»\n",
    "one site": (
        "services:\n  db:\n    x-ingress: b.lan\n  web:\n    x-ingress:«\n      -» ${NAME}  # old«\n      - new.lan»\n"
    ),
    "one site in flow": "services: {web: {x-ingress: «[»a.lan«, new.lan]», image: a}}",
    "flow mapping": "services: {web: {x-ingress: «[»{host: a.lan, port: 80}«, new.lan]»}}",
    "flow list": "services:\n  web:\n    x-ingress: [a.lan, {host: [b.lan]}«, new.lan»]  # two\n",
    "block list": (
        "services:\n  web:\n    x-ingress:\n"
        "    - a.lan\n    - host: b.lan\n      port: 1«\n    - new.lan»\n    image: a\n"
    ),
    "block mapping": (
        "services:\n  web:\n    x-ingress:\n"
        "      «- »host: a.lan\n«  »      # why\n«  »      port: 80«\n      - new.lan»\n"
    ),
}

# Files that the form leaves alone, with a part of the reason.
REFUSALS = [
    (["services:\n  web: &web\n    image: a\n  worker:\n    <<: *web\n"], "anchor"),
    (["x-a: &a {x-ingress: a.lan}\nservices:\n  web:\n    <<: *a\n"], "anchor"),
    (["x-a: &a [a.lan]\nservices:\n  web:\n    x-ingress: *a\n"], "anchor"),
    (["services: {web: {image: a}, worker: {extends: {service: web}}}"], "`worker` extends"),
    (["services: {web: {x-ingress: false}}"], "switched off"),
    (["services: {web: {x-ingress: a.lan}}", "services: {web: {x-ingress: b.lan}}"], "several files"),
    (["services: {web: {image: a}}", "services: {web: !override {image: b}}"], "`!override`"),
    (["services: {db: {image: a}}"], "no stored file"),
    (["services: {web: {image: a}}\n---\nservices: {}"], "cannot read"),
]

ADD_SITE = """async ([texts, hasSites]) => {
  const { addSite } = await import("/assets/lib/ingress.js");
  const files = texts.map((text, n) => ({ name: `${n}.yaml`, text }));
  return addSite(files, "web", "new.lan", hasSites)
    .then(({ name, text }) => `${name}: ${text}`, (error) => error.message);
}"""


def before(marked: str) -> str:
    return "".join(part.rpartition("»")[2] for part in marked.split("«"))


def after(marked: str) -> str:
    return marked.replace("«", "").replace("»", "")


class Edits(FakeAgentTest):
    def test_only_the_site_is_inserted_in_every_style(self) -> None:
        page = self.start(samples.healthy(1, {"shop": {"web": 1}}))
        for style, marked in EDITS.items():
            with self.subTest(style):
                self.assertEqual(page.evaluate(ADD_SITE, [[before(marked)], False]), f"0.yaml: {after(marked)}")
        files = [before(EDITS["block"]), before(EDITS["flow list"])]
        self.assertEqual(page.evaluate(ADD_SITE, [files, True]), f"1.yaml: {after(EDITS['flow list'])}")

    def test_edits_that_would_change_more_are_refused(self) -> None:
        page = self.start(samples.healthy(1, {"shop": {"web": 1}}))
        for files, reason in REFUSALS:
            with self.subTest(files):
                self.assertIn(reason, page.evaluate(ADD_SITE, [files, False]))
        self.assertIn("would replace them", page.evaluate(ADD_SITE, [[before(EDITS["block"])], True]))

    def test_an_app_that_follows_git_has_no_form(self) -> None:
        responses = samples.healthy(1, {"shop": {"web": 1}})
        responses["/v1/git"] = []
        page = self.start(responses, "apps/shop")
        expect(button(page, "Add a site to web")).to_be_visible()
        responses["/v1/git"] = [{"app": "shop"}]
        page.reload()
        expect(button(page, "Scale web")).to_be_visible()
        expect(link(page, "Edit")).to_have_count(0)
        expect(button(page, "Add a site to web")).to_have_count(0)


WIKI = """# Ask before you change this.
x-common: &common
  image: busybox:1
  stop_signal: SIGKILL
  command: sh -c 'echo hello >/tmp/index.html && exec httpd -f -h /tmp'
  deploy: {update_config: {monitor: 1s}}
services:
  web:
    <<: *common  # shared
    expose: [80]«
    x-ingress:
      - wiki.lan
      - {host: plain.lan, port: 80, tls: false, allow: lan}»

  old:
    <<: *common
    labels:
      traefik.http.routers.old.rule: Host(`old.lan`)
      traefik.http.services.old.loadbalancer.server.port: 80
"""


class Sites(LabTest):
    def expect_served(self, scheme: str, port: int, host: str) -> None:
        retry = ["--retry", "60", "--retry-delay", "1", "--retry-all-errors"]
        resolve = ["--resolve", f"{host}:{port}:{lab('addr', 'h2')}", "--noproxy", "*"]
        self.assertEqual(lab("exec", "outside", "curl", "-fsk", *retry, *resolve, f"{scheme}://{host}/"), "hello")

    def begin(self, page: Page, service: str, host: str) -> None:
        button(page, f"Add a site to {service}").click()
        page.get_by_label("Host name").fill(host)

    def test_sites_are_served_and_the_file_keeps_its_comments(self) -> None:
        self.addCleanup(muster, "down", "-p", "wiki")
        self.deploy("wiki", before(WIKI))
        page = self.sign_in("olga", "operator")
        visit(page, "apps/wiki")
        dialog = page.get_by_role("dialog")
        self.begin(page, "web", "https://wiki.lan")
        expect(dialog).to_contain_text("Enter a name such as")
        expect(button(dialog, "Add site")).to_be_disabled()
        page.get_by_label("Host name").fill("wiki.lan")
        expect(button(dialog, "Add site")).to_be_enabled()
        self.assert_accessible(page, "add-site")
        confirm(page, "Adds wiki.lan to x-ingress of web in compose.yaml", "Add site")
        self.expect_served("https", 443, "wiki.lan")

        page.set_viewport_size({"width": PHONE[0], "height": PHONE[1]})
        expect(link(page, "https://wiki.lan")).to_be_visible()
        self.begin(page, "web", "wiki.lan")
        expect(dialog).to_contain_text("already has this site")
        page.get_by_label("Host name").fill("plain.lan")
        page.get_by_label("Container port").fill("80")
        page.get_by_label("Certificate").select_option("false")
        page.get_by_label("Only from private networks").check()
        expect(dialog).to_contain_text("allow: lan")
        self.assert_accessible(page, "add-site")
        confirm(page, "allow: lan", "Add site")
        self.expect_served("http", 80, "plain.lan")

        self.begin(page, "old", "other.lan")
        expect(dialog).to_contain_text("gets its sites from labels")
        expect(button(dialog, "Add site")).to_be_disabled()
        link(dialog, "Open the editor").click()
        expect(heading(page, "Edit wiki")).to_be_visible()
        expect(page.get_by_role("textbox", name="compose.yaml")).to_have_value(after(WIKI))

        visit(page, "apps/wiki")
        self.begin(page, "web", "wrong.lan")
        page.get_by_label("Container port").fill("8080")
        confirm(page, "host: wrong.lan", "Add site")
        visit(page, "sites")
        expect(page.get_by_role("row").filter(has_text="wrong.lan")).to_contain_text("port closed")
        expect(page.get_by_role("row").filter(has_text="plain.lan")).not_to_contain_text("port closed")

    def test_the_agent_checks_the_edit_of_the_file_that_has_the_sites(self) -> None:
        override = self.folder / "compose.override.yaml"
        override.write_text("services: {web: {x-ingress: {host: one.lan, port: 80}}}")
        self.addCleanup(override.unlink)
        self.addCleanup(muster, "down", "-p", "two")
        self.deploy("two", "services: {web: {image: 'busybox:1', command: httpd -f, stop_signal: SIGKILL}}")
        page = self.sign_in("olga", "operator")
        visit(page, "apps/two")
        self.begin(page, "web", "-two-.lan")
        dialog = page.get_by_role("dialog")
        expect(link(dialog, "Open the editor")).to_be_visible()
        expect(button(dialog, "Add site")).to_be_disabled()
        page.get_by_label("Host name").fill("two.lan")
        page.get_by_label("Container port").fill("80")
        confirm(page, "port: 80} to x-ingress of web in compose.override.yaml", "Add site")
        for host in ["one.lan", "two.lan"]:
            expect(link(page, f"https://{host}")).to_be_visible()
