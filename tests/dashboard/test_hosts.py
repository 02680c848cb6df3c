"""Usage, thresholds and reboots of hosts, on a real cluster of two."""

import os
import re

from playwright.sync_api import Page, expect

from .browser import DESKTOP, PHONE, button, card, confirm, link, visit
from .lab import MUSTER, LabTest, lab, muster

NOTES = """services:
  db:
    image: busybox:1
    command: sleep 9999
    stop_signal: SIGKILL
    deploy: {mode: global}
"""
# A disk of h2 that is about 95% full. Its file is in memory, and goes with the host.
DISK = "/run/photos"
FILL = f"""truncate -s 32M {DISK}.img; mkfs.ext4 -qF {DISK}.img; mkdir -p {DISK}; mount -o loop {DISK}.img {DISK}
fallocate -l $(($(df -B1 --output=avail {DISK} | tail -n 1) * 95 / 100)) {DISK}/all"""


class Hosts(LabTest):
    def assert_accessible_at_both_widths(self, page: Page, name: str) -> None:
        for width, height in (PHONE, DESKTOP):
            page.set_viewport_size({"width": width, "height": height})
            self.assert_accessible(page, name)

    def start_h2(self, *variables: str) -> None:
        lab("spawn", "h2", "agent", str(self.folder / "h2.log"), "env", *variables, MUSTER, "agent")

    def test_a_viewer_sees_a_full_disk_and_its_alert_but_cannot_reboot(self) -> None:
        lab("exec", "h2", "sh", "-ec", FILL)
        self.addCleanup(lab, "exec", "h2", "umount", "--lazy", DISK)
        page = self.sign_in("vera", "viewer")
        link(page, "Hosts").click()
        row = card(page, "All hosts").get_by_role("row").filter(has=link(page, "h2"))
        expect(row).to_contain_text(re.compile(r"\d+% of \d+ cores?\d+% of [\d.]+ GiB9\d% of"))
        self.assert_accessible_at_both_widths(page, "hosts-usage")

        link(row, "h2").click()
        expect(card(page, "Whole machine")).to_contain_text(f"Disk {DISK}95% of")
        muster("alert", "add", "disks", "--command", "/bin/cat", "--after", "0", "--disk", "90:0s")
        self.addCleanup(muster, "alert", "rm", "disks")
        self.assert_accessible_at_both_widths(page, "host-usage")
        expect(page.get_by_role("button", name=re.compile("Drain|Reboot"))).to_have_count(0)
        request = "(await import('/assets/lib/api.js')).post('/v1/reboot', {host: 'h2'})"
        self.assertEqual(page.evaluate(f"async () => {request}.catch((error) => error.status)"), 403)

        visit(page, "")
        page.reload()
        expect(card(page, "Status")).to_contain_text(f"Host h2 is low on space on {DISK}")

    def test_an_operator_reboots_a_host_only_with_a_current_plan_and_all_hosts_up(self) -> None:
        # Lab hosts have no init system, so `systemctl` only records its calls. tests/machines has real reboots.
        systemctl, calls = self.folder / "systemctl", self.folder / "calls"
        systemctl.write_text(f'#!/bin/sh\necho "$@" >>{calls}\n')
        systemctl.chmod(0o755)
        calls.touch()
        page = self.sign_in("otto", "operator")
        dialog = page.get_by_role("dialog")

        lab("stop", "h2", "agent")
        try:
            link(page, "Hosts").click()
            expect(card(page, "All hosts")).to_contain_text("unreachable")
            row = card(page, "All hosts").get_by_role("row").filter(has=link(page, "h2"))
            expect(row.get_by_text("unknown")).to_have_count(4)
            link(page, "h1").click()
            button(page, "Reboot").click()
            expect(dialog).to_contain_text("Cannot reboot h1 while host h2 is down")
            expect(button(dialog, "Reboot")).to_be_disabled()
            button(dialog, "Cancel").click()
        finally:
            self.start_h2(f"PATH={self.folder}:{os.environ['PATH']}", f"NOTIFY_SOCKET={self.folder}/notify")

        visit(page, "hosts/h2")
        expect(card(page, "Whole machine")).to_contain_text("Memory")
        button(page, "Reboot").click()
        expect(button(dialog, "Reboot")).to_be_enabled()
        self.deploy("notes", NOTES)
        self.addCleanup(muster, "down", "-p", "notes")
        expect(page.locator("tr", has_text="notes").first).to_contain_text("running")
        button(dialog, "Reboot").click()
        expect(dialog).to_contain_text("The replicas on h2 have changed")
        expect(dialog).to_contain_text("stops with the host")
        self.assert_accessible_at_both_widths(page, "host-reboot")
        self.assertNotIn("reboot", calls.read_text())

        confirm(page, "notes/db", "Reboot")
        self.assertEqual(calls.read_text().split().count("reboot"), 1)
        self.assertRegex(muster("access", "audit"), "otto.*node reboot h2")
