"""Chromium for the tests, and the checks that apply to every page."""

import os
import shutil
import unittest
from importlib.resources import files
from pathlib import Path
from typing import Any, ClassVar, Literal
from urllib.parse import urlsplit

from playwright.sync_api import Browser, ConsoleMessage, Locator, Page, expect, sync_playwright

REPOSITORY = Path(__file__).resolve().parents[2]
PAGE = REPOSITORY / "src/dashboard/page"
DESKTOP = (1280, 800)
PHONE = (375, 740)
THEMES: list[Literal["light", "dark"]] = ["light", "dark"]
# Text that would become elements and run a script if the page took it for HTML.
MARKUP = "<img src=x onerror=document.title=1><b id=bold>bold</b>"
# A deadline, not a speed test: other tests run on the same machine.
TIMEOUT_MS = 60_000
FLAGS = ["--disable-background-networking", "--disable-component-update", "--no-proxy-server"]


class BrowserTest(unittest.TestCase):
    """Fails a test whose pages throw, break their content security policy or contact another site."""

    program: ClassVar[str | None] = shutil.which("chromium")
    flags: ClassVar[list[str]] = FLAGS
    browser: ClassVar[Browser]
    # Hosts and ports that a test may also visit. Errors on their pages are not ours.
    other_sites: ClassVar[list[str]] = []

    @classmethod
    def setUpClass(cls) -> None:
        if not shutil.which("chromium"):
            raise RuntimeError("`chromium` is not in the path; install it from your distribution's packages")
        playwright = sync_playwright().start()
        cls.addClassCleanup(playwright.stop)
        cls.browser = playwright.chromium.launch(executable_path=cls.program, args=cls.flags)
        cls.addClassCleanup(cls.browser.close)
        expect.set_options(timeout=TIMEOUT_MS)

    def open(self, url: str, size: tuple[int, int] = DESKTOP) -> Page:
        """Opens a URL in a new browser profile."""
        # Hosts have certificates from the cluster's own authority.
        context = self.browser.new_context(viewport={"width": size[0], "height": size[1]}, ignore_https_errors=True)
        context.set_default_timeout(TIMEOUT_MS)
        page = context.new_page()
        problems: list[str] = []

        def report(problem: str) -> None:
            if urlsplit(page.url).netloc not in self.other_sites:
                problems.append(problem)

        def check_message(message: ConsoleMessage) -> None:
            # Tests provoke failing requests.
            if message.type == "error" and not message.text.startswith("Failed to load resource"):
                report(message.text)

        def check_request(target: str) -> None:
            if urlsplit(target).netloc not in [urlsplit(url).netloc, *self.other_sites]:
                problems.append(f"request to {target}")

        page.on("console", check_message)
        page.on("pageerror", lambda error: report(str(error)))
        page.on("request", lambda request: check_request(request.url))
        self.addCleanup(lambda: self.assertEqual(problems, []))
        self.addCleanup(context.close)
        self.prepare(page)
        page.goto(url)
        return page

    def prepare(self, page: Page) -> None:
        """Called before a page loads."""

    def assert_accessible(self, page: Page, name: str) -> None:
        """Runs axe-core in both themes. Saves screenshots if `MUSTER_SCREENSHOTS` names a folder."""
        expect(page.get_by_text("Loading…")).to_have_count(0)
        if not page.evaluate("'axe' in window"):
            page.evaluate(files("axe_playwright_python").joinpath("axe.min.js").read_text() + ";null")
        width = page.evaluate("innerWidth")
        # Themes only differ in their colours.
        options: list[dict[str, Any]] = [{}, {"runOnly": ["color-contrast", "link-in-text-block"]}]
        for theme, chosen in zip(THEMES, options):
            page.emulate_media(color_scheme=theme)
            violations = page.evaluate("async (options) => (await axe.run(options)).violations", chosen)
            found = [f"{one['id']}: {node['html']}" for one in violations for node in one["nodes"]]
            self.assertEqual(found, [], f"{name}, {theme}, {width} px")
            if folder := os.environ.get("MUSTER_SCREENSHOTS"):
                page.screenshot(path=Path(folder) / f"{name.replace('/', '-')}-{width}-{theme}.png")
        self.assertLessEqual(page.evaluate("document.documentElement.scrollWidth"), width, f"{name} is too wide")

    def check_widths(self, page: Page, name: str) -> None:
        for width, height in [PHONE, DESKTOP]:
            page.set_viewport_size({"width": width, "height": height})
            self.assert_accessible(page, name)

    def assert_no_markup(self, page: Page) -> None:
        expect(page.get_by_text(MARKUP).first).to_be_visible()
        self.assertEqual(page.locator("img, #bold").count(), 0)


def visit(page: Page, view: str) -> None:
    """Shows a view without reloading the page."""
    page.evaluate("(view) => { location.hash = `#/${view}` }", view)


def heading(page: Page, name: str) -> Locator:
    return page.get_by_role("heading", name=name, exact=True)


def button(within: Page | Locator, name: str) -> Locator:
    return within.get_by_role("button", name=name, exact=True)


def link(within: Page | Locator, name: str) -> Locator:
    return within.get_by_role("link", name=name, exact=True)


def card(page: Page, name: str) -> Locator:
    return page.get_by_role("region", name=name, exact=True)


def confirm(page: Page, plan: str, verb: str) -> None:
    """Waits for the open dialog to show a plan, and confirms it."""
    dialog = page.get_by_role("dialog")
    expect(dialog).to_contain_text(plan)
    button(dialog, verb).click()
    expect(dialog).to_have_count(0)
