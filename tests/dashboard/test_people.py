"""People, their roles, sessions and tokens, single sign-on, and the command that adds a host, on a real cluster."""

import json
import re

from playwright.sync_api import Locator, Page, expect

from .browser import DESKTOP, PHONE, button, card, confirm, heading, link, visit
from .lab import MUSTER, PORT, LabTest, lab, muster
from .providers import NodeProvider

SLEEPER = "services: {web: {image: 'busybox:1', command: sleep 1d, stop_signal: SIGKILL}}"


def row(page: Page, title: str, text: str) -> Locator:
    return card(page, title).get_by_role("row").filter(has_text=text)


def members(app: str) -> dict[str, str]:
    found: dict[str, str] = json.loads(muster("access", "show", app, "--json"))["members"]
    return found


def grant(page: Page, name: str, app: str, role: str) -> None:
    button(page, "Grant a role").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Name").fill(name)
    dialog.get_by_label(re.compile(r"^\s*App")).select_option(app)
    dialog.get_by_label("Role").select_option(role)
    confirm(page, f"{name} becomes {role} in {app}", "Grant")


class People(LabTest):
    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        for app in ["shop", "blog"]:
            cls.deploy(app, SLEEPER)

    def people(self, name: str, role: str) -> Page:
        page = self.sign_in(name, role)
        link(page, "People").click()
        expect(card(page, "Roles in apps")).to_be_visible()
        return page

    def laptop(self, *arguments: str) -> str:
        """Runs muster on a machine outside the cluster."""
        home = [f"HOME={self.folder}", f"XDG_CONFIG_HOME={self.folder}"]
        return lab("exec", "outside", "env", *home, MUSTER, *arguments)

    def assert_accessible_at_both_widths(self, page: Page, name: str) -> None:
        for width, height in [PHONE, DESKTOP]:
            page.set_viewport_size({"width": width, "height": height})
            self.assert_accessible(page, name)

    def test_an_invited_person_gets_a_role_and_is_removed(self) -> None:
        page = self.people("olga", "operator")
        expect(button(page, "Remove olga")).to_have_count(0)
        button(page, "Invite").click()
        dialog = page.get_by_role("dialog")
        dialog.get_by_label("Name").fill("anna b")
        expect(dialog).to_contain_text("Use at most 63 letters")
        expect(button(dialog, "Invite")).to_be_disabled()
        dialog.get_by_label("Name").fill("anna")
        dialog.get_by_label("Role").select_option("member")
        confirm(page, "anna gets the role member", "Invite")
        expect(row(page, "Tokens", "invites anna as member")).to_be_visible()
        self.assert_accessible_at_both_widths(page, "people")
        for command in card(page, "Everybody").locator("pre").inner_text().split(" && "):
            self.laptop(*command.split()[1:])
        grant(page, "anna", "shop", "deployer")
        self.assertEqual(self.laptop("access", "apps", "--quiet"), "shop")

        expect(row(page, "Everybody", "anna")).to_contain_text("command line")
        expect(row(page, "Roles in apps", "anna")).to_be_visible()
        button(page, "Remove anna").click()
        confirm(page, "roles in shop are revoked", "Remove")
        expect(row(page, "Everybody", "anna")).to_have_count(0)
        self.assertNotIn("anna", members("shop"))
        self.assertRaises(AssertionError, self.laptop, "access", "apps")

    def test_an_admin_manages_one_project_until_removed(self) -> None:
        muster("access", "grant", "blog", "adam", "admin")
        muster("access", "grant", "shop", "adam", "viewer")
        page = self.people("adam", "member")
        expect(card(page, "Tokens")).to_have_count(0)
        expect(button(page, "Revoke the role of adam in shop")).to_have_count(0)
        grant(page, "ben", "blog", "viewer")
        self.assertEqual(members("blog")["ben"], "viewer")
        visit(page, "apps/blog/project")
        expect(card(page, "Members")).to_be_visible()
        button(page, "Revoke the role of ben in blog").click()
        confirm(page, "ben loses the role viewer", "Revoke")
        self.assertNotIn("ben", members("blog"))

        operator = self.people("olga", "operator")
        button(operator, "Remove adam").click()
        confirm(operator, "roles in blog, shop are revoked", "Remove")
        expect(page.get_by_text("Your session has ended.")).to_be_visible()
        self.assertNotIn("adam", members("blog") | members("shop"))

    def test_a_viewer_reads_and_an_operator_revokes_tokens_and_sessions(self) -> None:
        muster("access", "token", "create", "-p", "shop")
        muster("access", "token", "create")
        viewer = self.people("vera", "viewer")
        expect(row(viewer, "Tokens", "shop-ci deploys shop")).to_be_visible()
        expect(row(viewer, "Everybody", "vera")).to_contain_text("browser session")
        expect(row(viewer, "Everybody", "shop-ci")).to_have_count(0)
        expect(viewer.get_by_role("main").get_by_role("button")).to_have_count(0)

        page = self.people("olga", "operator")
        for purpose in ["shop-ci deploys shop", "lets 1 host join"]:
            row(page, "Tokens", purpose).get_by_role("button").click()
            confirm(page, purpose, "Revoke")
            expect(row(page, "Tokens", purpose)).to_have_count(0)
        self.assertEqual(muster("access", "token", "ls", "--quiet"), "")
        button(page, "Sign out vera").click()
        confirm(page, "all sessions and links of vera", "Sign out")
        expect(viewer.get_by_text("Your session has ended.")).to_be_visible()

    def test_single_sign_on_is_set_up_for_an_account_and_turned_off(self) -> None:
        url = f"https://{lab('addr', 'h1')}:{PORT}/"
        provider = NodeProvider(self.folder, url)
        type(self).other_sites = [provider.site]
        self.addCleanup(provider.stop)
        provider.set_up()
        page = self.people("olga", "operator")
        button(page, "Set up").click()
        dialog = page.get_by_role("dialog")
        expect(dialog).to_contain_text(f"redirect URI {url}")
        dialog.get_by_label("Issuer").fill(f"{provider.issuer}/wrong")
        dialog.get_by_label("Client ID").fill(provider.client_id)
        dialog.get_by_label("Client secret").fill(provider.secret)
        dialog.get_by_label("Groups").fill("family=boss")
        expect(dialog).to_contain_text("Write groups as")
        dialog.get_by_label("Groups").fill("")
        button(dialog, "Save").click()
        expect(dialog.get_by_role("alert")).to_contain_text("openid-configuration")
        dialog.get_by_label("Issuer").fill(provider.issuer)
        expect(button(dialog, "Save")).to_be_enabled()
        self.assert_accessible_at_both_widths(page, "provider")
        confirm(page, "can sign in", "Save")
        # Without a new secret, the old one stays.
        button(page, "Change").click()
        dialog.get_by_label("Groups").fill("family=viewer")
        confirm(page, "group family signs in as viewer", "Save")

        button(page, "Allow an account").click()
        dialog.get_by_label("Name").fill("uwe")
        dialog.get_by_label("Subject").fill(provider.subject("uwe"))
        confirm(page, "signs in as uwe with the role viewer", "Allow")
        uwe = self.open(url)
        uwe.get_by_role("button", name="Sign in with").click()
        provider.log_in(uwe, "uwe")
        expect(heading(uwe, "Overview")).to_be_visible()
        expect(row(page, "Everybody", "uwe")).to_contain_text("single sign-on")
        self.assert_accessible_at_both_widths(page, "accounts")

        button(page, "Remove uwe").click()
        confirm(page, "stays blocked", "Remove")
        expect(uwe.get_by_text("Your session has ended.")).to_be_visible()
        button(page, "Allow uwe again").click()
        confirm(page, "signs in as uwe", "Allow")
        expect(row(page, "Single sign-on", "uwe")).to_contain_text("allowed")
        # Now without a session.
        button(page, "Remove uwe").click()
        confirm(page, "stays blocked", "Remove")
        expect(row(page, "Single sign-on", "uwe")).to_contain_text("blocked")
        button(page, "Turn off").click()
        confirm(page, "keep working", "Turn off")
        expect(button(page, "Set up")).to_be_visible()

    def test_hosts_show_the_command_that_adds_one_and_no_measured_zone(self) -> None:
        page = self.sign_in("olga", "operator")
        visit(page, "hosts")
        button(page, "Add a host").click()
        page.get_by_label("SSH login").fill("two words")
        expect(card(page, "Add a host").get_by_role("alert")).to_contain_text("USER@HOST")
        page.get_by_label("SSH login").fill("admin@server4")
        expect(card(page, "Add a host")).to_contain_text("muster host add --install-docker admin@server4")
        self.assert_accessible_at_both_widths(page, "add-host")
        link(page, "h2").first.click()
        expect(heading(page, "h2")).to_be_visible()
        expect(card(page, "Details")).to_contain_text("Address")
        expect(card(page, "Details")).not_to_contain_text("Zone")
