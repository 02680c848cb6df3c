"""What clients write to each app during a backup, and how each app proves that its restored data is sound."""

from __future__ import annotations

import hashlib
import json
import re
import shutil

from tests.examples.cluster import check

from .apps import JSON, App, Gitea, Minio, NodeRed, Notes, Prometheus
from .machines import HERE


class Workload(App):
    def deploy(self) -> None:
        self.copy_project()
        if (override := HERE / "overrides" / f"{self.name}.yaml").exists():
            shutil.copy(override, self.folder / "compose.override.yaml")
        self.install()

    def add(self, note: str) -> None:
        """Stores a note, in a way that survives a power cut at any point."""
        self.write(note)

    def verify(self) -> set[str]:
        """Runs the app's own checks, and returns the notes that `add` has stored."""
        return self.read()

    def store_secret(self, content: str, *arguments: str) -> None:
        file = self.folder / "secret"
        file.write_text(content)
        self.muster("secret", "create", *arguments, file)
        file.unlink()

    def execute(self, service: str, script: str) -> str:
        return self.muster("exec", "-p", self.name, "-T", service, "sh", "-ec", script)

    def check_database(self, user: str) -> None:
        findings = self.execute("db", f"pg_amcheck -U {user} --install-missing --heapallindexed --parent-check {user}")
        check(not findings, f"`pg_amcheck` passes for {self.name}")


class GiteaWorkload(Workload, Gitea):
    """A note is a commit, and an attachment of an issue."""

    API = "/api/v1/repos/owner/first"

    def install(self) -> None:
        self.store_secret("stored-password", "--variable", "-p", self.name, "DB_PASSWORD")
        super().install()
        self.write("first")
        self.request(f"{self.API}/issues", "--user", self.LOGIN, *JSON, json.dumps({"title": "Attachments"}))

    def add(self, note: str) -> None:
        self.request(f"{self.API}/contents/{note}", "--user", self.LOGIN, *JSON, json.dumps({"content": ""}))
        form = f"attachment={note};filename={note}.txt"
        self.request(f"{self.API}/issues/1/assets", "--user", self.LOGIN, "--form", form)

    def verify(self) -> set[str]:
        self.check_database("gitea")
        commits = self.execute("db", "psql -U gitea -Atc 'SELECT commit_id FROM branch'").split()
        inside = "cd $(find /var/lib/gitea -name first.git)"
        self.execute("server", f"{inside}; git fsck --full --strict; git rev-list --quiet {' '.join(commits)}")
        check(commits, "`git fsck` passes, and the commit of each branch in the database exists")
        rows = {row["name"].removesuffix(".txt"): row["uuid"] for row in self.query(f"{self.API}/issues/1/assets")}
        check(
            all(self.request(f"/attachments/{uuid}") == note for note, uuid in rows.items()),
            f"all {len(rows)} attachments in the database have their file",
        )
        return set(rows) & set(self.git("ls", "first").split())


class NodeRedWorkload(Workload, NodeRed):
    pass


class MinioWorkload(Workload, Minio):
    """A note is an object that is too large for MinIO to keep with its metadata."""

    @staticmethod
    def content(note: str) -> str:
        return hashlib.shake_128(note.encode()).hexdigest(100_000)

    def install(self) -> None:
        self.store_secret(self.password, "minio_password")
        super().install()

    def add(self, note: str) -> None:
        body = self.machines.results / "object"
        body.write_text(self.content(note))
        self.s3(f"/notes/{note}", "--upload-file", body)

    def verify(self) -> set[str]:
        tags: dict[str, str] = {}
        listed = r"<Key>(\w+)</Key>.*?<ETag>.*?([0-9a-f]{32})"
        while page := re.findall(listed, self.s3(f"/notes?marker={max(tags, default='')}")):
            tags.update(page)

        def is_intact(note: str) -> bool:
            content = self.s3(f"/notes/{note}")
            return content == self.content(note) and hashlib.md5(content.encode()).hexdigest() == tags[note]

        check(all(map(is_intact, tags)), f"all {len(tags)} objects have their content and checksum")
        return set(tags)


class PrometheusWorkload(Workload, Prometheus):
    def verify(self) -> set[str]:
        notes = self.read()
        check("\nprometheus_tsdb_wal_corruptions_total 0\n" in self.request("/metrics"), "Prometheus's log is sound")
        check("job_name: first" in self.request("/api/v1/status/config"), "Prometheus has its configuration file")
        return notes


class NotesWorkload(Workload, Notes):
    """Each note comes with a run of uploads, so that even a short gap between two hosts' copies shows."""

    def add(self, note: str) -> None:
        self.request("/uploads?[1-20]", "--rate", "20/s", "--fail-early", "--data", "")
        self.write(note)

    def verify(self) -> set[str]:
        self.check_database("postgres")
        rows = self.query("/uploads")
        n_intact = sum(rows.values())
        check(0 < n_intact == len(rows), f"{n_intact} of {len(rows)} uploads in the database have their file")
        return self.read()


WORKLOADS: list[type[Workload]] = [GiteaWorkload, NodeRedWorkload, MinioWorkload, PrometheusWorkload, NotesWorkload]
