"""Backups, restores, moves and the file browser, on a real cluster of two hosts with restic."""

import hashlib
import re
import tarfile
import time
from typing import Any

from playwright.sync_api import Download, Locator, Page, expect

from .browser import DESKTOP, MARKUP, PHONE, REPOSITORY, TIMEOUT_MS, button, card, confirm, link, visit
from .lab import LabTest, lab, muster

ALBUM = """services:
  web: {image: "busybox:1", command: sleep 1d, stop_signal: SIGKILL, volumes: ["photos:/photos", "index:/index"]}
volumes: {photos: {}, index: {}}
"""
# The host path locks the service for members.
WIKI = """services:
  web: {image: "busybox:1", command: sleep 1d, stop_signal: SIGKILL, volumes: ["./pages:/pages", "keys:/keys"]}
volumes: {keys: {}}
"""
DIARY = """services:
  web:
    image: busybox:1
    command: sleep 1d
    stop_signal: SIGKILL
    volumes: [days:/days]
    deploy: {placement: {constraints: [node.hostname==h2]}}
volumes: {days: {}}
"""
FILES = f"""cd /photos && mkdir 'trip #1?' && echo '{MARKUP}' >'trip #1?/page.html' && touch empty &&
head -c 2500000 /dev/urandom >beach.jpg && ln -s /etc outside && mkfifo pipe"""
REQUEST = """async ([path, body]) => {
  const { send } = await import("/assets/lib/api.js");
  return send("POST", path, body).then((response) => response.text(), (error) => `${error.status} ${error.message}`);
}"""


def shell(line: str, app: str = "album") -> str:
    """Runs a command in an app as soon as that is running."""
    deadline = time.monotonic() + TIMEOUT_MS / 1000
    while not muster("ps", "-p", app, "--quiet", "--status", "running"):
        assert time.monotonic() < deadline, muster("ps", "-p", app, "--all")
        time.sleep(0.2)
    return muster("exec", "-T", "-p", app, "web", "sh", "-c", line)


def request(page: Page, path: str, **body: Any) -> str:
    """Sends a request that the page does not offer. Returns the response, or the status with the error."""
    return str(page.evaluate(REQUEST, [f"/v1/volumes/{path}", body]))


def last_task(page: Page) -> Locator:
    return card(page, "Activity").get_by_role("listitem").first


