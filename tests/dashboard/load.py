"""Measures the dashboard for `make bench FIGURES=dashboard`. Prints a name and a value on each line."""

import os
import statistics
import time
from pathlib import Path

from playwright.sync_api import Page, expect

from .browser import visit
from .lab import LabTest, lab, new_link
from .test_cluster import BLOG

SECONDS = 60
VIEWS = ["", "", "", "", "apps", "apps/blog", "apps/blog/logs", "apps/blog/graphs", "hosts", "events"]
ROUNDS = 9

# Notes when the overview first shows an app, in milliseconds since the navigation began.
WATCH_FIRST_VIEW = """window.firstView = new Promise((resolve) => {
  const check = () => document.querySelector(".tiles a") && requestAnimationFrame(() => resolve(performance.now()));
  new MutationObserver(check).observe(document, { childList: true, subtree: true });
})"""


def cpu_seconds(pid: str) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def cpu_percent(page: Page) -> float:
    pid = lab("pid", "h1", "agent")
    used, began = cpu_seconds(pid), time.monotonic()
    # Unlike `sleep`, this keeps handling the events of the browser.
    page.wait_for_timeout(1000 * SECONDS)
    return 100 * (cpu_seconds(pid) - used) / (time.monotonic() - began)


def first_view_ms(page: Page) -> float:
    expect(page.locator(".tiles")).to_contain_text("blog")
    return float(page.evaluate("firstView"))


class Load(LabTest):
    def test_figures(self) -> None:
        self.deploy("blog", BLOG)
        blank = self.browser.new_page()
        print(f"cpu_without_pages {cpu_percent(blank):.1f}")
        self.measure_first_view()
        for n, view in enumerate(VIEWS):
            page = self.sign_in(f"person{n}", "viewer")
            visit(page, view)
            expect(page.locator(".card").first).to_be_visible()
        print(f"cpu_with_pages {cpu_percent(blank):.1f}")

    def measure_first_view(self) -> None:
        times: dict[str, list[float]] = {"new_window": [], "open_tab": [], "reload": []}
        for _ in range(ROUNDS):
            for name in ("new_window", "open_tab"):
                # A new profile has no cache, no connection and no session.
                page = self.browser.new_page(ignore_https_errors=True)
                page.add_init_script(WATCH_FIRST_VIEW)
                if name == "open_tab":
                    # Chromium is still starting the processes of the window, on the same cores as the hosts.
                    page.wait_for_timeout(1000)
                page.goto(new_link(name, "viewer"))
                times[name].append(first_view_ms(page))
                page.reload()
                times["reload"].append(first_view_ms(page))
                page.close()
        for name, each in times.items():
            print(f"{name} {statistics.median(each):.0f}")
