"""Each app as its user knows it: how to store a note through its own protocol, update it, and get an update wrong."""

from __future__ import annotations

import abc
import json
import os
import shutil
import struct
import tempfile
import time
from typing import Any

from tests.examples.cluster import eventually

from .machines import HERE, Machines, address

JSON = ["--header", "Content-Type: application/json", "--data"]


class App(abc.ABC):
    name: str
    port: int
    # What `up` must show of the app's own complaint about the mistake.
    complaint: str

    def __init__(self, machines: Machines) -> None:
        self.machines, self.folder = machines, machines.results / self.name
        self.server = f"{address(machines.numbers[1])}:{self.port}"
        self.folder.mkdir()

    def copy_project(self) -> None:
        shutil.copytree(HERE / "projects" / self.name, self.folder, dirs_exist_ok=True)

    def muster(self, *words: object) -> str:
        return self.machines.muster(self.folder, *words).success(f"{self.name}: muster {words[0]}")

    def request(self, path: str, *options: object) -> str:
        done = self.machines.curl(*options, f"http://{self.server}{path}")
        return done.success(f"{self.name}: requesting {path} ({done.output[:200]})")

    def query(self, path: str, *options: object) -> Any:
        return json.loads(self.request(path, *options))

    def edit(self, file: str, old: str, new: str) -> None:
        text = (self.folder / file).read_text()
        assert old in text, f"`{old}` is not in {file}"
        (self.folder / file).write_text(text.replace(old, new))

    def install(self) -> None:
        self.muster("up")

    @abc.abstractmethod
    def write(self, note: str) -> None: ...

    @abc.abstractmethod
    def read(self) -> set[str]: ...

    @abc.abstractmethod
    def prepare_update(self) -> None: ...

    @abc.abstractmethod
    def is_updated(self) -> bool: ...

    @abc.abstractmethod
    def mistake(self) -> tuple[str, str, str]:
        """Returns the arguments of `edit`."""


class Gitea(App):
    """A note is a repository in the database, with a commit in the folder."""

    name, port, complaint = "gitea", 3000, "database"
    LOGIN = "owner:long-password"

    def install(self) -> None:
        for folder in ("data", "config"):
            (self.folder / folder).mkdir()
            os.chown(self.folder / folder, 1000, 1000)
        super().install()
        user, password = self.LOGIN.split(":")
        create = f"admin user create --username {user} --password {password} --email {user}@example.org"
        self.muster(
            "exec", "-T", "server", *f"gitea -c /etc/gitea/app.ini {create} --must-change-password=false".split()
        )

    def git(self, script: str, note: str) -> str:
        url = f"http://{self.LOGIN}@{self.server}/owner/{note}.git"
        with tempfile.TemporaryDirectory() as clone:
            line = f"git -c http.proxy= clone -q {url} {clone} && cd {clone} && {script}"
            return self.machines.on_laptop(self.folder, "sh", "-c", line).success("git")

    def write(self, note: str) -> None:
        self.request("/api/v1/user/repos", "--user", self.LOGIN, *JSON, json.dumps({"name": note}))
        commit = "git -c user.name=Test -c user.email=test@example.org commit -qm Note"
        self.git(f"echo {note} >note && git add note && {commit} && git -c http.proxy= push -q origin HEAD", note)

    def read(self) -> set[str]:
        return {self.git("cat note", found["name"]) for found in self.query("/api/v1/users/owner/repos")}

    def prepare_update(self) -> None:
        self.edit("compose.yaml", "1.25.4", "1.25.5")

    def is_updated(self) -> bool:
        return "1.25.5" in self.request("/api/v1/version")

    def mistake(self) -> tuple[str, str, str]:
        return "compose.yaml", "db:5432", "database:5432"


class NodeRed(App):
    """A note is a flow."""

    name, port, complaint = "node-red", 1880, "missing.js"

    def write(self, note: str) -> None:
        self.request("/flow", *JSON, json.dumps({"label": note, "nodes": []}))

    def read(self) -> set[str]:
        return {flow["label"] for flow in self.query("/flows")}

    def prepare_update(self) -> None:
        self.edit("compose.yaml", "--title first", "-D editorTheme.page.title=Second")

    def is_updated(self) -> bool:
        return "<title>Second" in self.request("/")

    def mistake(self) -> tuple[str, str, str]:
        return "compose.yaml", "command:", "command: --settings /data/missing.js"


