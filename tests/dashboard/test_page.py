"""The page against a fake agent: every view, rare states and heavy load. Needs no lab."""

import itertools
import re
import time
from collections.abc import Iterator

from playwright.sync_api import expect

from . import samples
from .browser import DESKTOP, MARKUP, PHONE, THEMES, button, card, confirm, heading, link, visit
from .fake_agent import FakeAgentTest, Refusal, Stream
from .samples import Json

# Each view, and a text that shows it has loaded.
VIEWS = {
    "": MARKUP,
    "apps": "update paused",
    "apps/shop": MARKUP,
    "apps/shop/logs": MARKUP,
    "apps/shop/graphs": "CPU as a table",
    "apps/shop/events": MARKUP,
    "apps/shop/history": MARKUP,
    "apps/shop/shell": "Open shell",
    "apps/shop/project": MARKUP,
    "updates": "Newer images",
    "git": MARKUP,
    "hosts": "CPU as a table",
    "hosts/h1": MARKUP,
    "sites": MARKUP,
    "storage": MARKUP,
    "events": MARKUP,
}

SET_HIDDEN = """(hidden) => {
  Object.defineProperty(document, "hidden", { value: hidden, configurable: true });
  document.dispatchEvent(new Event("visibilitychange"));
}"""
WATCH_TASKS = """() => {
  window.longest = 0;
  const note = (list) => { longest = Math.max(longest, ...list.getEntries().map((task) => task.duration)) };
  new PerformanceObserver(note).observe({ type: "longtask" });
}"""

# The lowest contrast of the editor's colours, on its background and on the mark of a problem.
LOWEST_CONTRAST = """() => {
  const canvas = new OffscreenCanvas(1, 1).getContext("2d", { willReadFrequently: true });
  const luminance = (...layers) => {
    for (canvas.fillStyle of layers) canvas.fillRect(0, 0, 1, 1);
    const linear = (value) => (value <= 0.04045 ? value / 12.92 : ((value + 0.055) / 1.055) ** 2.4);
    const [red, green, blue] = [...canvas.getImageData(0, 0, 1, 1).data].map((byte) => linear(byte / 255));
    return 0.2126 * red + 0.7152 * green + 0.0722 * blue + 0.05;
  };
  const [card, mark] = [".card", ".mark"].map((name) => getComputedStyle(document.querySelector(name)).backgroundColor);
  const texts = [...document.querySelectorAll(".colours span")].map((span) => luminance(getComputedStyle(span).color));
  const ratios = [luminance(card), luminance(card, mark)].flatMap((a) => texts.map((b) => Math.max(a / b, b / a)));
  return Math.min(...ratios);
}"""
COLOURED = f"""# {MARKUP}
services:
  web: &web
    image: "shop-web:1.5"
    init: true
    cpus: 2
    command: wget http://shop/#top &amp;{" --quiet" * 30} end
"""


