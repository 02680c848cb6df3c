"""Changes to a running project. The compose.yaml of each case states what is expected."""

from __future__ import annotations

import subprocess

from .case import FORMS, case
from .cluster import REPOSITORY
from .project import Project, expect, expect_failure


@case(FORMS, folder="released-folder")
def released_08e459d(project: Project) -> None:
    continue_from(project, "08e459d")


@case(FORMS, folder="released-folder")
def released_1daf47a(project: Project) -> None:
    continue_from(project, "1daf47a")


@case(FORMS, folder="released-folder")
def released_new_folder(project: Project) -> None:
    """A new folder knows nothing of the release's claims, so its apply must refuse to replace them with empty ones."""
    project.deploy(program_of("1daf47a"))
    project.output = project.work / "new"
    expect_refusal(project, "data-db-0")


def expect_refusal(project: Project, *texts: str) -> None:
    """The next apply must fail with these texts, and leave the project running as it is."""

    def objects() -> list[object]:
        kinds = ("persistentvolumeclaims", "pods", "services", "jobs", "deployments", "statefulsets", "secrets")
        return [(it["metadata"]["uid"], it.get("spec") or it["data"]) for kind in kinds for it in project.objects(kind)]

    before = objects()
    project.export()
    expect_failure(project.apply, *texts)
    expect(next(project.unfinished(), None), None, "unfinished rollout")
    expect(objects(), before, "objects")


def program_of(release: str) -> str:
    return subprocess.check_output([REPOSITORY / "tests/compat/released.sh", "program", release], text=True).strip()


def continue_from(project: Project, release: str) -> None:
    project.use_disks()
    project.deploy(program_of(release))
    project.shell("db", "psql -U postgres -c 'create table kept as select 42'")
    project.shell("web", "echo file >/files/index.html; echo upload >/uploads/one")
    claims = project.names("persistentvolumeclaims")
    project.files.append("backup.yaml")
    # The first export recovers the choices from the release's files, and the second one reads its own record.
    for _ in range(2):
        project.deploy()
        expect(project.names("persistentvolumeclaims"), claims, "claims")
        expect([len(project.names("pods", it)) for it in ("db", "web")], [1, 1], "pods")
        expect(project.shell("db", "psql -U postgres -Atc 'table kept'"), "42", "row")
        for service in ("web", "backup"):
            expect(project.shell(service, "cat /files/index.html /uploads/one"), "file\nupload", f"files of {service}")
        project.shell("backup", "test -s /data/PG_VERSION")
        project.await_shell("backup", "nc -z -w 3 db 5432 && wget -qO- -T 3 http://web:8080", "file")


@case(FORMS, quick="kubernetes")
def second_apply(project: Project) -> None:
    project.files.append("extra.yaml")
    project.deploy()
    untouched = project.pod_name("untouched")
    expect(project.shell("variables", "echo $OLD $OLD_TOKEN"), "yes yes", "variables")
    project.files.remove("extra.yaml")
    project.variables["VERSION"] = "2"
    project.edit("key.txt", "key-1", "key-2")
    project.edit("variables.env", "OLD=yes\nOLD_TOKEN=yes\n", "")
    project.deploy()
    expect(project.shell("secret", "cat /run/secrets/key"), "key-2", "secret")
    expect(project.shell("password", "echo $DB_PASSWORD"), "password-2", "password")
    expect(project.shell("config", "cat /settings"), "settings-2", "config")
    expect(
        project.shell("variables", "env | grep -e ^KEPT -e ^OLD= -e ^OLD_ | sort"), "KEPT=yes\nKEPT_TOKEN=yes", "env"
    )
    project.eventually(lambda: expect(project.names("pods", "extra"), [], "pods of the removed service"))
    expect(project.names("services", "extra"), [], "Services of the removed service")
    claims = project.objects("persistentvolumeclaims")
    expect([it["metadata"].get("deletionTimestamp") for it in claims], [None], "deletion of its claim")
    expect(project.pod_name("untouched"), untouched, "pod of the unchanged service")


@case(FORMS, quick="kustomize")
def job_changed(project: Project) -> None:
    project.deploy()
    first = project.pod_name("seed")
    project.deploy()
    expect(project.names("pods", "seed"), [first], "runs of the unchanged job")
    # The way back is a change too.
    for version in ("2", "1"):
        project.variables["VERSION"] = version
        project.deploy()
        expect(project.log("seed"), f"version {version}", "log of the job")
        expect(len(project.names("jobs")), 1, "jobs")
        expect(project.shell("web", "echo $VERSION"), version, "variable")


