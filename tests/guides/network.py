"""The guides about sites and networks: what each expects to find, and what happens between its commands."""

from __future__ import annotations

from .fixtures import start_shop
from .places import LabHosts
from .reader import Reader

ACME = "needs a public CA; `network::sites` has Pebble"


def use_lan(reader: Reader, hosts: LabHosts) -> None:
    reader.replace("192.168.1.", hosts.lab.address("h1").rsplit(".", 1)[0] + ".")


def web_addresses(reader: Reader) -> None:
    hosts = reader.on_lab()
    reader.replace("image: nginx\n", "image: nginx:1\n")
    reader.replace("127.0.0.1", hosts.lab.address("h2"))
    reader.save("x-ingress")
    reader.advance("curl")
    reader.wait_until(reader.pending[0])
    reader.run("curl")
    reader.omit("muster ingress set", ACME)
    reader.omit("muster ingress set", ACME)
    names = "-subj /CN=shop.example.com -addext subjectAltName=DNS:shop.example.com"
    reader.do(f"openssl req -x509 -newkey rsa:2048 -nodes -days 90 {names} -keyout site.key -out site.pem 2>/dev/null")
    reader.advance("muster ingress serve")
    labels = "{traefik.enable: 'true', traefik.http.routers.web.rule: 'Host(`labels.example.com`)'}"
    reader.write("compose.yaml", f"name: shop\nservices: {{web: {{image: 'nginx:1', labels: {labels}}}}}\n")
    reader.do("muster up")


def middlewares(reader: Reader) -> None:
    reader.on_lab(1)
    start_shop(reader)
    reader.write("auth.yaml", "name: auth\nservices: {authelia: {image: 'nginx:1', expose: [9091]}}\n")
    reader.do("muster up -f auth.yaml")
    reader.save("middlewares:", "middlewares.yaml")


def floating_address(reader: Reader) -> None:
    hosts = reader.on_lab()
    use_lan(reader, hosts)
    start_shop(reader)
    reader.replace("/usr/local/bin/move-address", "/bin/true")
    reader.run("muster host activate")
    reader.wait_until("curl -fk -m 2 --resolve shop.example.com:443:192.168.1.50 https://shop.example.com")


def lan(reader: Reader) -> None:
    use_lan(reader, reader.on_lab())
    reader.replace("pihole/pihole", "nginx:1")
    reader.save("macvlan")
    reader.run("muster ps")
    reader.wait_until("curl -s 192.168.1.53")


def docker_socket(reader: Reader) -> None:
    reader.on_lab()
    # `apps::docker_api` runs the real Traefik.
    reader.replace("image: traefik:v3.7", "image: nginx:1")
    reader.replace("    command: [--providers.docker.network=proxy]\n", "")
    reader.save("docker.sock")


def several_places(reader: Reader) -> None:
    reader.on_lab(2, has_cluster=False)
    reader.replace("office.example.com", "h1")
    token = reader.run("sudo muster access token create")
    reader.run("sudo muster cluster join", on="h2", typed=max(token.split(), key=len))
    reader.do("timeout 60 sh -c 'until muster doctor --network >/dev/null 2>&1; do sleep 1; done'", on="h1")
    for start in ["muster host ls", "muster doctor", "muster host label"]:
        reader.run(start, on="h1")
    reader.omit("sudo muster agent install", "needs systemd; the guide `install` runs it without this option")


def dashboard(reader: Reader) -> None:
    reader.on_lab()
    start_shop(reader)
    reader.run("muster dashboard", until="press Ctrl-C")
    provider = "needs a provider; `make test-browser` has two"
    reader.omit("muster dashboard enable --oidc", provider)
    reader.omit("muster dashboard allow", provider)


TESTS = {
    "web-addresses": web_addresses,
    "middlewares": middlewares,
    "floating-address": floating_address,
    "lan": lan,
    "docker-socket": docker_socket,
    "several-places": several_places,
    "dashboard": dashboard,
}
