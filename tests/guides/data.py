"""The guides about data: what each expects to find, and what happens between its commands."""

from __future__ import annotations

from .fixtures import POSTGRES, RESTIC, host_of, mount_nas
from .page import Page
from .reader import Reader

SQL = "muster exec -T -p shop db psql -U postgres -wAtc"


def start_shop(reader: Reader) -> None:
    """Starts the app of "Keep data", with a row in its database."""
    reader.write("compose.yaml", Page.read("data").file("./uploads"))
    reader.do("muster up")
    add_row(reader)


def add_row(reader: Reader) -> None:
    reader.wait_until(f"{SQL} 'create table orders as select 4711 as id'")


def await_row(reader: Reader) -> None:
    reader.wait_until(f"{SQL} 'table orders' | grep -q 4711")


def move_to(reader: Reader, host: str) -> None:
    if host_of(reader, "db") != host:
        reader.do(f"muster volume mv shop_data {host}")


def data(reader: Reader) -> None:
    mount_nas(reader, reader.on_lab(3, POSTGRES, RESTIC))
    reader.save("./uploads")
    reader.run("muster up")
    add_row(reader)
    reader.run("muster volume ls", shows="./uploads")
    reader.advance("muster volume protect --dry-run")
    reader.replace("/opt/appdata", "/srv/appdata")
    reader.replace("/mnt/media", "/srv/media")
    mounts = "['/opt/appdata:/data', '/mnt/media:/media']"
    reader.write("media.yaml", f"name: media\nservices: {{app: {{image: 'nginx:1', volumes: {mounts}}}}}\n")
    reader.do("mkdir /opt/appdata /mnt/media", on="h1")
    reader.do("muster up -f media.yaml")
    reader.run("muster volume exclude")
    reader.do("muster down -p media")
    if host_of(reader, "db") == "h2":
        reader.replace("shop_data h2", "shop_data h1")
        reader.replace("--with-volumes h1", "--with-volumes h2")
    reader.run("muster host drain")
    await_row(reader)


def failover(reader: Reader) -> None:
    hosts = reader.on_lab(3, POSTGRES)
    start_shop(reader)
    reader.run("muster host whatif")
    reader.do("muster volume protect --failover manual")
    hosts.cut_power(failed := host_of(reader, "db"))
    reader.wait_until("muster volume failover --dry-run shop")
    reader.run("muster volume failover shop")
    await_row(reader)
    hosts.lab.script("lab.sh", "boot", failed).success(f"booting {failed}")
    hosts.start_agent(failed)
    reader.run("muster volume protect --sync", shows="in sync")
    mount_nas(reader, reader.on_lab(2, POSTGRES))
    start_shop(reader)


def backups(reader: Reader) -> None:
    hosts = reader.on_lab(3, POSTGRES, RESTIC)
    mount_nas(reader, hosts)
    start_shop(reader)
    reader.run("muster down -v -p shop-old")
    await_row(reader)
    move_to(reader, "h2")
    reader.do("muster backup run")
    hosts.cut_power("h2")
    reader.wait_until("muster host ls | grep -q dead")
    reader.run("muster restore shop")
    await_row(reader)
    mount_nas(reader, reader.on_lab(2, POSTGRES, RESTIC))
    reader.run("muster restore --all")
    await_row(reader)
    reader.run("muster cluster backup", on="h1")


def updates(reader: Reader) -> None:
    reader.on_lab(3, POSTGRES)
    reader.save("VERSION")
    reader.run("VERSION=2 muster plan", code=2)
    reader.run("muster rollback 2")
    reader.save("canary", "compose.override.yaml")
    reader.run("rm compose.override.yaml")
    add_row(reader)
    reader.run("VERSION=4 muster up")
    reader.do(f"{SQL} 'drop table orders'")
    reader.run("muster rollback --with-data")
    await_row(reader)


TESTS = {"data": data, "failover": failover, "backups": backups, "updates": updates}