class Minio(App):
    """A note is an object."""

    name, port, complaint = "minio", 9000, "MINIO_ROOT_PASSWORD"
    password = "first-password"

    def s3(self, path: str, *options: object) -> str:
        signature = ["--aws-sigv4", "aws:amz:us-east-1:s3", "--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
        # MinIO opens its port before it has read its disk, and S3 clients retry that answer.
        return self.request(path, "--retry", 5, *signature, "--user", f"admin:{self.password}", *options)

    def install(self) -> None:
        super().install()
        self.s3("/notes", "--request", "PUT")

    def write(self, note: str) -> None:
        self.s3(f"/notes/{note}", "--request", "PUT", "--header", "Content-Type: text/plain", "--data", note)

    def read(self) -> set[str]:
        return {self.s3(f"/notes/{rest.partition('<')[0]}") for rest in self.s3("/notes").split("<Key>")[1:]}

    def prepare_update(self) -> None:
        self.edit("compose.yaml", self.password, "second-password")
        self.password = "second-password"

    def is_updated(self) -> bool:
        return "<Name>notes</Name>" in self.s3("/")

    def mistake(self) -> tuple[str, str, str]:
        return "compose.yaml", self.password, "short"


class Prometheus(App):
    """A note is a series."""

    name, port, complaint = "prometheus", 9090, "statik_configs"

    def request(self, path: str, *options: object) -> str:
        # Prometheus answers 503 while it replays its log.
        return super().request(path, "--retry", 5, *options).removeprefix("Service Unavailable")

    def write(self, note: str) -> None:
        """Sends a remote write request: Protocol Buffers in one uncompressed block of Snappy."""

        def field(number: int, content: bytes) -> bytes:
            return bytes([number << 3 | 2, len(content)]) + content

        now = int(time.time() * 1000)
        timestamp = bytes(now >> shift & 0x7F | (0x80 if shift < 35 else 0) for shift in range(0, 42, 7))
        labels = [field(1, field(1, key) + field(2, note.encode())) for key in (b"__name__", b"note")]
        message = field(1, b"".join(labels) + field(2, b"\x09" + struct.pack("<d", 1) + b"\x10" + timestamp))
        body = self.machines.results / "remote-write"
        body.write_bytes(bytes([len(message), 60 << 2, len(message) - 1]) + message)
        self.request("/api/v1/write", "--data-binary", f"@{body}")

    def read(self) -> set[str]:
        return set(self.query("/api/v1/label/note/values")["data"])

    def prepare_update(self) -> None:
        self.edit("prometheus.yml", "first", "second")

    def is_updated(self) -> bool:
        return "job_name: second" in self.request("/api/v1/status/config")

    def mistake(self) -> tuple[str, str, str]:
        return "prometheus.yml", "static_configs", "statik_configs"


class Notes(App):
    """A Django app. A note passes through Redis and a worker into PostgreSQL."""

    name, port, complaint = "notes", 8000, "ModuleNotFoundError"

    def migrate(self) -> None:
        self.muster("run", "--rm", "--build", "-T", "web", "python", "-m", "django", "migrate")

    def install(self) -> None:
        self.migrate()
        super().install()

    def write(self, note: str) -> None:
        self.request("/", "--data", note)
        eventually("the worker stores the note", lambda: note in self.read())

    def read(self) -> set[str]:
        return {note["text"] for note in self.query("/")["notes"]}

    def prepare_update(self) -> None:
        shutil.move(self.folder / "0002_note_pinned.py", self.folder / "notes/migrations")
        self.edit("notes/models.py", "    text =", "    pinned = models.BooleanField(db_default=False)\n    text =")
        self.migrate()
        assert not self.is_updated(), "`run` has replaced the service"

    def is_updated(self) -> bool:
        return "pinned" in self.request("/")

    def mistake(self) -> tuple[str, str, str]:
        return "notes/wsgi.py", "django.core.wsgi", "django.core.wgsi"


APPS: dict[str, type[App]] = {app.name: app for app in (Gitea, NodeRed, Minio, Prometheus, Notes)}