class WithFakeAgent(FakeAgentTest):
    def check_all_views(self, size: tuple[int, int]) -> None:
        page = self.start(samples.troubled(MARKUP), size=size)
        for view, text in VIEWS.items():
            # From an empty view, so that the text of the previous one does not count.
            visit(page, "nowhere")
            expect(heading(page, "Page not found")).to_be_visible()
            visit(page, view)
            expect(page.get_by_text(text).first).to_be_visible()
            if text == MARKUP:
                self.assert_no_markup(page)
            self.assert_accessible(page, view or "overview")
        self.agent.responses["/v1/git"] = []
        visit(page, "deploy/shop")
        page.get_by_role("textbox", name="compose.yaml").fill("services:\n  web:\n    image: shop-web:1.5\n")
        self.assert_no_markup(page)
        self.assert_accessible(page, "deploy")
        button(page, "Review plan").click()
        expect(page.get_by_role("dialog")).to_contain_text("1 to replace")
        self.assert_accessible(page, "plan")
        page.keyboard.press("Escape")
        button(page, "Sign out").click()
        expect(heading(page, "Sign in")).to_be_visible()
        self.assert_accessible(page, "sign-in")

    def test_all_views_are_accessible_and_show_markup_as_text_on_a_desktop(self) -> None:
        self.check_all_views(DESKTOP)

    def test_all_views_are_accessible_and_show_markup_as_text_on_a_phone(self) -> None:
        self.check_all_views(PHONE)

    def test_all_is_only_well_while_everything_is_known(self) -> None:
        responses = samples.healthy(3, {"shop": {"web": 3}})
        page = self.start(responses)
        expect(heading(page, "All is well")).to_be_visible()
        responses["/v1/nodes"] = Refusal(503, "the agent is busy")
        expect(heading(page, "Status unknown")).to_be_visible()
        visit(page, "hosts")
        expect(page.get_by_text(re.compile(r"Last updated \d+ s ago: the agent is busy"))).to_be_visible()
        expect(link(page, "h3")).to_be_visible()

    def test_newer_images_are_listed_and_checked_on_request(self) -> None:
        responses = samples.troubled("broken")
        page = self.start(responses, "updates")
        images = card(page, "Newer images")
        expect(images.get_by_role("row", name="shop/db")).to_contain_text("new digest, 17.1 (major)")
        expect(images).to_contain_text("1 service has not been checked")
        responses["/v1/images/outdated"] = {"policy": {}, "services": []}
        button(page, "Check now").click()
        expect(images).to_contain_text("No newer images are known")

    def test_a_service_is_scaled_with_the_keyboard_alone(self) -> None:
        page = self.start(samples.troubled("broken"), "apps/shop")
        expect(heading(page, "shop")).to_be_focused()
        expect(button(page, "Scale db")).to_be_visible()
        for _ in range(40):
            page.keyboard.press("Tab")
            if page.evaluate("document.activeElement.ariaLabel") == "Scale db":
                break
        page.keyboard.press("Enter")
        expect(page.get_by_role("spinbutton")).to_be_focused()
        page.keyboard.press("Control+A")
        page.keyboard.type("-1")
        expect(page.get_by_role("dialog")).to_contain_text("Enter a whole number")
        expect(button(page, "Scale")).to_be_disabled()
        page.keyboard.press("Control+A")
        page.keyboard.type("2")
        expect(button(page, "Scale")).to_be_enabled()
        page.keyboard.press("Enter")
        expect(page.get_by_text("Revision 3 of shop is stored on 2 hosts")).to_be_visible()
        expect(button(page, "Scale db")).to_be_focused()
        request = {"action": "scale", "service": "db", "replicas": 2, "expected": "b" * 64}
        self.assertEqual(self.agent.bodies("/v1/apps/shop/apply"), [request])

    def test_an_outdated_plan_is_replaced_and_a_refused_one_cannot_be_confirmed(self) -> None:
        responses = samples.troubled("broken")
        page = self.start(responses, "apps/shop")
        button(page, "Restart all").click()
        expect(button(page, "Restart")).to_be_enabled()
        responses["/v1/apps/shop/apply"] = Refusal(409, "the app has changed")
        responses["/v1/apps/shop/preview"]["plan"]["refusals"] = [{"message": "port 80 is in use", "hint": None}]
        button(page, "Restart").click()
        expect(page.get_by_role("dialog")).to_contain_text("Nothing was changed")
        expect(page.get_by_role("dialog")).to_contain_text("Port 80 is in use")
        expect(button(page, "Restart")).to_be_disabled()

    def test_the_commit_that_was_reviewed_is_approved(self) -> None:
        page = self.start(samples.troubled("Add a cart"))
        button(page, "Show all 7").click()
        page.get_by_role("link", name="shop is waiting for approval").click()
        button(page, "Review commit").click()
        confirm(page, "1 to replace", "Approve")
        self.assertEqual(self.agent.bodies("/v1/apps/shop/git/approve"), [{"commit": "c" * 40}])

    def test_a_draft_outlives_an_expired_session_but_its_variables_do_not(self) -> None:
        responses = samples.troubled("broken")
        responses["/v1/git"] = []
        page = self.start(responses, "deploy/shop")
        page.get_by_role("textbox", name="compose.yaml").fill("services: {}")
        button(page, ".env").click()
        page.get_by_role("textbox", name=".env").fill("PASSWORD=hunter2")
        responses["/v1/apps/shop/preview"], preview = Refusal(401, "expired"), responses["/v1/apps/shop/preview"]
        expect(page.get_by_text("Your session has ended.")).to_be_visible()
        self.assertNotRegex(page.evaluate("JSON.stringify([localStorage, sessionStorage])"), "token|hunter2")
        responses["/v1/apps/shop/preview"] = preview
        page.get_by_label("One-time link").fill(self.agent.link)
        button(page, "Sign in").click()
        link(page, "Deploy an app").click()
        expect(page.get_by_role("textbox", name="compose.yaml")).to_have_value("services: {}")

    def test_the_editor_colours_its_text_and_works_without_colours(self) -> None:
        page = self.start({**samples.troubled("broken"), "/v1/git": []}, "apps/shop")
        expect(link(page, "Edit")).to_be_visible()
        self.assertFalse(page.evaluate("'Prism' in window"))
        link(page, "Edit").click()
        editor, colours = page.get_by_role("textbox", name="compose.yaml"), page.locator(".colours")
        editor.fill(COLOURED)
        expect(colours.locator(".syntax-key")).to_have_text(["services", "web", "image", "init", "cpus", "command"])
        expect(colours.locator(".syntax-comment")).to_have_text([f"# {MARKUP}"])
        self.assertEqual(colours.text_content(), COLOURED)
        self.assert_no_markup(page)
        expect(page.locator(".mark")).to_be_visible()
        for theme in THEMES:
            page.emulate_media(color_scheme=theme)
            self.assertGreaterEqual(page.evaluate(LOWEST_CONTRAST), 4.5, theme)
        for width, height in [DESKTOP, PHONE]:
            page.set_viewport_size({"width": width, "height": height})
            expect(colours).to_have_css("font", editor.evaluate("(area) => getComputedStyle(area).font"))
            self.assertEqual(colours.bounding_box(), editor.bounding_box())
        editor.evaluate("(area) => { area.scrollLeft = 200 }")
        expect(colours.locator("> div")).to_have_css("translate", "-200px")

        # One event, as for a paste. `fill` inserts line by line, which takes minutes on a busy machine.
        paste = "(area, text) => { area.value = text; area.dispatchEvent(new Event('input', { bubbles: true })) }"
        editor.evaluate(paste, "# a long file\n" * 4000)
        expect(colours).to_be_hidden()
        expect(editor).not_to_have_css("color", "rgba(0, 0, 0, 0)")
        button(page, ".env").click()
        page.get_by_role("textbox", name=".env").fill("NAME=value")
        expect(colours.locator(".syntax-key")).to_have_text("NAME")

        page.route("**/prism.js", lambda route: route.abort())
        with page.expect_event("requestfailed", lambda request: request.url.endswith("/prism.js")):
            page.reload()
        editor.fill(COLOURED)
        expect(card(page, "Checks")).to_contain_text("No errors")
        expect(editor).not_to_have_css("color", "rgba(0, 0, 0, 0)")

    def test_a_phone_shows_the_content_first_and_the_actions_on_request(self) -> None:
        page = self.start(samples.healthy(2, {"shop": {"web": 2}}), "apps/shop/logs", PHONE)
        expect(page.get_by_role("log")).to_contain_text(MARKUP)
        self.assertLess(page.get_by_role("log").evaluate("(log) => log.getBoundingClientRect().top"), 260)
        expect(link(page, "Shell")).to_be_in_viewport(ratio=1)
        expect(button(page, "Remove")).to_be_hidden()
        self.assert_accessible(page, "phone-logs")
        button(page, "Actions").click()
        expect(button(page, "Remove")).to_be_visible()
        self.assert_accessible(page, "phone-actions")
        visit(page, "apps/shop/history")
        expect(button(page, "Remove")).to_be_hidden()
        expect(link(page, "History")).to_be_in_viewport(ratio=1)
        page.set_viewport_size({"width": 320, "height": 568})
        for section in page.get_by_role("navigation", name="Main").get_by_role("link").all():
            expect(section).to_be_in_viewport(ratio=1)
            self.assertTrue(section.evaluate("(link) => link.scrollWidth <= link.clientWidth"))

    def test_a_hidden_tab_makes_no_requests_and_resumes_without_repeating_lines(self) -> None:
        responses = samples.troubled("broken")
        lines = [samples.log_line(n, f"line {n}") for n in range(3)]
        responses["/v1/logs"] = Stream(lambda: [lines])
        page = self.start(responses)
        page.clock.install()
        page.reload()
        visit(page, "apps/shop/logs")
        expect(page.get_by_role("log")).to_contain_text("line 2")
        with page.expect_event("requestfailed", lambda request: request.url.endswith("/v1/logs")):
            page.evaluate(SET_HIDDEN, True)
        page.evaluate(
            "() => { const real = fetch; window.asked = []; fetch = (...a) => asked.push(a[0]) && real(...a) }"
        )
        page.clock.run_for(30_000)
        self.assertEqual(page.evaluate("asked"), [])
        lines.append(samples.log_line(3, "line 3"))
        page.evaluate(SET_HIDDEN, False)
        expect(page.get_by_role("log").locator("span")).to_have_text([f"line {n}" for n in range(4)])
        self.assertIn("c1", self.agent.bodies("/v1/logs")[-1]["resume"])

    def test_50_hosts_1000_replicas_and_a_flood_of_logs_keep_the_page_small(self) -> None:
        def flood() -> Iterator[list[Json]]:
            """Yields 10,000 lines a second."""
            began = time.monotonic()
            for batch in itertools.count():
                if self.agent.stopping.wait(max(0, began + batch / 20 - time.monotonic())):
                    return
                yield [samples.log_line(n, f"request {n} {'x' * 80}") for n in range(500 * batch, 500 * (batch + 1))]

        responses = samples.healthy(50, {"shop": {"web": 900}, **{f"app{n}": {"web": 5} for n in range(20)}})
        responses["/v1/apps/shop"]["replicas"][-1].update(phase="failed", ready=False)
        responses["/v1/logs"] = Stream(flood)
        page = self.start(responses)
        page.evaluate(WATCH_TASKS)
        expect(page.get_by_role("link", name="Replicas ready")).to_contain_text("of 1,000")
        link(page, "Hosts").click()
        expect(card(page, "All hosts").get_by_role("rowheader")).to_have_count(50)
        expect(page.get_by_text("and 45 with less")).to_have_count(4)
        visit(page, "apps/shop")
        expect(page.get_by_text("Showing 50 of 900")).to_be_visible()
        expect(page.get_by_role("rowheader").first).to_have_text("web/900")

        link(page, "Logs").click()
        log = page.get_by_role("log")
        expect(log.locator("span").last).to_have_text(re.compile(r"request ([5-9]\d{4}|\d{6,}) "))
        longest = page.evaluate("longest")
        button(page, "Pause").click()
        expect(button(page, "Resume")).to_be_visible()
        rows = log.locator("> div").all_inner_texts()
        self.assertEqual(len(rows), 1000)
        # Every gap is marked with its exact size.
        following = None
        for row in rows:
            if skipped := re.fullmatch(r"([\d,]+) lines? skipped", row):
                following = following and following + int(skipped[1].replace(",", ""))
            else:
                number = int(row.split("request ")[1].split()[0])
                self.assertIn(following, (None, number))
                following = number + 1
        self.assertTrue(any(row.endswith("skipped") for row in rows))
        print(f"figure: longest task with 1,000 replicas and 10,000 lines a second: {longest:.0f} ms (0: under 50)")
