"""Photographs the dashboard of a cluster that runs three examples, on a desktop and on a phone."""

import base64
import tempfile
from pathlib import Path

from playwright.sync_api import Browser, Page, expect, sync_playwright

from ..dashboard.browser import FLAGS, TIMEOUT_MS, card, heading, visit
from ..dashboard.lab import PORT, LabTest, await_dashboard, choose_files, lab, muster, new_link
from .cluster import EXAMPLES, HOSTS

IMAGES = ["postgres:15", "python:3.11-slim", "redis:7", "restic/restic:0.18.1"]
APPS = ["web-redis", "web-addresses", "guestbook-postgres"]
DESKTOP_WIDTH, PHONE_WIDTH, GAP, HEIGHT = 1200, 375, 12, 780


def photograph() -> bytes:
    for app in APPS:
        muster("up", "--yes", folder=EXAMPLES / app)
    muster("dashboard", "enable", "--port", str(PORT))
    await_dashboard()
    with tempfile.TemporaryDirectory() as folder, sync_playwright() as playwright:
        protect(Path(folder))
        expect.set_options(timeout=TIMEOUT_MS)
        browser = playwright.chromium.launch(executable_path=LabTest.program, args=FLAGS)
        desktop = sign_in(browser, DESKTOP_WIDTH)
        expect(card(desktop, "Protection").get_by_text("on", exact=True)).to_have_count(4)
        phone = sign_in(browser, PHONE_WIDTH)
        phone.emulate_media(color_scheme="dark")
        visit(phone, f"apps/{APPS[0]}")
        expect(phone.get_by_text("web/1").first).to_be_visible()
        return side_by_side(browser, [desktop, phone])


def protect(folder: Path) -> None:
    """Sets up everything that the overview would report as missing."""
    (folder / "nas").mkdir()
    for host in HOSTS:
        lab("exec", host, "mount", "--bind", "--mkdir", str(folder / "nas"), "/srv/nas")
    (folder / "password").write_text("only for the picture")
    muster("backup", "set", "/srv/nas", "--password-file", "password", folder=folder)
    muster("backup", "run")
    muster("volume", "protect", "--every", "5m", "--failover", "auto", "--yes")
    muster("alert", "add", "pager", "--command", "/bin/true")
    muster("network", "address", "add", f"{lab('addr', 'h1').rpartition('.')[0]}.200")


def sign_in(browser: Browser, width: int) -> Page:
    page = browser.new_page(viewport={"width": width, "height": HEIGHT}, ignore_https_errors=True)
    choose_files(page, [])
    page.goto(new_link("admin", "operator"))
    expect(heading(page, "Overview")).to_be_visible()
    return page


def side_by_side(browser: Browser, pages: list[Page]) -> bytes:
    images = ""
    for page in pages:
        expect(page.get_by_text("Loading…")).to_have_count(0)
        images += f'<img src="data:image/png;base64,{base64.b64encode(page.screenshot()).decode()}">'
    sheet = browser.new_page(viewport={"width": DESKTOP_WIDTH + GAP + PHONE_WIDTH, "height": HEIGHT})
    sheet.set_content(f'<body style="margin:0;display:flex;gap:{GAP}px">{images}')
    picture: bytes = sheet.screenshot(omit_background=True)
    return picture
