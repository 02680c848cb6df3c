"""Describes what a program in a container sees of itself: how it was started, what it may do, its files."""

from __future__ import annotations

import hashlib
import os
import resource
import socket
import stat
import sys

# Set by the engine for every container, or by the comparison itself.
OWN_VARIABLES = {"PROBE", "HOSTNAME"}
CAPABILITIES = (
    "CHOWN DAC_OVERRIDE DAC_READ_SEARCH FOWNER FSETID KILL SETGID SETUID SETPCAP LINUX_IMMUTABLE NET_BIND_SERVICE "
    "NET_BROADCAST NET_ADMIN NET_RAW IPC_LOCK IPC_OWNER SYS_MODULE SYS_RAWIO SYS_CHROOT SYS_PTRACE SYS_PACCT SYS_ADMIN "
    "SYS_BOOT SYS_NICE SYS_RESOURCE SYS_TIME SYS_TTY_CONFIG MKNOD LEASE AUDIT_WRITE AUDIT_CONTROL SETFCAP MAC_OVERRIDE "
    "MAC_ADMIN SYSLOG WAKE_ALARM BLOCK_SUSPEND AUDIT_READ PERFMON BPF CHECKPOINT_RESTORE"
).split()
# What is compared of the control group: its file in version 2, and in version 1.
CONTROLS = {
    "memory": ("memory.max", "memory/memory.limit_in_bytes"),
    "memory reservation": ("memory.low", "memory/memory.soft_limit_in_bytes"),
    "memory and swap": ("memory.swap.max", "memory/memory.memsw.limit_in_bytes"),
    "cpu quota": ("cpu.max", "cpu/cpu.cfs_quota_us"),
    "cpu weight": ("cpu.weight", "cpu/cpu.shares"),
    "cpu set": ("cpuset.cpus", "cpuset/cpuset.cpus"),
    "processes": ("pids.max", "pids/pids.max"),
}
# Mounts that every container has, each with contents of its own.
COMMON_MOUNTS = ("/", "/proc", "/dev", "/sys", "/etc/resolv.conf", "/etc/hostname", "/etc/hosts")
# Of a folder, so many entries are described one by one.
ENTRIES_MAX = 200
# Larger files are compared by size.
READ_MAX = 1 << 20
# Prefix of the files that probes write, to see whether data is shared and kept.
MARKER = ".written-by-"


def everything(files: list[str], given: list[str], hosts: list[str], sysctls: list[str]) -> dict[str, object]:
    """Returns all properties, each under the name that the report uses."""
    status = dict(line.split(":\t", 1) for line in lines("/proc/self/status") if ":\t" in line)
    return {
        "command": sys.argv[1:],
        "environment": {name: value for name, value in os.environ.items() if name not in OWN_VARIABLES},
        "working directory": os.getcwd(),
        "user": f"{os.getuid()}:{os.getgid()}",
        "groups": sorted(os.getgroups()),
        "capabilities": capabilities(status["CapEff"]),
        "capabilities, at most": capabilities(status["CapBnd"]),
        "no new privileges": status["NoNewPrivs"],
        "seccomp": status["Seccomp"],
        "input": input_kind(),
        "is process 1": os.getpid() == 1,
        "hostname": socket.gethostname(),
        "domain name": (lines("/proc/sys/kernel/domainname") or [""])[0],
        "resolver": sorted(line for line in lines("/etc/resolv.conf") if line.startswith(("search", "options"))),
        "hosts": {host: addresses(host) for host in hosts},
        # Whether configs and secrets are mounted or copied is up to the engine.
        "mounts": {target: options for target, options in mounts().items() if target not in given},
        "configs and secrets": {path: given_file(path) for path in given},
        "files": {path: describe(path) for path in files},
        "devices": sorted(set(os.listdir("/dev"))),
        "limits": limits(),
        "sysctls": {name: lines("/proc/sys/" + name.replace(".", "/")) for name in sysctls},
    }


def lines(path: str) -> list[str]:
    """Returns the lines of a text file; none when it cannot be read."""
    try:
        with open(path, errors="replace") as file:
            return file.read().splitlines()
    except OSError:
        return []


