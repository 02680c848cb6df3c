"""New volumes, and copies from Docker Compose. The compose.yaml of each case states what is expected."""

from __future__ import annotations

from .case import FORMS, case
from .project import Project, expect, expect_failure


@case()
def copy_race(project: Project) -> None:
    project.compose("run", "--rm", "store", "sh", "-c", "echo my-data >/data/state")
    project.deploy()
    project.await_log("store", "loaded empty")
    project.copy_data()
    project.await_log("store", "loaded")
    expect(project.log("store"), "loaded my-data", "log")
    expect(project.shell("store", "cat /data/state"), "my-data", "state")


@case(FORMS, quick="kubernetes")
def copy_shared(project: Project) -> None:
    project.use_namespace_option()
    project.compose("up", "--detach")
    project.deploy()
    project.eventually(lambda: project.compose("exec", "web", "test", "-s", "/files/log"))
    old_pods = set(project.names("pods"))
    project.copy_data()
    expect(project.compose("ps", "--services", "--status", "running"), "", "services that still run on Docker")
    expect(old_pods & set(project.names("pods")), set(), "pods that ran during the copy")
    source = project.compose("run", "--rm", "web", "cat", "/files/log").split()
    writer = project.shell("worker", "hostname")
    project.await_shell("web", "cat /files/log", writer)
    target = project.shell("web", "cat /files/log").split()
    expect(target[: len(source)], source, "copied lines")
    expect(set(target[len(source) :]), {writer}, "later lines")
    # The copy scaled the workloads, which must not conflict with the next apply.
    project.deploy()


@case()
def database_in_folder(project: Project) -> None:
    project.use_disks()
    project.compose("up", "--wait")
    project.compose("exec", "db", "psql", "-U", "postgres", "-c", "create table kept as select 42")
    project.deploy()
    project.shell("db", "touch $PGDATA/foreign")
    project.copy_data()
    expect(project.shell("db", "psql -U postgres -Atc 'table kept'"), "42", "row")
    project.shell("db", "test ! -e $PGDATA/foreign")
    project.run("sh", "-ec", "tar -tf ~/.local/state/muster/replaced/*.tar | grep foreign")
    project.shell("db", "psql -U postgres -c 'insert into kept values (43)'")
    project.copy_data()
    expect(project.shell("db", "psql -U postgres -Atc 'table kept'"), "42\n43", "rows after a second copy")


@case()
def huge_file(project: Project) -> None:
    project.run("sh", "-c", "seq -f 'insert into t values (%g);' 50000 >seed.sql")
    project.start()
    project.copy_data()
    expect(project.shell("app", "cd /; md5sum seed.sql"), project.run("md5sum", "seed.sql"), "checksum")


@case(quick="kubernetes")
def image_user(project: Project) -> None:
    project.use_disks()
    project.deploy()
    project.await_log("app", "written")


@case(FORMS)
def image_files(project: Project) -> None:
    listing = "find /site /empty | sort | xargs stat -c '%N %u:%g %a'"
    project.use_disks()
    project.deploy()
    expect(project.shell("app", listing), project.compose("run", "--rm", "app", "sh", "-c", listing), "files")
    changed = project.shell("app", f"rm /site/link; chown 7 /site /site/page; {listing}")
    project.variables["VERSION"] = "2"
    project.deploy()
    expect(project.shell("app", listing), changed, "files in the next pod")


@case(FORMS)
def anonymous_volume(project: Project) -> None:
    project.compose("up", "--detach")
    project.compose("exec", "app", "sh", "-c", "echo first >/data/file; echo second >/var/other/file")
    project.deploy()
    project.copy_data()
    project.shell("app", "echo later >>/data/file")
    project.variables["VERSION"] = "2"
    project.deploy()
    expect(project.shell("app", "echo $VERSION $(cat /data/file /var/other/file)"), "2 first later second", "data")


@case()
def copy_guards(project: Project) -> None:
    files = "find /data /photos /uploads -type f | xargs"
    project.run("sh", "-ec", r"mkdir photos uploads; printf '\377' >photos/cat")
    project.compose("up", "--detach")
    project.deploy()
    pod = project.pod_name("app")
    for source in (f"{project.name}_data", project.folder / "uploads"):
        writer = project.run("docker", "run", "--detach", f"--volume={source}:/to", "busybox:1.37", "sleep", 9999)
        try:
            expect_failure(project.copy_data, "nothing was copied")
            project.run("docker", "exec", writer, "touch", "/to/late")
        finally:
            project.run("docker", "rm", "--force", writer)
        expect((project.pod_name("app"), project.shell("app", files)), (pod, ""), "pod and files")
    project.copy_data()
    expect(project.shell("app", files), "/data/late /photos/cat /uploads/late", "files")
    policy = project.run("docker", "inspect", "--format={{.HostConfig.RestartPolicy.Name}}", f"{project.name}-app-1")
    expect(policy, "no", "restart policy")
    (project.folder / "photos/cat").unlink()
    project.copy_data()
    project.run("sh", "-ec", "cat ~/.local/state/muster/replaced/photos-*.tar | tar --ignore-zeros -t ./cat")
