"""Re-encrypts the key of a restic repository with the cheapest scrypt parameters.

restic spends half a second of CPU time on scrypt whenever it starts, and has no option to change that. The format is in
its design document, under "Keys, Encryption and MAC".

usage: restic_key.py REPOSITORY PASSWORD_FILE
"""

import base64
import hashlib
import json
import pathlib
import subprocess
import sys
from typing import Any

BLOCK = 16


def openssl(arguments: str, data: bytes) -> bytes:
    return subprocess.run(["openssl", *arguments.split()], input=data, stdout=subprocess.PIPE, check=True).stdout


def derive(password: bytes, key: dict[str, Any]) -> tuple[str, str, str]:
    """Returns the encryption key and the two halves of the Poly1305-AES key, in hex."""
    salt = base64.b64decode(key["salt"])
    derived = hashlib.scrypt(password, salt=salt, n=key["N"], r=key["r"], p=key["p"], maxmem=1 << 28)
    return derived[:32].hex(), derived[32:48].hex(), derived[48:].hex()


def main() -> None:
    [file] = pathlib.Path(sys.argv[1], "keys").iterdir()
    password = pathlib.Path(sys.argv[2]).read_bytes().strip()
    key = json.loads(file.read_bytes())
    data = base64.b64decode(key["data"])
    nonce = data[:BLOCK]
    old, _, _ = derive(password, key)
    master = openssl(f"enc -d -aes-256-ctr -K {old} -iv {nonce.hex()}", data[BLOCK:-BLOCK])

    key.update(N=2, r=1, p=1)
    new, mac_k, mac_r = derive(password, key)
    ciphertext = openssl(f"enc -aes-256-ctr -K {new} -iv {nonce.hex()}", master)
    pad = openssl(f"enc -aes-128-ecb -nopad -K {mac_k}", nonce)
    mac = openssl(f"mac -binary -macopt hexkey:{mac_r}{pad.hex()} Poly1305", ciphertext)
    key["data"] = base64.b64encode(nonce + ciphertext + mac).decode()
    content = json.dumps(key).encode()
    file.with_name(hashlib.sha256(content).hexdigest()).write_bytes(content)
    file.unlink()


if __name__ == "__main__":
    main()
