"""Backup repositories that outlive the machines: a shared folder, OpenSSH's server and MinIO."""

from __future__ import annotations

import pathlib
import shutil
from collections.abc import Callable

from tests.behave.lab import SCRIPTS
from tests.examples.cluster import eventually

from .machines import LAPTOP, NAS, Machines

MINIO = "minio-server=2025.01.20.14.49.07"
# In a mount namespace of its own, so that it changes none of this machine's files.
SSHD = f"""set -e
    mount -t tmpfs tmpfs /run
    mkdir /run/sshd
    echo 'root:*:19000::::::' >/run/shadow
    mount --bind /run/shadow /etc/shadow
    exec /usr/sbin/sshd -D -e -f /dev/null -o ListenAddress={LAPTOP} -o HostKey=$PWD/host-key -o PidFile=none \
      -o AuthorizedKeysFile=$PWD/nas-key.pub -o StrictModes=no -o UsePAM=no -o ForceCommand=internal-sftp \
      -o 'Subsystem=sftp internal-sftp'"""


def share_folder(machines: Machines, storage: pathlib.Path) -> list[str]:
    if (storage / "folder").exists():
        shutil.copytree(storage / "folder", NAS / "backups")
    else:
        (NAS / "backups").mkdir()
    return ["/mnt/nas/backups"]


def keep_folder(storage: pathlib.Path) -> None:
    """Takes the shared folder away from machines that are about to be removed."""
    if (NAS / "backups").exists():
        shutil.move(NAS / "backups", storage / "folder")


def serve_sftp(machines: Machines, storage: pathlib.Path) -> list[str]:
    for key in (storage / "host-key", storage / "nas-key"):
        if not key.exists():
            machines.run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key).success("ssh-keygen")
    machines.serve("sshd", 22, storage, "unshare", "--mount", "sh", "-c", SSHD)
    return [f"sftp:root@{LAPTOP}:{storage}/sftp", "--ssh-key", "nas-key"]


def serve_s3(machines: Machines, storage: pathlib.Path) -> list[str]:
    programs = machines.run(SCRIPTS / "fetch.sh", MINIO).success("fetching MinIO")
    if not programs:
        raise RuntimeError(f"cannot fetch `{MINIO}` from conda-forge")
    user, password = "backup", "only-for-tests"
    (storage / "keys.env").write_text(f"AWS_ACCESS_KEY_ID={user}\nAWS_SECRET_ACCESS_KEY={password}\n")
    settings = f"MINIO_ROOT_USER={user} MINIO_ROOT_PASSWORD={password} MINIO_UPDATE=off MINIO_BROWSER=off".split()
    server = [f"{programs}/minio", "server", "--address", f"{LAPTOP}:9000", "s3"]
    machines.serve("s3", 9000, storage, "env", f"HOME={storage}", *settings, *server)
    eventually("MinIO is ready", lambda: machines.curl(f"{LAPTOP}:9000/minio/health/cluster").code == 0)
    return [f"s3:http://{LAPTOP}:9000/backups", "--env-file", "keys.env"]


# Each function makes its repository in `storage` reachable, and returns the arguments of `muster backup set`.
REPOSITORIES: dict[str, Callable[[Machines, pathlib.Path], list[str]]] = {
    "folder": share_folder,
    "sftp": serve_sftp,
    "s3": serve_s3,
}
