"""The guides about deploying apps: what each expects to find, and what happens between its commands."""

from __future__ import annotations

from tests.behave.lab import BASE_IMAGE, compose_program

from .fixtures import POSTGRES, SHOP, fetch, serve, start_shop
from .reader import Reader

KUBERNETES = "needs Kubernetes; `make export-check PART=migrate` runs it"
DOCKERFILE = "FROM nginx:1\nCOPY . /app\n"


def first_app(reader: Reader) -> None:
    hosts = reader.on_lab(3, BASE_IMAGE, "redis:7")
    for host in hosts.hosts:
        reader.replace(f"http://{host}:", f"http://{hosts.lab.address(host)}:")
    reader.copy_examples()
    reader.run("muster ls")
    reader.do("sed -i 's/replicas: 3/replicas: 2/' compose.yaml")
    reader.run("muster plan", code=2)


def examples(reader: Reader) -> None:
    reader.on_lab(3, BASE_IMAGE)
    reader.copy_examples()


def adopt(reader: Reader) -> None:
    reader.on_lab(1)
    reader.write("compose.yaml", "services: {web: {image: 'nginx:1', volumes: ['data:/data']}}\nvolumes: {data: {}}\n")
    reader.do(f"{compose_program()} up -d && docker exec shop-web-1 touch /data/kept", on="h1")
    reader.run("sudo muster adopt")
    reader.do("muster exec web ls /data/kept")


def from_swarm(reader: Reader) -> None:
    hosts = reader.on_lab(2)
    service = "{image: 'busybox:1', command: sleep 1d, stop_signal: SIGKILL, secrets: [db_password], configs: [site]}"
    stored = "secrets: {db_password: {external: true}}\nconfigs: {site: {external: true}}\n"
    reader.write("stack.yaml", f"version: '3.8'\nservices: {{db: {service}}}\n{stored}")
    for line in [
        f"docker swarm init --advertise-addr {hosts.lab.address('h1')}",
        "echo secret | docker secret create db_password - && echo site | docker config create site -",
        "docker stack deploy --resolve-image never -c stack.yaml shop",
        "until docker ps -q -f name=shop_db | grep -q .; do sleep 0.5; done",
    ]:
        reader.do(line, on="h1")
    for start in ["docker node inspect", "docker exec", "docker config inspect"]:
        reader.run(start, on="h1")
    reader.run("muster plan", code=2)
    reader.run("docker stack rm", on="h1")
    reader.do("while docker network ls | grep -q shop_; do sleep 0.5; done", on="h1")
    reader.run("docker swarm leave", on="h1")
    reader.do("muster exec -p shop db grep secret /run/secrets/db_password")


def autoscaling(reader: Reader) -> None:
    reader.on_lab()
    reader.save("cpu: 70")
    reader.run("muster autoscale", shows="web")


def configs_and_secrets(reader: Reader) -> None:
    hosts = reader.on_lab(3, POSTGRES)
    for package, program in [("go-sops=3.13.1", "sops"), ("age=1.3.1", "age-keygen")]:
        (hosts.scratch / "bin" / program).symlink_to(fetch(package) / program)
    reader.save("DB_PASSWORD")
    reader.run("openssl rand")
    for name, text in [("server.key", "old"), ("new.key", "new"), ("site.conf", "# Empty"), (".env", "GREETING=hi")]:
        reader.write(name, f"{text}\n")
    reader.run("muster configs create")
    reader.save("tls_key")
    reader.run("muster secret rotate")
    reader.wait_until("muster exec -T web grep new /run/secrets/tls_key")
    reader.run("mkdir -p ~/.config/sops")
    reader.run("sops encrypt")


def development(reader: Reader) -> None:
    reader.on_lab()
    reader.save("develop:")
    for name, text in [("Dockerfile", DOCKERFILE), ("src/index.js", ""), ("package.json", "{}")]:
        reader.write(name, text)
    reader.run("muster watch", until="watching")
    reader.wait_until("muster exec -T web true")
    reader.run("muster forward", until="8080")


def git(reader: Reader) -> None:
    hosts = reader.on_lab()
    commit = "git add -A && git -c user.name=T -c user.email=t@example.org commit -qm Start"
    reader.write("team/shop.git/compose.yaml", SHOP)
    reader.write("me/homelab.git/apps/wiki/compose.yaml", "services: {web: {image: 'nginx:1'}}\n")
    for repository in ["team/shop.git", "me/homelab.git"]:
        reader.do(f"cd {repository} && git init -qb main && {commit}")
    daemon = ["git", "daemon", "--export-all", f"--base-path={reader.folder}"]
    reader.replace("https://git.example.com", "git://" + serve(reader, hosts, "git", 9418, *daemon))
    reader.omit("muster git add git@", "needs an SSH server; `apps::git_deploys` has one")


def images(reader: Reader) -> None:
    hosts = reader.on_lab()
    storage = f"{{filesystem: {{rootdirectory: {hosts.scratch}/registry}}}}"
    reader.write("../registry.yaml", f"{{version: 0.1, storage: {storage}, http: {{addr: ':5000'}}}}")
    registry = serve(reader, hosts, "registry", 5000, "docker-registry", "serve", hosts.home / "registry.yaml")
    reader.replace("registry.example.com", registry)
    # Docker cannot push the layers that lab hosts share, so the database's image is a new one, which only sleeps.
    settings = "-c 'CMD sleep 1d'"
    reader.do(f"docker export $(docker create busybox:1) | docker import {settings} - {registry}/{POSTGRES}", on="h1")
    reader.do(f"docker push -q {registry}/{POSTGRES}", on="h1")
    reader.replace(f"image: {POSTGRES}", f"image: {registry}/{POSTGRES}")
    reader.save("build: .")
    reader.write("Dockerfile", DOCKERFILE)
    reader.write("token.txt", "secret")


def jobs(reader: Reader) -> None:
    reader.on_lab()
    reader.save("jobs:")
    reader.run("muster job logs", shows="/data")


def kubernetes(reader: Reader) -> None:
    reader.on_lab(1)
    start_shop(reader)
    reader.run("cat chart/")
    for _ in range(3):
        reader.omit("muster migrate", KUBERNETES)


def placement(reader: Reader) -> None:
    reader.on_lab()
    reader.save("node.labels.disk")
    assert "h1" not in reader.run("muster ps", shows="h3"), "h1 has no label"


TESTS = {
    "first-app": first_app,
    "examples": examples,
    "adopt": adopt,
    "from-swarm": from_swarm,
    "autoscaling": autoscaling,
    "configs-and-secrets": configs_and_secrets,
    "development": development,
    "git": git,
    "images": images,
    "jobs": jobs,
    "kubernetes": kubernetes,
    "placement": placement,
}