class Storage(LabTest):
    """Each test leaves `album` running on h2, and h1 serves the page."""

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        muster("host", "drain", "h1")
        try:
            cls.deploy("album", ALBUM)
            shell(FILES)
        finally:
            muster("host", "activate", "h1")
        for name in ["pages", "nas"]:
            (cls.folder / name).mkdir()
        (cls.folder / "pages/home.md").write_text("Welcome home")
        cls.deploy("wiki", WIKI)
        for app in ["album", "wiki"]:
            cls.addClassCleanup(muster, "down", "-p", app, "--volumes")
        (cls.folder / "pass").write_text("a b c")
        muster("backup", "set", str(cls.folder / "nas"), "--password-file", "pass", "--no-schedule", folder=cls.folder)
        cls.addClassCleanup(muster, "backup", "off")
        weaken_key = str(REPOSITORY / "tests/cluster/support/restic_key.py")
        lab("exec", "outside", "python3", weaken_key, "nas", "pass", folder=cls.folder)

    def storage(self, name: str = "olga", role: str = "operator", size: tuple[int, int] = DESKTOP) -> Page:
        page = self.sign_in(name, role)
        page.set_viewport_size({"width": size[0], "height": size[1]})
        link(page, "Storage").click()
        expect(card(page, "Volumes")).to_contain_text("album_photos")
        return page

    def check_widths(self, page: Page, name: str) -> None:
        for width, height in [PHONE, DESKTOP]:
            page.set_viewport_size({"width": width, "height": height})
            self.assert_accessible(page, name)

    def await_task(self, page: Page, title: str, state: str = "done") -> None:
        task = last_task(page)
        expect(task).to_contain_text(title)
        expect(task.get_by_role("status")).not_to_have_text("running")
        self.assertEqual(task.get_by_role("status").inner_text(), state, task.inner_text())

    def confirm_and_close(self, page: Page, plan: str, verb: str) -> None:
        """Closes the tab while the task cannot have ended."""
        lab("stop", "h2", "dockerd", "STOP")
        try:
            confirm(page, plan, verb)
            expect(last_task(page).get_by_role("status")).to_have_text("running")
            page.close()
        finally:
            lab("stop", "h2", "dockerd", "CONT")

    def test_a_restore_brings_back_the_backup_that_its_plan_showed(self) -> None:
        def notes() -> list[str]:
            return shell("cat /photos/note /index/note").split()

        page = self.storage()
        shell("echo first | tee /photos/note /index/note")
        button(page, "Back up now").click()
        confirm(page, "removes old backups", "Back up")
        self.await_task(page, "Backup of all apps")
        button(page, "Restore album_photos").click()
        expect(page.get_by_role("dialog")).to_contain_text("1 volume will be replaced")
        self.assert_accessible(page, "storage-restore")
        shell("echo second | tee /photos/note /index/note")
        muster("backup", "run", "album")
        self.confirm_and_close(page, "kept as a local copy for 7 days", "Restore")

        page = self.storage(size=PHONE)
        self.await_task(page, "Restore of album_photos")
        self.assertEqual(notes(), ["first", "second"])
        shell("echo third >/photos/note")
        button(page, "Restore album_index").click()
        page.get_by_role("combobox", name="Data").select_option(label="All volumes of album")
        page.get_by_role("combobox", name="Backup").select_option(index=2)
        expect(page.get_by_role("dialog")).to_contain_text("2 volumes will be replaced")
        self.assert_accessible(page, "storage-restore")
        confirm(page, "album_photos", "Restore")
        self.await_task(page, "album_index")
        self.assertEqual(notes(), ["first", "first"])
        expect(card(page, "Copies and other volumes")).to_contain_text("deleted in")
        self.check_widths(page, "storage-restored")

        unseen: dict[str, list[str]] = {"volumes": [], "without": []}
        request(page, "tasks/start", action="restore", request={"app": "album"}, expected=unseen)
        self.await_task(page, "plan is out of date", "failed")
        self.assertEqual(notes(), ["first", "first"])

    def deploy_with_files(self, app: str, line: str) -> None:
        self.deploy(app, DIARY)
        self.addCleanup(muster, "down", "-p", app, "--volumes")
        shell(f"cd /days && {line}", app)
        muster("backup", "run", app)

    def test_a_doubtful_backup_is_only_offered_once_it_is_chosen(self) -> None:
        self.deploy_with_files("journal", "for n in $(seq 200); do echo day $n >$n; done")
        shell("cd /days && rm ?? ???", "journal")
        muster("backup", "run", "journal")
        page = self.storage()
        button(page, "Restore journal_days").click()
        dialog, backup = page.get_by_role("dialog"), page.get_by_role("combobox", name="Backup")
        for data in ["All volumes of journal", "Only this volume"]:
            page.get_by_role("combobox", name="Data").select_option(label=data)
            expect(page.get_by_role("table", name="Plan").get_by_role("cell").last).to_have_text("9")
            expect(page.get_by_role("table", name="Earlier backups").get_by_role("cell").last).to_have_text("200")
            expect(button(dialog, "Restore")).to_be_disabled()
            expect(dialog).to_contain_text(re.compile("journal_days is doubtful.*Choose an earlier backup above"))
            self.assert_accessible(page, "storage-doubtful")
            backup.select_option(index=1)
            expect(button(dialog, "Restore")).to_be_enabled()
        backup.select_option(index=2)
        expect(page.get_by_role("table", name="Plan").get_by_role("cell").last).to_have_text("200")
        confirm(page, "will be replaced", "Restore")
        self.await_task(page, "Restore of journal_days")
        self.assertEqual(shell("ls /days | wc -l", "journal"), "200")

        muster("backup", "check", "journal")
        saved_and_tested = card(page, "Backups").get_by_role("row", name="journal").get_by_role("cell")
        expect(saved_and_tested).to_contain_text([" ago", " ago"])

    def test_files_of_an_earlier_backup_are_downloaded_and_restored_in_place(self) -> None:
        def days() -> list[str]:
            return shell("cd /days && cat 'may #1?/a' 'may #1?/b' june", "diary").split()

        def save(label: str) -> Download:
            with page.expect_download() as started:
                button(page, label).click()
            return started.value

        self.deploy_with_files("diary", "mkdir 'may #1?' && echo old | tee 'may #1?/a' 'may #1?/b' june")
        shell("cd /days && echo new | tee 'may #1?/a' 'may #1?/b' 'may #1?/c' june", "diary")
        muster("backup", "run", "diary")
        page = self.storage()
        link(page, "Browse backups").click()
        link(card(page, "Volumes in the repository"), "diary_days").click()
        link(page, "may #1?/").click()
        expect(page.get_by_role("rowheader")).to_have_text(["a", "b", "c"])
        page.get_by_role("combobox", name="Backup").select_option(index=1)
        expect(page.get_by_role("rowheader")).to_have_text(["a", "b"])
        self.check_widths(page, "backup-folder")
        archive = save("Download as .tar")
        self.assertEqual(archive.suggested_filename, "may #1_.tar")
        with tarfile.open(archive.path()) as tar:
            self.assertEqual(tar.getnames(), ["a", "b"])

        page.get_by_role("searchbox").fill("A")
        expect(page.get_by_role("rowheader")).to_have_text(["a"])
        link(page, "a").click()
        self.assertEqual(save("Download").path().read_text(), "old\n")
        button(page, "Restore in place").click()
        self.check_widths(page, "backup-restore-file")
        confirm(page, "may #1?/a in diary_days will be replaced", "Restore")
        expect(page.get_by_text("what it replaced is in volume")).to_be_visible()
        self.assertEqual(days(), ["old", "new", "new"])

        shell("rm -r /days/may*", "diary")
        link(page, "may #1?").click()
        expect(page.get_by_role("rowheader")).to_have_text(["a", "b"])
        button(page, "Restore in place").click()
        confirm(page, "may #1? in diary_days", "Restore")
        self.assertEqual(days(), ["old", "old", "new"])

    def test_a_download_from_a_damaged_backup_fails_and_saves_nothing(self) -> None:
        known = set(self.folder.glob("nas/data/*/*"))
        self.deploy_with_files("scans", "head -c 12000000 /dev/urandom >scan")
        pack = max(set(self.folder.glob("nas/data/*/*")) - known, key=lambda file: file.stat().st_size)
        content = pack.read_bytes()
        self.addCleanup(pack.write_bytes, content)
        # Near the end, so that the response has begun when restic fails.
        at = len(content) - 100_000
        pack.write_bytes(content[:at] + bytes(64) + content[at + 64 :])
        page = self.storage()
        saved: list[Download] = []
        page.on("download", lambda download: saved.append(download))
        visit(page, "storage/scans_days/h2?path=scan")
        link(page, "Open in backups").click()
        expect(card(page, "Files")).to_contain_text("Files in backups have no preview")
        button(page, "Download").click()
        expect(page.get_by_role("alert")).to_contain_text("nothing was saved")
        self.assertEqual(saved, [])

    def test_a_move_takes_the_data_along_and_outlasts_its_tab(self) -> None:
        def files_on(host: str) -> str:
            container = lab("exec", host, "docker", "ps", "--quiet", "--filter", "name=album-web")
            return lab("exec", host, "docker", "exec", container, "md5sum", "/photos/beach.jpg", "/index/place")

        shell("echo there >/index/place")
        before = files_on("h2")
        page = self.storage()
        button(page, "Move album_photos").click()
        expect(page.get_by_role("dialog")).to_contain_text("album_index, album_photos from h2 to h1")
        self.assert_accessible(page, "storage-move")
        self.confirm_and_close(page, "web/1", "Move")

        page = self.storage(size=PHONE)
        self.await_task(page, "Move of album_photos to h1")
        self.assertEqual(files_on("h1"), before)
        shell("echo back >/index/place")
        before = files_on("h1")
        row = page.get_by_role("row").filter(has=page.get_by_role("cell", name="h1", exact=True))
        button(row, "Move album_photos").click()
        expect(page.get_by_role("dialog")).to_contain_text("unused copy of album_photos on h2 will be replaced")
        self.assert_accessible(page, "storage-move")
        confirm(page, "from h1 to h2", "Move")
        self.await_task(page, "Move of album_photos to h2")
        self.assertEqual(files_on("h2"), before)

    def test_files_of_a_stopped_app_on_another_host_are_listed_previewed_and_downloaded(self) -> None:
        checksum = shell("sha256sum /photos/beach.jpg").split()[0]
        muster("stop", "-p", "album")
        self.addCleanup(muster, "start", "-p", "album")
        page = self.storage()
        link(card(page, "Volumes"), "album_photos").click()
        expect(page.get_by_role("row").filter(has_text="outside")).to_contain_text("symbolic link")
        self.check_widths(page, "storage-folder")
        link(page, "trip #1?/").click()
        link(page, "page.html").click()
        self.assert_no_markup(page)
        self.check_widths(page, "storage-file")

        link(page, "Files").click()
        page.get_by_role("searchbox").fill("JPG")
        expect(page.get_by_role("rowheader")).to_have_text(["beach.jpg"])
        link(page, "beach.jpg").click()
        expect(card(page, "Files")).to_contain_text("not a text file")
        with page.expect_download() as started:
            button(page, "Download").click()
        self.assertEqual(started.value.suggested_filename, "beach.jpg")
        self.assertEqual(hashlib.sha256(started.value.path().read_bytes()).hexdigest(), checksum)
        self.assertIn("volume download album_photos:/beach.jpg on h2", muster("access", "audit", "--json"))

        bound = ["-o", "type=none", "-o", "o=bind", "-o", f"device={self.folder}"]
        lab("exec", "h2", "docker", "volume", "create", *bound, "bound")
        for view, error in {
            "album_photos/h2?path=outside/hostname": "links are not followed",
            "album_photos/h2?path=../..": "Invalid path",
            "album_photos/h2?path=pipe": "socket, pipe or device",
            "bound/h2": "driver options",
            f"{str(self.folder).replace('/', '%2F')}/h1": "does not exist on this host",
        }.items():
            visit(page, f"storage/{view}")
            expect(page.get_by_role("alert")).to_contain_text(error)

        visit(page, "storage")
        link(page, str(self.folder / "pages")).click()
        link(page, "home.md").click()
        expect(page.get_by_role("group", name="Preview")).to_have_text("Welcome home")

    def test_only_those_who_may_enter_a_service_read_its_files(self) -> None:
        def check_denied(volume: str, host: str, reason: str) -> None:
            for path in ["browse", "download"]:
                self.assertRegex(request(page, path, volume=volume, host=host), f"^403 .*{reason}")

        page = self.storage("vera", "viewer")
        expect(link(page, "album_photos").or_(button(page, "Move album_photos"))).to_have_count(0)
        check_denied("album_photos", "h2", "viewer")
        expect(link(page, "Browse backups")).to_have_count(0)
        for path in ["browse", "download", "restore/files"]:
            self.assertRegex(request(page, f"backups/{path}", app="album", snapshot="abcd"), "^403 .*viewer")

        muster("access", "grant", "album", "mia", "deployer")
        muster("access", "grant", "wiki", "mia", "viewer")
        page = self.storage("mia", "member")
        expect(page.get_by_role("main").get_by_role("button")).to_have_count(0)
        link(card(page, "Volumes"), "album_photos").click()
        expect(link(page, "beach.jpg")).to_be_visible()
        check_denied("wiki_keys", "h1", "may not read")
        muster("access", "grant", "wiki", "mia", "admin")
        check_denied("wiki_keys", "h1", "may not read")
        check_denied(str(self.folder / "pages"), "h1", "may not read")
