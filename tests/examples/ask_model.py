"""Clients of the inference example. Send files of known types until a file STOP exists, and print each outcome as JSON.

usage: ask_model.py STOP ADDRESS…
"""

from __future__ import annotations

import http.client
import itertools
import json
import pathlib
import sys
import time
from concurrent.futures import ThreadPoolExecutor

REPOSITORY = pathlib.Path(__file__).resolve().parents[2]
PATTERNS = {
    "rust": "src/logic/*.rs",
    "python": "tests/behave/*.py",
    "shell": "tests/lab/*.sh",
    "markdown": "docs/guides/*.md",
}
N_CLIENTS = 8
# All clients send at the same moments, so that there is something to batch.
PERIOD_S = 0.25
RUN_MAX_S = 900


def ask(address: str, expected: str, file: pathlib.Path) -> dict[str, object]:
    connection = http.client.HTTPConnection(address, timeout=30)
    try:
        connection.request("POST", "/identify", file.read_bytes(), {"Host": "model.localhost"})
        response = connection.getresponse()
        if response.status != 200:
            return {"error": f"status {response.status}"}
        return {"expected": expected, **json.load(response)}
    except (OSError, http.client.HTTPException) as error:
        return {"error": repr(error)}
    finally:
        connection.close()


def main(stop: str, *addresses: str) -> None:
    files = itertools.cycle((kind, file) for kind, pattern in PATTERNS.items() for file in REPOSITORY.glob(pattern))
    hosts = itertools.cycle(addresses)
    deadline = time.monotonic() + RUN_MAX_S
    with ThreadPoolExecutor(N_CLIENTS) as clients:
        while not pathlib.Path(stop).exists() and time.monotonic() < deadline:
            for outcome in [clients.submit(ask, next(hosts), *next(files)) for _ in range(N_CLIENTS)]:
                print(json.dumps(outcome.result()), flush=True)
            time.sleep(PERIOD_S - time.monotonic() % PERIOD_S)


if __name__ == "__main__":
    main(*sys.argv[1:])