def capabilities(mask: str) -> list[str]:
    bits = int(mask, 16)
    return [name for n, name in enumerate(CAPABILITIES) if bits >> n & 1]


def input_kind() -> str:
    if os.isatty(0):
        return "terminal"
    try:
        return "none" if os.readlink("/proc/self/fd/0") == "/dev/null" else "pipe"
    except OSError:
        return "closed"


def addresses(host: str) -> list[str]:
    """Returns the addresses of a name in `/etc/hosts`."""
    entries = [line.split("#")[0].split() for line in lines("/etc/hosts")]
    return sorted(entry[0] for entry in entries if host in entry[1:])


def mounts() -> dict[str, str]:
    """Returns kind and options of each mount that the file asked for, and of `/` and `/dev/shm`."""
    found = {}
    for line in lines("/proc/self/mountinfo"):
        left, right = line.split(" - ")
        target, options = left.split()[4:6]
        kind, _, own_options = right.split()[:3]
        masked = target.startswith(("/proc/", "/sys/", "/dev/")) and target != "/dev/shm"
        if target == "/":
            found[target] = options.split(",")[0]
        elif target not in COMMON_MOUNTS and not masked:
            sizes = [option for option in own_options.split(",") if option.startswith(("size=", "mode="))]
            described = [kind if kind == "tmpfs" else "files", *options.split(","), *(sizes if kind == "tmpfs" else [])]
            found[target] = " ".join(option for option in described if option != "relatime")
    return found


def describe(path: str) -> object:
    """Returns owner, mode and content of a file, or of a folder with all that is in it."""
    try:
        status = os.stat(path)
        if not stat.S_ISDIR(status.st_mode):
            return one_file(path, status)
        entries: dict[str, str] = {".": owner(status)}
        # The kubelet links to the files of a ConfigMap or Secret. That is one difference, and the files are compared.
        is_linked = os.path.islink(f"{path}/..data")
        if is_linked:
            entries["..data"] = "links"
        for folder, folders, files in os.walk(path, followlinks=is_linked):
            folders[:] = sorted(name for name in folders if not (is_linked and name.startswith("..")))
            for name in sorted(folders + [name for name in files if not name.startswith(MARKER)]):
                if len(entries) > ENTRIES_MAX:
                    return entries
                entry = os.path.join(folder, name)
                entries[os.path.relpath(entry, path)] = one_file(entry, os.stat(entry, follow_symlinks=is_linked))
        return entries
    except OSError as error:
        return error.strerror


def markers(folder: str) -> list[str]:
    """Returns the services that have written to a folder."""
    try:
        return sorted(name.removeprefix(MARKER) for name in os.listdir(folder) if name.startswith(MARKER))
    except OSError:
        return []


def given_file(path: str) -> dict[str, str]:
    """Returns content and owner apart."""
    try:
        described = one_file(path, os.stat(path))
    except OSError as error:
        return {"content": error.strerror or "?"}
    mode, owner, content = described.split(" ", 2)
    return {"content": content, "owner": f"{mode} {owner}"}


def owner(status: os.stat_result) -> str:
    return f"{stat.filemode(status.st_mode)} {status.st_uid}:{status.st_gid}"


def one_file(path: str, status: os.stat_result) -> str:
    if not stat.S_ISREG(status.st_mode):
        return owner(status)
    if status.st_size > READ_MAX:
        return f"{owner(status)} {status.st_size} bytes"
    try:
        with open(path, "rb") as file:
            return f"{owner(status)} {status.st_size} bytes, {hashlib.sha256(file.read()).hexdigest()[:12]}"
    except OSError as error:
        return f"{owner(status)} {error.strerror}"


def limits() -> dict[str, object]:
    """Returns the limits of the process and of its control group."""
    found: dict[str, object] = {}
    for name in dir(resource):
        if name.startswith("RLIMIT_"):
            found[name[7:].lower()] = list(resource.getrlimit(getattr(resource, name)))
    for name, paths in CONTROLS.items():
        found[name] = next((text[0] for path in paths if (text := lines("/sys/fs/cgroup/" + path))), "unknown")
    found["oom score"] = lines("/proc/self/oom_score_adj")[0]
    return found
