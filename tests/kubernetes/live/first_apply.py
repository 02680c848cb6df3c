"""Names, ports, start order, health, files and images. The compose.yaml of each case states what is expected."""

from __future__ import annotations

import json

from .case import FORMS, case
from .cluster import SCRIPT, run
from .project import Project, expect


@case()
def bind_own_name(project: Project) -> None:
    project.deploy()
    project.await_page("server", 8000, "/", "Directory listing")
    expect(project.n_restarts("server"), 0, "restarts")


@case()
def check_own_name(project: Project) -> None:
    project.deploy()
    expect(project.n_restarts("cache"), 0, "restarts")


@case(quick="kubernetes")
def name_in_image(project: Project) -> None:
    project.deploy()
    project.await_log("front", "reached")


@case()
def undeclared_port(project: Project) -> None:
    project.deploy()
    project.await_log("client", "reached")


@case(quick="kubernetes")
def low_port_user(project: Project) -> None:
    project.deploy()
    project.await_page("web", 80, "/passwd", "root")


@case()
def stateful_hostname(project: Project) -> None:
    project.deploy()
    expect(project.shell("queue", "hostname"), "queue", "host name")


@case()
def underscore(project: Project) -> None:
    project.deploy()
    expect(project.shell("client", "echo $DATABASE"), "my_cache", "DATABASE")
    for option in ("-u $URL", "-h $HOST"):
        project.await_shell("client", f"redis-cli {option} ping", "PONG")
    for service, key in (("client", "command"), ("from-file", "volumes")):
        if "my_cache" not in project.reported(f"services.{service}.{key}"):
            project.await_log(service, "PONG")


@case(quick="kubernetes")
def busybox_wait(project: Project) -> None:
    project.deploy()
    project.await_log("app", "started")


@case()
def required_false(project: Project) -> None:
    project.start()
    project.await_log("app", "started")
    expect(project.n_restarts("optional"), 0, "restarts of the unhealthy service")


@case()
def image_check(project: Project) -> None:
    project.deploy()
    project.await_log("app", "started")
    expect(project.log("app"), "started in time", "log")


@case(folder="image-check")
def image_check_from_docker(project: Project) -> None:
    """Without a Dockerfile, the export reads the check from the image in Docker."""
    image = f"{project.cluster.registry}/{project.name}:1"
    project.run("sh", "-ec", f"docker build --tag {image} .; docker push {image}; rm Dockerfile")
    project.edit("compose.yaml", "build: .", f"image: {image}")
    project.deploy()
    project.await_log("app", "started")
    expect(project.log("app"), "started in time", "log")


@case()
def job_before_server(project: Project) -> None:
    project.deploy()
    expect(project.shell("cache", "redis-cli get greeting"), "hello", "value")


@case()
def one_shot_default(project: Project) -> None:
    project.start()
    if project.objects("jobs", "init-data"):
        project.await_rollout()
        expect(project.shell("cache", "redis-cli get runs"), "1", "runs")
    else:
        expect("restart" in project.reported("services.init-data"), True, "restarts are reported")


@case()
def host_header(project: Project) -> None:
    project.deploy()
    expect(project.n_restarts("web"), 0, "restarts")


@case()
def liveness_port(project: Project) -> None:
    project.deploy()
    (container,) = project.pod("db")["spec"]["containers"]
    expect(container.keys() & {"livenessProbe", "startupProbe"}, set(), "probes that restart")
    expect(project.n_restarts("db"), 0, "restarts")


@case()
def no_shell(project: Project) -> None:
    project.use_disks()
    project.deploy()
    project.await_page("app", 8080, "/", "hello")


@case(FORMS)
def quota(project: Project) -> None:
    project.kubectl("create", "quota", "limits", "--hard=limits.memory=2Gi,limits.cpu=2")
    project.deploy()


@case(FORMS, quick="helm")
def restricted(project: Project) -> None:
    project.kubectl("label", "namespace", project.name, "pod-security.kubernetes.io/enforce=restricted")
    project.use_disks()
    project.deploy()
    project.await_log("app", "written")


@case(FORMS)
def helm_namespace(project: Project) -> None:
    project.use_namespace_option()
    project.deploy()


@case(FORMS, quick="kustomize")
def nested_file(project: Project) -> None:
    project.deploy()
    expect(project.shell("app", "cat /etc/app/*.conf"), "mode=production\nx=1", "files")


@case(FORMS, quick="helm")
def script_mode(project: Project) -> None:
    for file, mode in {"hello": 0o755, "tools/a.sh": 0o755, "key.pem": 0o600}.items():
        (project.folder / file).chmod(mode)
    project.deploy()
    expect(project.shell("app", "stat -Lc %a /hello /tools/a.sh /key.pem").split(), ["755", "755", "600"], "modes")


@case(FORMS)
def large_file(project: Project) -> None:
    project.run("sh", "-c", "seq -f 'insert into t values (%g);' 12000 >seed.sql")
    project.deploy()
    expect(project.shell("app", "cd /; md5sum seed.sql"), project.run("md5sum", "seed.sql"), "checksum")


@case()
def build_options(project: Project) -> None:
    token = (project.folder / ".env").read_text().strip().partition("=")[2]
    project.export()
    leaks = [it.name for it in project.output.rglob("*") if it.is_file() and token in it.read_text()]
    expect(leaks, [], "files with the token")
    for block in project.commands("Images to build"):
        run(SCRIPT, "builder", "ssh-agent", "sh", "-ec", block, folder=project.folder)
    (image,) = json.loads(run(SCRIPT, "builder", "docker", "image", "inspect", "extra:1"))
    expect(image["Config"]["Labels"].get("team"), "shop", "label")
    project.apply()
    project.await_rollout()
    expect(project.shell("app", "cat /built"), f"{len(token)} hello k /sys/class/net/docker0", "inputs of the build")
    project.await_log("inline", "inline /")
    project.await_log("staged", "192.0.2.7 mirror 777")


@case(FORMS)
def embedded_secrets(project: Project) -> None:
    project.deploy()
    expect(project.shell("app", "tail -n 1 /etc/app.ini"), "password = marzipan2", "file")
    leaks = project.run("sh", "-c", "grep -rl --exclude-dir=secrets marzipan2 . || true", folder=project.output)
    expect(leaks, "", "files outside secrets/ with the password")
    expect("secret" in project.reported("services.app.healthcheck"), True, "the health check is reported")
