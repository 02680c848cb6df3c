"""The lab that `MUSTER_LAB_NAME` names, with a cluster of the program `MUSTER`, and a browser that reaches it."""

import os
import subprocess
import tempfile
import time
from pathlib import Path
from typing import ClassVar
from urllib.parse import urlsplit

from playwright.sync_api import Page, expect

from .browser import PAGE, REPOSITORY, TIMEOUT_MS, BrowserTest, heading

LAB = REPOSITORY / "tests/lab/lab.sh"
MUSTER = os.environ.get("MUSTER", str(REPOSITORY / "target/debug/muster"))
PORT = 7443


def lab(*arguments: str, folder: Path | None = None) -> str:
    ended = subprocess.run([LAB, *arguments], cwd=folder, capture_output=True, text=True, timeout=180)
    if ended.returncode:
        raise AssertionError(f"`lab.sh {' '.join(arguments)}` failed: {ended.stderr}")
    return ended.stdout.strip()


def muster(*arguments: str, folder: Path | None = None) -> str:
    return lab("exec", "h1", MUSTER, *arguments, folder=folder)


def new_link(name: str, role: str) -> str:
    return muster("dashboard", "link", name, "--role", role)


def curl(*arguments: str) -> str:
    return lab("exec", "outside", "curl", "--fail", "--no-progress-meter", "--insecure", "--noproxy", "*", *arguments)


def await_url(*arguments: str) -> None:
    curl("--retry", str(TIMEOUT_MS // 1000), "--retry-delay", "1", "--retry-all-errors", *arguments)


def await_dashboard() -> None:
    """Waits until h1 serves the page."""
    await_url(f"https://{lab('addr', 'h1')}:{PORT}/")


def await_line(file: Path, start: str) -> str:
    deadline = time.monotonic() + TIMEOUT_MS / 1000
    while not (found := [line for line in file.read_text().splitlines() if line.startswith(start)]):
        assert time.monotonic() < deadline, f"no line starts with `{start}`: {file.read_text()}"
        time.sleep(0.1)
    return found[0]


def choose_files(page: Page, other_sites: list[str]) -> None:
    """Loads scripts and styles from disk if `MUSTER_PAGE_FROM_DISK` is set."""
    if os.environ.get("MUSTER_PAGE_FROM_DISK"):
        page.route(
            lambda url: urlsplit(url).path.startswith("/assets/") and urlsplit(url).netloc not in other_sites,
            lambda route: route.fulfill(path=PAGE / urlsplit(route.request.url).path[8:]),
        )


class LabTest(BrowserTest):
    program = str(Path(__file__).with_name("chromium.sh"))
    folder: ClassVar[Path]

    @classmethod
    def setUpClass(cls) -> None:
        temporary = tempfile.TemporaryDirectory()
        cls.addClassCleanup(temporary.cleanup)
        cls.folder = Path(temporary.name)
        muster("dashboard", "enable", "--port", str(PORT))
        await_dashboard()
        super().setUpClass()

    @classmethod
    def deploy(cls, app: str, text: str) -> None:
        (cls.folder / "compose.yaml").write_text(text)
        muster("up", "--yes", "--detach", "-p", app, folder=cls.folder)

    def prepare(self, page: Page) -> None:
        choose_files(page, self.other_sites)

    def sign_in(self, name: str, role: str) -> Page:
        page = self.open(new_link(name, role))
        expect(heading(page, "Overview")).to_be_visible()
        return page
