"""Sign-in with OpenID Connect, on a real cluster with Gitea and with `oidc-provider`. Each needs a new one."""

import json
import time
from typing import Any, ClassVar

from playwright.sync_api import Page, expect

from .browser import button, heading
from .lab import MUSTER, PORT, LabTest, lab, muster
from .providers import Gitea, NodeProvider, Provider

EXCHANGE = """async (body) => {
  const headers = { "Content-Type": "application/json" };
  return (await fetch("/v1/session/oidc", { method: "POST", headers, body })).status;
}"""


class Shared:
    """Hides its class from `unittest`, which would run it without a provider."""

    class SignIn(LabTest):
        kind: ClassVar[type[Provider]]
        provider: ClassVar[Provider]
        url: ClassVar[str]

        @classmethod
        def setUpClass(cls) -> None:
            super().setUpClass()
            cls.url = f"https://{lab('addr', 'h1')}:{PORT}/"
            provider = cls.provider = cls.kind(cls.folder, cls.url)
            cls.other_sites = [provider.site]
            cls.addClassCleanup(provider.stop)
            provider.set_up()
            (cls.folder / "secret").write_text(f"{provider.secret}\n")
            client = ["--client-id", provider.client_id, "--client-secret-file", str(cls.folder / "secret")]
            muster("dashboard", "enable", "--oidc", provider.issuer, *client, "--group", "family=viewer")
            cls.addClassCleanup(muster, "dashboard", "enable", "--oidc", "none")
            muster("dashboard", "allow", "anna", provider.subject("anna"), "--role", "operator")

        def log_in(self, account: str) -> Page:
            page = self.open(self.url)
            page.get_by_role("button", name="Sign in with").click()
            self.provider.log_in(page, account)
            page.wait_for_url(f"{self.url}**")
            return page

        def assert_signed_in(self, page: Page, name: str, role: str) -> None:
            expect(heading(page, "Overview").or_(heading(page, "Sign in"))).to_be_visible()
            self.assertEqual(page.locator("h1").inner_text(), "Overview", page.locator("main").inner_text())
            expect(page.locator(".person")).to_contain_text(f"{name}{role}")
            self.assertNotIn("code=", page.url)

        def assert_refused(self, page: Page, reason: str) -> None:
            expect(heading(page, "Overview").or_(page.get_by_role("alert")).first).to_be_visible()
            self.assertRegex(page.locator("main").inner_text(), reason)
            expect(heading(page, "Sign in")).to_be_visible()
            self.assertIsNone(page.evaluate("localStorage.getItem('muster.token')"))

        def test_a_bound_account_gets_its_role_and_is_in_the_audit_log(self) -> None:
            page = self.log_in("anna")
            self.assert_signed_in(page, "anna", "operator")
            self.assertIn("anna", muster("dashboard", "sessions"))
            self.assertRegex(muster("access", "audit", "--tail", "3"), "anna.*sign")
            button(page, "Sign out").click()
            expect(page.get_by_role("button", name="Sign in with")).to_be_visible()
            self.check_widths(page, "sign-in")

        def test_a_group_gives_its_role_until_the_person_is_revoked(self) -> None:
            page = self.log_in("gina")
            self.assert_signed_in(page, "gina", "viewer")
            muster("dashboard", "revoke", "gina")
            expect(heading(page, "Sign in")).to_be_visible()
            self.assert_refused(self.log_in("gina"), "was revoked")

        def test_a_group_member_gets_no_name_that_is_in_use_or_revoked(self) -> None:
            muster("dashboard", "link", "carl")
            self.assert_refused(self.log_in("carl"), "already in use")
            muster("dashboard", "revoke", "carl")
            self.assert_refused(self.log_in("carl"), "already in use")
            muster("dashboard", "allow", "carl", self.provider.subject("carl"), "--role", "viewer")
            self.assert_signed_in(self.log_in("carl"), "carl", "viewer")

        def test_an_unknown_account_gets_nothing(self) -> None:
            page = self.log_in("uwe")
            self.assert_refused(page, f"allow .*{self.provider.subject('uwe')}")
            self.check_widths(page, "sign-in-unknown")
            self.assertNotIn("uwe", muster("dashboard", "sessions"))

        def test_a_removed_person_is_refused_until_allowed_again(self) -> None:
            invitation = muster("access", "invite", "benjamin", "--role", "viewer")
            lab("exec", "outside", "env", f"XDG_CONFIG_HOME={self.folder}", MUSTER, "context", "add", "lab", invitation)
            # Without `--role`, the account gets that of the person.
            allow = ["dashboard", "allow", "benjamin", self.provider.subject("ben")]
            muster(*allow)
            page = self.log_in("ben")
            self.assert_signed_in(page, "benjamin", "viewer")
            muster("access", "rm", "benjamin")
            expect(heading(page, "Sign in")).to_be_visible()
            self.assert_refused(self.log_in("ben"), "was revoked")
            muster(*allow, "--role", "viewer")
            self.assert_signed_in(self.log_in("ben"), "benjamin", "viewer")

        def test_a_code_works_once(self) -> None:
            page = self.open(self.url)
            page.get_by_role("button", name="Sign in with").click()
            with page.expect_request(
                lambda sent: "verifier" in (sent.post_data or "") and self.url in sent.url
            ) as sent:
                self.provider.log_in(page, "anna")
            self.assert_signed_in(page, "anna", "operator")
            callback = page.evaluate("performance.getEntriesByType('navigation')[0].name")
            self.assertIn("code=", callback)
            self.assertEqual(page.evaluate(EXCHANGE, sent.value.post_data), 403)
            self.assert_refused(self.open(callback), "did not begin in this tab")

        def test_new_keys_are_accepted(self) -> None:
            self.assert_signed_in(self.log_in("anna"), "anna", "operator")
            before = self.provider.keys()
            self.provider.rotate_keys()
            self.assertNotEqual(json.loads(self.provider.keys()), json.loads(before))
            self.assert_signed_in(self.log_in("anna"), "anna", "operator")

        def test_links_and_sessions_work_while_the_issuer_is_down(self) -> None:
            earlier = self.log_in("anna")
            self.assert_signed_in(earlier, "anna", "operator")
            self.provider.stop()
            self.addCleanup(self.provider.start)
            page = self.open(self.url)
            page.get_by_role("button", name="Sign in with").click()
            self.assert_refused(page, "(?i)cannot use the provider")
            self.check_widths(page, "sign-in-down")
            self.assert_signed_in(self.sign_in("olga", "operator"), "olga", "operator")
            earlier.reload()
            self.assert_signed_in(earlier, "anna", "operator")


class WithGitea(Shared.SignIn):
    kind = Gitea


class WithNode(Shared.SignIn):
    kind = NodeProvider

    def test_signed_tokens_with_wrong_claims_are_refused(self) -> None:
        assert isinstance(self.provider, NodeProvider)
        self.addCleanup(self.provider.replace_claims, {})
        now = int(time.time())
        cases: list[tuple[dict[str, Any], str]] = [
            ({"iss": "https://other.test"}, "(?i)issuer.*other.test"),
            ({"aud": "other"}, "(?i)audience"),
            ({"iat": now - 7200, "exp": now - 3600}, "(?i)expired"),
            ({"nonce": "of another sign-in"}, "(?i)nonce"),
        ]
        for claims, reason in cases:
            with self.subTest(claims):
                self.provider.replace_claims(claims)
                self.assert_refused(self.log_in("anna"), reason)
        # Changing a token does not invalidate it by itself.
        self.provider.replace_claims({"locale": "de"})
        self.assert_signed_in(self.log_in("anna"), "anna", "operator")