@case(FORMS, quick="helm")
def rebuilt_image(project: Project) -> None:
    project.deploy()
    project.await_log("web", "version 1")
    project.edit("Dockerfile", "version 1", "version 2")
    project.deploy()
    project.await_log("web", "version 2")


@case(FORMS, quick="helm")
def volume_added(project: Project) -> None:
    project.deploy()
    project.files.append("volume.yaml")
    project.deploy()
    project.shell("web", "grep ' /data ' /proc/mounts")


@case(FORMS, folder="volume-added")
def volume_replaced(project: Project) -> None:
    """The claim of a removed volume does not block a new one, and still has its data when the volume returns."""
    project.files.append("volume.yaml")
    project.deploy()
    project.shell("web", "touch /data/kept")
    for old, new, files in (("data:", "other:", ""), ("other:", "data:", "kept")):
        project.edit("volume.yaml", old, new)
        project.deploy()
        expect(project.shell("web", "ls /data"), files, "files")


@case(FORMS)
def backup_empties_database(project: Project) -> None:
    project.deploy()
    project.await_shell("db", "redis-cli set kept yes", "OK")
    for files in (["compose.yaml", "backup.yaml"], ["compose.yaml"]):
        project.files = files
        project.deploy()
        project.await_shell("db", "redis-cli get kept", "yes")
        expect(len(project.names("pods", "db")), 1, "pods of the database")
        if "backup.yaml" in files:
            project.shell("backup", "grep -r kept /from/appendonlydir")


@case(FORMS)
def broken_database(project: Project) -> None:
    project.deploy()
    project.shell("db", "redis-cli set kept yes")
    project.variables["APPEND"] = "perhaps"
    project.start()
    project.await_log("db", "perhaps")
    project.variables["APPEND"] = "yes"
    project.deploy()
    expect(project.shell("db", "redis-cli get kept"), "yes", "value")


@case(FORMS)
def proxy_backend(project: Project) -> None:
    for version in ("1", "2"):
        project.variables["VERSION"] = version
        project.deploy()
        project.await_page("proxy", 80, "/", f"version {version}")


@case(FORMS)
def last_port(project: Project) -> None:
    def address() -> str:
        (service,) = project.objects("services")
        return str(service["spec"]["clusterIP"])

    project.deploy()
    first = address()
    for old, new in (("[8080]", "[]"), ("[]", "[8080]")):
        project.edit("compose.yaml", old, new)
        project.deploy()
        expect(address(), first, "cluster address")
    project.await_shell("web", f"wget -qO- -T 3 http://{first}:8080/hosts", "localhost")


@case(FORMS)
def separate_nodes(project: Project) -> None:
    project.deploy()
    project.files.append("backup.yaml")
    expect_refusal(project, "photos", "letters")
    project.files.remove("backup.yaml")
    project.deploy()


@case(FORMS, folder="separate-nodes")
def same_node(project: Project) -> None:
    """Claims that are bound to one node are not refused."""
    project.variables["RIGHT"] = "h1"
    add_backup(project)


@case(folder="separate-nodes")
def shared_storage(project: Project) -> None:
    """With `--shared-storage`, pods on different nodes share claims."""
    project.options.append("--shared-storage")
    add_backup(project)
    expect([project.pod(it)["spec"]["nodeName"] for it in ("left", "right")], ["h1", "h2"], "nodes")


def add_backup(project: Project) -> None:
    project.deploy()
    for service in ("left", "right"):
        project.shell(service, f"echo {service} >/data/file")
    project.files.append("backup.yaml")
    project.deploy()
    expect(project.shell("backup", "cat /from/photos/file /from/letters/file"), "left\nright", "files")


@case(FORMS)
def other_project(project: Project) -> None:
    project.variables["KEY"] = "first-key"
    project.deploy()
    project.variables |= {"KEY": "second-key", "COMPOSE_PROJECT_NAME": "second"}
    project.output = project.work / "second"
    project.edit("compose.yaml", "first:", "second:")
    project.edit("compose.yaml", "[key]", "[]")
    expect_refusal(project, "PersistentVolumeClaim", "data")
    project.edit("compose.yaml", "[]", "[key]")
    project.edit("compose.yaml", "data:", "own:")
    expect_refusal(project, "key-secret")
