"""Prints the CPU usage of an agent with ten open pages. A measurement that `make test` does not run."""

import os
import time
from pathlib import Path

from playwright.sync_api import Page, expect

from .browser import visit
from .lab import LabTest, lab
from .test_cluster import BLOG

SECONDS = 60
VIEWS = ["", "", "", "", "apps", "apps/blog", "apps/blog/logs", "apps/blog/graphs", "hosts", "events"]


def cpu_seconds(pid: str) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def measure(what: str, page: Page) -> None:
    pid = lab("pid", "h1", "agent")
    used, began = cpu_seconds(pid), time.monotonic()
    # Unlike `sleep`, this keeps handling the events of the browser.
    page.wait_for_timeout(1000 * SECONDS)
    print(f"figure: agent {what}: {100 * (cpu_seconds(pid) - used) / (time.monotonic() - began):.1f} % of a core")


class Load(LabTest):
    def test_ten_pages(self) -> None:
        self.deploy("blog", BLOG)
        blank = self.browser.new_page()
        measure("without pages", blank)
        for n, view in enumerate(VIEWS):
            page = self.sign_in(f"person{n}", "viewer")
            visit(page, view)
            expect(page.locator(".card").first).to_be_visible()
        measure(f"with {len(VIEWS)} pages", blank)
