"""The page on a real cluster of two hosts, as people with different roles use it."""

import re

from playwright.sync_api import Page, expect

from .browser import MARKUP, button, card, confirm, heading, link, visit
from .lab import MUSTER, LabTest, await_dashboard, await_line, lab, muster, new_link

# Numbered lines, from h2, so that they continue while the agent of h1 is away.
BLOG = f"""services:
  writer:
    image: busybox:1
    command: [sh, -c, "echo '{MARKUP}'; for n in $$(seq 9999); do echo tick $$n; sleep 1; done"]
    stop_signal: SIGKILL
    volumes: [posts:/posts]
    x-ingress: {{host: blog.internal, port: 80}}
    deploy: {{placement: {{constraints: [node.hostname==h2]}}}}
    healthcheck: {{test: [CMD, "true"], interval: 2s}}
volumes: {{posts: {{}}}}
"""

SHOP = """services:
  web:
    image: busybox:1
    command: [sh, -c, "echo serving version ${VERSION}; exec sleep 9999"]
    stop_signal: SIGKILL
    deploy:
      replicas: 2
      update_config: {parallelism: 1, delay: 3s, monitor: 1s}
"""


class OnCluster(LabTest):
    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.deploy("blog", BLOG)

    def deploy_shop(self, page: Page, version: int, plan: str) -> None:
        page.get_by_role("textbox", name="compose.yaml").fill(SHOP)
        button(page, ".env").click()
        page.get_by_role("textbox", name=".env").fill(f"VERSION={version}")
        button(page, "Review plan").click()
        confirm(page, plan, "Deploy")

    def expect_version(self, page: Page, version: int) -> None:
        expect(page.locator(".page-head").get_by_role("status")).to_have_text("running")
        page.get_by_role("navigation", name="App").get_by_role("link", name="Logs").click()
        expect(page.get_by_role("log").get_by_text(f"serving version {version}")).to_have_count(2)

    def test_a_deployer_deploys_watches_a_rollout_rolls_back_and_opens_a_shell(self) -> None:
        muster("access", "grant", "shop", "anna", "deployer")
        muster("access", "limit", "shop", "--replicas", "3")
        page = self.sign_in("anna", "member")
        expect(page.get_by_text("No apps yet")).to_be_visible()
        expect(link(page, "Hosts")).to_have_count(0)

        link(page, "Deploy an app").click()
        editor = page.get_by_role("textbox", name="compose.yaml")
        editor.fill(SHOP.replace("stop_signal", "stop_singal").replace("${VERSION}", "0"))
        button(page, "Error in line 5").click()
        selected = editor.evaluate("(area) => area.value.slice(area.selectionStart, area.selectionEnd)")
        self.assertIn("stop_singal", selected)
        self.deploy_shop(page, 1, "web/2")
        self.expect_version(page, 1)

        link(page, "Edit").click()
        self.deploy_shop(page, 2, "2 to replace")
        expect(card(page, "web")).to_contain_text("1 of 2 replicas updated")
        self.expect_version(page, 2)

        link(page, "History").click()
        expect(card(page, "Revisions")).to_contain_text("by anna")
        button(page, "Roll back to revision 1").click()
        confirm(page, "2 to replace", "Roll back")
        expect(card(page, "web")).to_contain_text("of 2 replicas updated")
        self.expect_version(page, 1)

        link(page, "Services").click()
        button(page, "Scale web").click()
        page.get_by_role("spinbutton").fill("4")
        expect(page.get_by_role("dialog")).to_contain_text("limit")
        expect(button(page, "Scale")).to_be_disabled()
        page.get_by_role("spinbutton").fill("3")
        confirm(page, "1 to create", "Scale")
        expect(card(page, "web")).to_contain_text("3 of 3 ready")

        link(page, "Shell of shop/web/2").click()
        button(page, "Open shell").click()
        expect(card(page, "Shell in web/2")).to_contain_text("connected")
        page.keyboard.type("echo $((6 * 7)) in $TERM\n")
        expect(page.locator(".xterm-rows")).to_contain_text("42 in xterm")
        self.assert_accessible(page, "shell")
        page.keyboard.press("Shift+Tab")
        expect(button(page, "Close shell")).to_be_focused()
        page.keyboard.press("Tab")
        page.keyboard.type("exit 3\n")
        expect(page.get_by_text("The shell exited with code 3.")).to_be_visible()

        link(page, "Git and access").click()
        expect(card(page, "Limits")).to_contain_text("3 of 3")
        expect(card(page, "Git source")).to_contain_text("does not follow a branch")
        link(page, "Overview").click()
        expect(heading(page, "All is well")).to_be_visible()
        expect(page.get_by_text("blog")).to_have_count(0)
        visit(page, "apps/blog")
        expect(page.get_by_role("alert")).to_contain_text("blog")
        expect(page.get_by_text("writer")).to_have_count(0)

    def test_a_viewer_sees_everything_and_is_offered_no_change(self) -> None:
        page = self.sign_in("ben", "viewer")
        changes = re.compile(r"^(Deploy|Edit|Stop|Remove|Update|Restart|Scale|Roll back|Drain|Shell|Review)")
        views = {
            "": "Replicas ready",
            "apps/blog": "1 of 1 ready",
            "apps/blog/settings": "blog_posts",
            "apps/blog/history": "Revision 1",
            "apps/blog/events": "is healthy",
            "apps/blog/graphs": "Connections",
            "apps/blog/project": "no limit",
            "hosts/h2": "blog/writer/1",
            "sites": "blog.internal",
            "storage": "blog_posts",
            "deploy": "Your role does not allow changes",
            "apps/blog/logs": "tick 1",
        }
        for view, text in views.items():
            visit(page, view)
            expect(page.get_by_role("main")).to_contain_text(text)
            expect(page.get_by_text("Loading…")).to_have_count(0)
            expect(page.get_by_role("alert")).to_have_count(0)
            expect(page.locator("a, button").filter(has_text=changes)).to_have_count(0)
        self.assert_no_markup(page)
        page.get_by_role("searchbox").fill("(<B id=")
        expect(page.get_by_text("No lines yet")).to_be_visible()
        page.get_by_role("searchbox").fill("<B id=")
        expect(page.get_by_role("log").locator("span")).to_have_text([MARKUP])

    def test_a_link_works_once_and_a_session_ends_when_it_is_revoked(self) -> None:
        url = new_link("cleo", "viewer")
        page = self.open(url)
        expect(heading(page, "Overview")).to_be_visible()
        self.assertNotIn("code", page.url)
        second = self.open(url)
        expect(heading(second, "Sign in")).to_be_visible()
        expect(second.get_by_role("alert")).to_contain_text("link")
        page.reload()
        expect(page.get_by_text("blog").first).to_be_visible()
        muster("dashboard", "revoke", "cleo")
        expect(page.get_by_text("Your session has ended.")).to_be_visible()
        expect(page.get_by_text("blog")).to_have_count(0)

    def test_an_operator_signs_in_with_a_certificate_and_drains_a_host(self) -> None:
        laptop = ["env", f"HOME={self.folder}", f"XDG_CONFIG_HOME={self.folder}", MUSTER]
        lab("exec", "outside", *laptop, "context", "add", "lab", muster("access", "invite", "dora"))
        log = self.folder / "dashboard.log"
        log.touch()
        lab("spawn", "outside", "dashboard", str(log), *laptop, "--context", "lab", "dashboard", "--no-open")
        self.addCleanup(lab, "stop", "outside", "dashboard")
        page = self.open(await_line(log, "http://127.0.0.1"))
        expect(page.get_by_role("banner")).to_contain_text("dora")
        link(page, "Hosts").click()
        link(page, "h2").click()
        button(page, "Drain").click()
        confirm(page, "blog/writer/1 stays", "Drain")
        expect(page.locator(".page-head")).to_contain_text("draining")
        button(page, "Activate").click()
        confirm(page, "Activate h2", "Activate")
        expect(button(page, "Drain")).to_be_visible()

    def test_logs_continue_without_gaps_or_repeats_after_the_agent_restarts(self) -> None:
        page = self.sign_in("emil", "viewer")
        visit(page, "apps/blog/logs")
        ticks = page.get_by_role("log").get_by_text("tick")
        expect(ticks.first).to_be_visible()
        lab("stop", "h1", "agent")
        try:
            expect(page.get_by_role("alert")).to_contain_text("Connection lost")
            expect(page.get_by_text(re.compile(r"shows the state at [\d:]+, \d+ s ago"))).to_be_visible()
            last = int(ticks.last.inner_text().split()[1])
            self.assert_accessible(page, "outage")
        finally:
            lab("spawn", "h1", "agent", str(self.folder / "agent.log"), MUSTER, "agent")
            await_dashboard()
        expect(page.get_by_text("Connection lost")).to_have_count(0)
        expect(page.get_by_text(f"tick {last + 3}", exact=True)).to_be_attached()
        numbers = [int(text.split()[1]) for text in ticks.all_inner_texts()]
        self.assertEqual(numbers, list(range(numbers[0], numbers[-1] + 1)))

    def test_the_page_says_what_it_cannot_see_while_the_cluster_is_split(self) -> None:
        page = self.sign_in("finn", "viewer")
        lab("partition", "h1", "h2")
        try:
            expect(page.get_by_text("h1 reaches 1 of 2 hosts")).to_be_visible()
            expect(card(page, "Status")).to_contain_text("Host h2 does not answer")
            visit(page, "apps/blog")
            expect(card(page, "writer")).to_contain_text("0 of 1 ready")
            expect(card(page, "writer").get_by_text("healthy", exact=True)).to_have_count(0)
            self.assert_accessible(page, "split")
        finally:
            lab("rejoin", "h1", "h2")
        expect(page.get_by_text("h1 reaches")).to_have_count(0)
        expect(card(page, "writer")).to_contain_text("1 of 1 ready")

    def test_the_first_view_does_not_load_the_terminal_or_the_highlighter(self) -> None:
        page = self.sign_in("gus", "viewer")
        expect(page.locator(".tiles")).to_contain_text("blog")
        loaded = page.evaluate("performance.getEntriesByType('resource').map((entry) => entry.name)")
        self.assertTrue(any("main.js" in name for name in loaded), loaded)
        self.assertEqual([name for name in loaded if "xterm" in name or "prism" in name], [])
