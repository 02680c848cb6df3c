"""Time ranges and downloads of logs: removed containers on a real cluster, and broken streams from a fake agent."""

import json
import os
import re
from collections.abc import Iterator
from pathlib import Path

from playwright.sync_api import Page, expect

from . import samples
from .browser import MARKUP, PHONE, button, visit
from .fake_agent import Download, FakeAgentTest, Stream
from .lab import LabTest, lab, muster
from .samples import Json

# Hosts keep the output of an earlier run.
APP = f"diary{os.getpid()}"
DIARY = """services:
  writer:
    image: busybox:1
    command: [sh, -c, "echo 'first of VERSION'; seq LINES; echo 'last of VERSION'; exec sleep 9999"]
    stop_signal: SIGKILL
    deploy: {mode: global, update_config: {monitor: 1s}}
"""


def download(page: Page) -> tuple[str, list[str]]:
    """Returns the name and the lines of the file."""
    with page.expect_download() as started:
        button(page, "Download").click()
    return started.value.suggested_filename, Path(started.value.path()).read_text().splitlines()


def texts(lines: list[str]) -> list[str]:
    return [line.partition(" | ")[2] for line in lines]


def choose_time(page: Page, label: str) -> None:
    page.get_by_role("combobox", name="Time").select_option(label=label)


class OnCluster(LabTest):
    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.addClassCleanup(muster, "down", "-p", APP)
        for version, n_lines in [("old", "3000"), ("new", "1")]:
            (cls.folder / "compose.yaml").write_text(DIARY.replace("VERSION", version).replace("LINES", n_lines))
            muster("up", "--yes", "--wait", "-p", APP, folder=cls.folder)

    def logs(self) -> Page:
        page = self.sign_in("vera", "viewer")
        visit(page, f"apps/{APP}/logs")
        expect(page.get_by_role("log").get_by_text("last of new")).to_have_count(2)
        return page

    def test_a_time_range_shows_and_downloads_the_lines_of_replaced_containers(self) -> None:
        page = self.logs()
        log = page.get_by_role("log")
        expect(log.get_by_text("of old")).to_have_count(0)
        choose_time(page, "Last hour")
        expect(log.get_by_text("last of old").first).to_be_attached()
        expect(page.get_by_text("Only the last 1,000 lines are shown here.")).to_be_visible()
        name, lines = download(page)
        self.assertRegex(name, rf"^{APP}-[\dT-]+Z\.log$")
        printed = muster("logs", "-p", APP, "--since", "1h", "--no-log-prefix").splitlines()
        self.assertEqual(len(printed), 2 * (3002 + 3))
        self.assertEqual(sorted(texts(lines)), sorted(printed))
        stamps = [line.split()[0] for line in lines]
        self.assertEqual(stamps, sorted(stamps))

        page.get_by_role("searchbox").fill("FIRST of")
        found = ["first of old"] * 2 + ["first of new"] * 2
        expect(log.locator("span")).to_have_text(found)
        self.assertEqual(texts(download(page)[1]), found)
        choose_time(page, "Custom")
        expect(log.locator("span")).to_have_text(found)
        self.assert_accessible(page, "logs-range")
        page.set_viewport_size({"width": PHONE[0], "height": PHONE[1]})
        self.assert_accessible(page, "logs-range")
        page.get_by_label("To", exact=True).fill(page.get_by_label("From", exact=True).input_value())
        expect(page.get_by_text("No lines found")).to_be_visible()
        choose_time(page, "Live")
        expect(log.locator("span")).to_have_text(["first of new"] * 2)

    def test_a_download_without_a_host_says_so_in_its_name_and_first_line(self) -> None:
        page = self.logs()
        lab("partition", "h1", "h2")
        try:
            expect(page.get_by_text("h1 reaches 1 of 2 hosts")).to_be_visible()
            choose_time(page, "Last hour")
            expect(page.get_by_role("log").get_by_text("last of old")).to_have_count(1)
            expect(page.get_by_text("No answer from h2, so some lines may be missing.")).to_be_visible()
            name, lines = download(page)
            expect(page.get_by_role("alert")).to_contain_text("No answer from h2")
        finally:
            lab("rejoin", "h1", "h2")
        self.assertRegex(name, r"-incomplete\.log$")
        self.assertRegex(lines[0], "^# INCOMPLETE: no answer from h2")
        self.assertEqual(len(lines), 1 + 3002 + 3)
        expect(page.get_by_text("h1 reaches")).to_have_count(0)


