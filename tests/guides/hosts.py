"""The guides about operating a cluster: what each expects to find, and what happens between its commands."""

from __future__ import annotations

from tests.behave.lab import OUTSIDE

from .fixtures import start_receiver, start_shop
from .reader import Reader

PROGRAM = "/usr/local/bin/muster"


def install(reader: Reader) -> None:
    machines = reader.on_machines(4)
    reader.omit("sh install.sh", "needs a release; `make test-machines` runs it with the README")
    for start in ["cargo install", "sudo install"]:
        reader.omit(start, "would build a release, and install it on this machine")
    reader.run("muster host ls", shows="m3")
    # This machine gets a cluster of its own.
    machines.copy_program("h4", PROGRAM)
    for start in ["sudo muster agent", "sudo muster cluster", "sudo muster access", "muster context", "muster context"]:
        reader.run(start, on="h4")
    reader.run("sudo muster doctor", on="h4")


def hosts(reader: Reader) -> None:
    machines = reader.on_machines(5)
    reader.do("muster host add root@h1 root@h2 root@h3")
    token = reader.run("sudo muster access token create")
    machines.copy_program("h5", PROGRAM)
    reader.do("muster agent install", on="h5")
    reader.run("sudo muster cluster join", on="h5", typed=max(token.split(), key=len))
    reader.run("muster host rm")
    machines.cut_power("h2")
    reader.wait_until("muster host ls | grep -q dead")
    reader.do("install /bin/true /etc/muster/provider", on="h1")


def upgrading(reader: Reader) -> None:
    machines = reader.on_machines(2)
    reader.do("muster host add root@h1 root@h2")
    # Another build of the same version.
    reader.do(f"echo >>{machines.machines.program}")
    reader.run("muster version")
    machines.copy_program("h1", "muster")
    reader.run("sudo install muster")


def access(reader: Reader) -> None:
    reader.on_lab()
    start_shop(reader)
    reader.run("rm invitation.txt")


def alerts(reader: Reader) -> None:
    hosts = reader.on_lab()
    receiver = start_receiver(reader, hosts)
    for server in ["https://ntfy.sh", "https://hooks.slack.com", "https://hc-ping.com"]:
        reader.replace(server, receiver)
    reader.replace("/usr/local/bin/page-me", "/bin/true")
    reader.omit("muster alert add mail", "needs a mail server; `monitoring::alerts` in tests/cli has one")
    reader.run("muster alert test")
    assert "POST /my-secret-topic" in (hosts.scratch / f"{OUTSIDE}-receiver.log").read_text()


def logs(reader: Reader) -> None:
    hosts = reader.on_lab()
    start_shop(reader)
    reader.replace("http://192.168.1.20:3100", start_receiver(reader, hosts))
    reader.omit("sudo muster agent install", "needs systemd; the guide `install` runs it without these options")
    reader.omit("muster cluster log-sink add audit", "needs a syslog server with a trusted certificate")


def troubleshooting(reader: Reader) -> None:
    reader.on_lab()
    start_shop(reader)


TESTS = {
    "install": install,
    "hosts": hosts,
    "upgrading": upgrading,
    "access": access,
    "alerts": alerts,
    "logs": logs,
    "troubleshooting": troubleshooting,
}
