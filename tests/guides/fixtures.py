"""What several guides take for granted: the app `shop`, a NAS, and servers on the network."""

from __future__ import annotations

import pathlib
import subprocess

from tests.behave.lab import OUTSIDE, SCRIPTS

from .places import LabHosts
from .reader import Reader

POSTGRES = "postgres:15"
RESTIC = "restic/restic:0.18.1"
# For the guides that need no data.
SHOP = """name: shop
services:
  web:
    image: nginx:1
    x-ingress: shop.example.com
    deploy:
      update_config: {monitor: 1s}
      resources: {limits: {cpus: "0.5", memory: 128M}}
"""
RECEIVER_PORT = 8099


def start_shop(reader: Reader) -> None:
    reader.write("compose.yaml", SHOP)
    reader.do("muster up")


def mount_nas(reader: Reader, hosts: LabHosts) -> None:
    """Mounts one folder on all hosts, in place of /mnt/nas."""
    server, share = hosts.scratch / "nas", "/srv/nas"
    (server / "backups").mkdir(parents=True, exist_ok=True)
    for host in hosts.hosts:
        reader.do(f"mkdir -p {share}", on=host)
        hosts.lab.start(host, "nas", "bindfs", "-f", server, share)
        reader.do(f"until mountpoint -q {share}; do sleep 0.1; done", on=host)
    reader.replace("/mnt/nas", share)


def serve(reader: Reader, hosts: LabHosts, name: str, port: int, *words: object) -> str:
    """Starts a server beside the hosts, and returns its address with the port."""
    hosts.lab.start(OUTSIDE, name, *words)
    reader.wait_until(f"ss -Hltn 'sport = :{port}' | grep -q .")
    return f"{hosts.lab.address(OUTSIDE)}:{port}"


def start_receiver(reader: Reader, hosts: LabHosts) -> str:
    """Starts a web server that accepts every request and logs it, and returns its URL."""
    program = pathlib.Path(__file__).with_name("receiver.py")
    return "http://" + serve(reader, hosts, "receiver", RECEIVER_PORT, "python3", "-uB", program, RECEIVER_PORT)


def fetch(*packages: str) -> pathlib.Path:
    """Returns the folder with the programs of packages from conda-forge."""
    folder = subprocess.run([SCRIPTS / "fetch.sh", *packages], stdout=subprocess.PIPE, text=True, check=True).stdout
    if not folder:
        raise AssertionError(f"cannot fetch {' '.join(packages)}; install micromamba")
    return pathlib.Path(folder.strip())


def host_of(reader: Reader, service: str) -> str:
    """Returns the host of a service of `shop` that has one replica."""
    return reader.do(f"muster ps -p shop {service} --format '{{{{.Host}}}}'").strip()
