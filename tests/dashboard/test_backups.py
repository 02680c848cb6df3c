"""Backups and restores against a fake agent: failures that a lab cannot produce on demand. Needs no lab."""

from playwright.sync_api import expect

from . import samples
from .browser import DESKTOP, MARKUP, PHONE, button, card, heading, link, visit
from .fake_agent import Download, FakeAgentTest, Refusal

BACKUPS = "/v1/volumes/backups"
FOLDER = {"kind": "folder", "entries": [{"name": "a", "kind": "file", "size": 4, "modified": 0}], "truncated": False}
FILE = {"kind": "file", "size": 4, "modified": 0, "text": None, "truncated": False}
TAR = b"x" * 512 + bytes(1024)


class Backups(FakeAgentTest):
    def test_each_failure_and_an_unfinished_restore_need_attention(self) -> None:
        responses = samples.backed_up()
        fine = responses[BACKUPS]
        page = self.start(responses)
        expect(heading(page, "All is well")).to_be_visible()
        link(page, "Storage").click()
        expect(card(page, "Backups").get_by_role("row", name="shop")).to_contain_text("3 days ago")
        expect(card(page, "Backups")).to_contain_text("every 30 days")
        failures: dict[str, samples.Json] = {
            "definition of shop failed": {"apps": [{**fine["apps"][0], "failure": MARKUP}]},
            "test restore of shop failed": {"apps": [{**fine["apps"][0], "tested": None, "test_failure": MARKUP}]},
            "restore of shop is unfinished": {
                "settings": None,
                "apps": [{"app": "shop", "unfinished_restore": MARKUP}],
            },
            "settings failed": {"settings_failure": MARKUP},
        }
        for title, changed in failures.items():
            responses[BACKUPS] = {**fine, **changed}
            visit(page, "")
            page.reload()
            expect(heading(page, "1 problem needs attention")).to_be_visible()
            page.get_by_role("link", name=title).click()
            expect(card(page, "Backups")).to_contain_text(MARKUP)
            self.assert_no_markup(page)
            self.assert_accessible(page, f"storage-{title.replace(' ', '-')}")

    def test_a_plan_with_problems_cannot_be_confirmed_and_only_a_choice_sets_at(self) -> None:
        responses = samples.backed_up()
        older, _, newer, _ = responses[f"{BACKUPS}/snapshots"]
        volume = {"volume": "shop_data", "host": "h1", "snapshot": newer, "replaces": True, "sets_aside": True}
        plan = {"volumes": [{**volume, "earlier": [older], "doubt": MARKUP}], "without": []}
        responses[f"{BACKUPS}/restore"] = {**plan, "problems": [{"message": "`shop_logs` has no backup", "hint": None}]}
        page = self.start(responses, "storage")
        button(page, "Restore shop_data").click()
        dialog = page.get_by_role("dialog")
        expect(dialog).to_contain_text("shop_logs has no backup")
        expect(button(dialog, "Restore")).to_be_disabled()
        expect(page.get_by_role("table", name="Plan").get_by_role("cell").last).to_have_text("2")
        expect(page.get_by_role("table", name="Earlier backups").get_by_role("cell").last).to_have_text("900")
        self.assert_no_markup(page)
        for width, height in [PHONE, DESKTOP]:
            page.set_viewport_size({"width": width, "height": height})
            self.assert_accessible(page, "restore-refused")

        responses[f"{BACKUPS}/restore"] = plan
        for name, index in [("Backup", 1), ("Data", 1), ("Backup", 2), ("Backup", 0)]:
            with page.expect_response(f"**{BACKUPS}/restore"):
                page.get_by_role("combobox", name=name).select_option(index=index)
            expect(button(dialog, "Restore")).to_be_enabled()
            expect(dialog).to_contain_text("shop_data is doubtful")
        expect(page.get_by_role("combobox", name="Backup").get_by_role("option")).to_have_count(3)
        whole = {"app": "shop", "dry_run": True}
        single = {**whole, "volume": "shop_data"}
        earlier = {"at": "2026-09-21T14:13:20.000Z", "until": older["at"]}
        requests = [single, {**single, "at": newer["id"]}, whole, {**whole, **earlier}, whole]
        self.assertEqual(self.agent.bodies(f"{BACKUPS}/restore"), requests)

    def test_only_a_complete_download_is_saved(self) -> None:
        responses = samples.backed_up()
        page = self.start(responses)
        saved: list[str] = []
        page.on("download", lambda download: saved.append(download.suggested_filename))
        for path, content, whole, label in [
            ("docs", FOLDER, TAR, "Download as .tar"),
            ("a", FILE, b"text", "Download"),
        ]:
            responses[f"{BACKUPS}/browse"] = content
            visit(page, f"backups/shop_data?path={path}")
            # The second one is what a proxy may make of an aborted response.
            for broken in [Download(whole, is_aborted=True), Download(whole[:-1]), Refusal(503, "nothing was saved")]:
                responses[f"{BACKUPS}/download"] = broken
                with page.expect_response(f"**{BACKUPS}/download"):
                    button(page, label).click()
                expect(button(page, label)).to_be_enabled()
                expect(page.get_by_role("alert")).to_contain_text("nothing was saved", ignore_case=True)
            responses[f"{BACKUPS}/download"] = Download(whole)
            with page.expect_download() as started:
                button(page, label).click()
            self.assertEqual(started.value.path().read_bytes(), whole)
            expect(page.get_by_role("alert")).to_have_count(0)
        self.assertEqual(saved, ["docs.tar", "a"])

    def test_files_of_a_removed_app_are_listed_but_not_restored_in_place(self) -> None:
        responses = samples.backed_up()
        responses.update({"/v1/apps": [], f"{BACKUPS}/browse": FILE})
        page = self.start(responses, "backups")
        expect(page.get_by_role("rowheader")).to_have_text(["shop_data", "shop_index"])
        self.assert_accessible(page, "backups")
        visit(page, "backups/shop_data/eeee?path=a")
        link(page, "newest one").click()
        expect(button(page, "Download")).to_be_visible()
        expect(button(page, "Restore in place")).to_have_count(0)
        page.set_viewport_size({"width": PHONE[0], "height": PHONE[1]})
        self.assert_accessible(page, "backup-file")
        self.assertEqual(self.agent.bodies(f"{BACKUPS}/browse"), [{"snapshot": "c" * 64, "path": "a"}])
