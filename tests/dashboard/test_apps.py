"""Creates, edits, updates, stops and removes apps, on a real cluster with a registry and a Git server."""

from playwright.sync_api import Page, expect

from .browser import DESKTOP, PHONE, REPOSITORY, button, card, confirm, link, visit
from .lab import LabTest, lab, muster

IMAGE = "127.0.0.1:5000/notes"
REGISTRY = "{version: 0.1, storage: {inmemory: {}}, http: {addr: '127.0.0.1:5000'}}"
NOTES = f"""# Our notes. Ask before you change the port.
services:
  web:
    image: {IMAGE}:1.0  # pinned
    environment:
      PASSWORD: ${{PASSWORD}}
    volumes:
      - ./pages:/www/pages
    ports: ["8088:80"]
    stop_signal: SIGKILL
    deploy: {{update_config: {{monitor: 1s}}}}
"""
SLEEPER = "services: {web: {image: 'busybox:1', command: sleep 1d, stop_signal: SIGKILL}}"


def expect_state(page: Page, state: str) -> None:
    expect(page.locator(".page-head").get_by_role("status")).to_have_text(state)


class Apps(LabTest):
    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        (cls.folder / "registry.yml").write_text(REGISTRY)
        cls.serve(5000, "docker-registry serve registry.yml")
        for tag in ["1.0", "1.1"]:
            cls.publish(tag, f"version {tag}")

    @classmethod
    def shell(cls, line: str) -> str:
        return lab("exec", "h1", "sh", "-ec", line, folder=cls.folder)

    @classmethod
    def serve(cls, port: int, command: str) -> None:
        """Starts a web server on h1, and waits until it answers."""
        pid = cls.shell(f"{command} >/dev/null 2>&1 </dev/null & echo $!")
        cls.addClassCleanup(cls.shell, f"kill {pid}")
        cls.shell(f"curl -s --noproxy '*' --retry 60 --retry-delay 1 --retry-connrefused http://127.0.0.1:{port}/")

    @classmethod
    def publish(cls, tag: str, text: str) -> None:
        start = f"echo {text} >/www/index.html && exec httpd -f -h /www"
        (cls.folder / "Dockerfile").write_text(f"FROM busybox:1\nCMD {start}\n")
        image = f"{IMAGE}:{tag}"
        cls.shell(f"docker build -qt {image} - <Dockerfile; docker push -q {image}; docker rmi {image}")

    def notes(self, size: tuple[int, int], text: str = NOTES) -> Page:
        (self.folder / ".env").write_text("PASSWORD=hunter2\n")
        (self.folder / "pages").mkdir(exist_ok=True)
        (self.folder / "pages/todo").write_text("water the plants")
        self.addCleanup(muster, "down", "-p", "notes", "--volumes")
        self.deploy("notes", text)
        page = self.sign_in("olga", "operator")
        page.set_viewport_size({"width": size[0], "height": size[1]})
        visit(page, "apps/notes")
        expect_state(page, "running")
        return page

    def expect_served(self, page: Page, text: str) -> None:
        url = link(page, "8088 → 80/tcp").get_attribute("href")
        curl = f"curl -s -m 2 --noproxy '*' {url} {url}pages/todo | xargs"
        wait = f'until [ "$({curl})" = "{text} water the plants" ]; do sleep 0.3; done'
        lab("exec", "outside", "timeout", "90", "sh", "-c", wait)
        expect_state(page, "running")

    def edit_and_roll_back(self, size: tuple[int, int]) -> None:
        page = self.notes(size)
        self.assert_accessible(page, "app")
        link(page, "Edit").click()
        editor = page.get_by_role("textbox", name="compose.yaml")
        expect(editor).to_have_value(NOTES)
        expect(card(page, "Checks")).to_contain_text("No replicas change")
        editor.fill(NOTES.replace(":1.0", ":1.1"))
        editor.press_sequentially("    in")
        expect(page.get_by_role("option")).to_have_text(["init"])
        expect(card(page, "Checks")).to_contain_text("Error in line")
        expect(page.locator(".syntax-comment").last).to_have_text("# pinned")
        self.assert_accessible(page, "edit")
        editor.press("Tab")
        page.get_by_role("option", name="false").click()
        button(page, "Review plan").click()
        expect(page.get_by_role("dialog")).to_contain_text("image")
        self.assert_accessible(page, "edit-plan")
        confirm(page, "1 to replace", "Deploy")
        self.expect_served(page, "version 1.1")
        self.assertEqual(muster("config", "-p", "notes", "--source"), NOTES.replace(":1.0", ":1.1") + "    init: false")

        if size == PHONE:
            button(page, "Actions").click()
        button(page, "Roll back").click()
        confirm(page, "1 to replace", "Roll back")
        self.expect_served(page, "version 1.0")
        link(page, "Settings").click()
        expect(card(page, "web")).to_contain_text(str(self.folder / "pages"))
        expect(card(page, "web")).not_to_contain_text("hunter2")
        button(page, "Show values").click()
        expect(card(page, "web")).to_contain_text("hunter2")
        self.assert_accessible(page, "settings")
        link(page, "Edit").click()
        expect(editor).to_have_value(NOTES)

    def test_a_tag_is_edited_deployed_and_rolled_back_on_a_desktop(self) -> None:
        self.edit_and_roll_back(DESKTOP)

    def test_a_tag_is_edited_deployed_and_rolled_back_on_a_phone(self) -> None:
        self.edit_and_roll_back(PHONE)

    def test_a_moved_tag_is_updated_and_the_next_up_keeps_it(self) -> None:
        self.publish("stable", "old")
        page = self.notes(DESKTOP, NOTES.replace(":1.0", ":stable"))
        self.publish("stable", "new")
        visit(page, "updates")
        button(page, "Check now").click()
        expect(card(page, "Newer images")).to_contain_text("new digest")
        self.assert_accessible(page, "image-updates")
        button(page, "Update notes").click()
        confirm(page, "1 to replace", "Update")
        self.expect_served(page, "new")
        # `plan` fails if anything would change.
        muster("plan", "-p", "notes", folder=self.folder)

    def test_a_docker_run_command_is_deployed_stopped_started_and_removed(self) -> None:
        page = self.sign_in("olga", "operator")
        visit(page, "deploy")
        link(page, "docker run").click()
        command = "docker run -d --name idle \\\n --stop-signal KILL -v idle-data:/data -v /cache busybox:1 sleep 1d"
        page.get_by_role("textbox", name="Command").fill(command.replace("-d ", "-dP "))
        button(page, "Convert").click()
        expect(page.get_by_role("alert")).to_contain_text("-P")
        self.assert_accessible(page, "docker-run")
        page.get_by_role("textbox", name="Command").fill(command)
        button(page, "Convert").click()
        expect(card(page, "Checks")).to_contain_text("No errors")
        self.assert_accessible(page, "new-app")
        button(page, "Review plan").click()
        confirm(page, "idle/1", "Deploy")
        expect_state(page, "running")
        muster("exec", "-T", "-p", "idle", "idle", "touch", "/cache/entry")
        for verb, state in [("Stop", "stopped"), ("Start", "running")]:
            button(page, verb).click()
            confirm(page, f"1 to {verb.lower()}", verb)
            expect_state(page, state)

        button(page, "Remove").click()
        expect(page.get_by_role("dialog")).to_contain_text("anonymous volumes of idle become local copies")
        page.set_viewport_size({"width": PHONE[0], "height": PHONE[1]})
        page.get_by_label("Also delete its volumes").check()
        expect(page.get_by_role("dialog")).to_contain_text("volume idle-data")
        expect(button(page, "Remove and delete data")).to_be_disabled()
        page.get_by_label("Type the app's name").fill("idle")
        self.assert_accessible(page, "remove")
        confirm(page, "idle/1", "Remove and delete data")
        expect(card(page, "All apps")).to_be_visible()
        expect(link(page, "idle")).to_have_count(0)

    def test_an_app_from_git_is_read_only_and_links_to_its_commit(self) -> None:
        (self.folder / "site").mkdir()
        (self.folder / "site/compose.yaml").write_text(SLEEPER)
        commit = self.shell(
            "cd site; git init -qb main; git add .;"
            "git -c user.name=a -c user.email=a@b.test commit -qm 'Add the site'; git rev-parse HEAD"
        )
        self.serve(8099, f"python3 {REPOSITORY}/tests/dashboard/git_server.py 8099")
        url = f"http://{lab('addr', 'h1')}:8099/site"
        self.addCleanup(muster, "down", "-p", "site", "--volumes")

        page = self.sign_in("olga", "operator")
        visit(page, "deploy")
        link(page, "Git repository").click()
        page.get_by_role("textbox", name="Repository", exact=True).fill(url)
        page.get_by_role("textbox", name="App").fill("site")
        self.assert_accessible(page, "new-from-git")
        button(page, "Review plan").click()
        confirm(page, "Add the site", "Deploy")
        expect(card(page, "site")).to_contain_text("synced")
        self.assert_accessible(page, "git-sources")
        link(page, "site").click()
        expect(link(page, commit[:7])).to_have_attribute("href", f"{url}/commit/{commit}")
        expect(link(page, "Edit")).to_have_count(0)
        visit(page, "deploy/site")
        expect(page.get_by_text("it is read-only here")).to_be_visible()
        button(page, "Sync now").click()
        confirm(page, "newest commit", "Sync")
        button(page, "Disconnect").click()
        confirm(page, "keeps running", "Disconnect")
        expect(card(page, "Git source")).to_contain_text("does not follow a branch")