def encoded(items: list[Json]) -> bytes:
    return "".join(f"{json.dumps(item)}\n" for item in items).encode()


class WithFakeAgent(FakeAgentTest):
    def test_a_range_includes_its_last_minute_and_an_inverted_one_is_refused(self) -> None:
        # One line a minute.
        lines = [samples.log_line(600_000 * n, f"{n} {MARKUP}") for n in range(4)]
        responses = {**samples.troubled("broken"), "/v1/logs": Download(encoded(lines))}
        page = self.start(responses, "apps/shop/logs")
        local = "(at) => new Date(at * 1000).toLocaleString('sv').slice(0, 16).replace(' ', 'T')"
        first, second = (page.evaluate(local, 1_700_000_000 + 60 * n) for n in range(2))
        choose_time(page, "Custom")
        page.get_by_label("To", exact=True).fill(second)
        expect(page.get_by_role("alert")).to_have_text("The start is after the end.")
        expect(button(page, "Download")).to_be_disabled()
        page.get_by_label("From", exact=True).fill(first)
        expected = [f"{n} {MARKUP}" for n in range(2)]
        expect(page.get_by_role("log").locator("span")).to_have_text(expected)
        self.assert_no_markup(page)
        self.assertEqual(texts(download(page)[1]), expected)
        self.assertEqual(self.agent.bodies("/v1/logs")[-1]["since"], 1_700_000_000 // 60 * 60)

    def test_a_download_that_ends_early_saves_nothing(self) -> None:
        lines = [samples.log_line(n, f"line {n}") for n in range(3)]
        whole = encoded(lines)
        responses = {**samples.troubled("broken"), "/v1/logs": Download(whole)}
        page = self.start(responses, "apps/shop/logs")
        choose_time(page, "Last hour")
        expect(page.get_by_role("log").locator("span")).to_have_count(3)
        saved: list[str] = []
        page.on("download", lambda file: saved.append(file.suggested_filename))
        # The request for the last line of each container succeeds.
        page.route(
            "**/v1/logs",
            lambda route: (
                route.fulfill(body=encoded(lines[-1:]))
                if '"tail":1}' in (route.request.post_data or "")
                else route.continue_()
            ),
        )
        stopping = {"error": {"kind": "cluster", "message": "the agent is stopping"}}
        for response, cause in [
            (Download(whole, is_aborted=True), ": the connection broke"),
            (Download(encoded([*lines, stopping])), ": the agent is stopping"),
            (Download(whole[:-9]), ": the connection broke"),
            (Download(encoded(lines[:2])), ""),
        ]:
            responses["/v1/logs"] = response
            button(page, "Download").click()
            expect(page.get_by_role("alert")).to_have_text(re.compile(f"so nothing was saved{cause}Try again"))
        responses["/v1/logs"] = Download(whole)
        self.assertEqual(len(download(page)[1]), 3)
        self.assertEqual(len(saved), 1)

        responses["/v1/logs"] = Download(whole, is_aborted=True)
        button(page, "Refresh").click()
        expect(page.get_by_role("alert")).to_have_text("The connection broke")
        expect(page.get_by_role("log").locator("span")).to_have_count(0)

    def test_a_download_is_cancelled_or_refused_if_it_is_too_large(self) -> None:
        def endless() -> Iterator[list[Json]]:
            while not self.agent.stopping.is_set():
                yield [samples.log_line(0, "x" * 60_000)]

        responses = samples.troubled("broken")
        page = self.start(responses, "apps/shop/logs")
        expect(page.get_by_role("log")).to_contain_text(MARKUP)
        # The sample stream stays open.
        button(page, "Download").click()
        with page.expect_event("requestfailed", lambda request: request.url.endswith("/v1/logs")):
            button(page, "Cancel download").click()
        expect(page.get_by_role("alert")).to_have_count(0)

        responses["/v1/logs"] = Stream(endless)
        page.route("**/v1/logs", lambda route: route.fulfill(body=""), times=1)
        button(page, "Download").click()
        expect(page.get_by_role("alert")).to_contain_text("larger than 100 MiB, so nothing was saved")
