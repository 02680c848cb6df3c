"""Compares the requests per second of the ingress in two muster programs, on loopback.

usage: ingress_rate.py PREVIOUS CURRENT [ROUNDS]

Both are loaded at the same time on one core, so that they share the noise of the machine.

Needs nginx, h2load and openssl. The site has an open and a protected path, so every request is checked for ambiguity.
"""

import json
import os
import re
import socket
import statistics
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

SITE = "page.example"
PATH = "/assets/index-B3xk9.js?v=1"
SECONDS = 2
PROTOCOLS = {"HTTP/1.1": ["--h1", "-c", "64"], "HTTP/2": ["-c", "16", "-m", "16"]}


def start(stack: ExitStack, command: list[str], stdin: int = subprocess.DEVNULL) -> None:
    process = stack.enter_context(subprocess.Popen(command, stdin=stdin))
    stack.callback(process.terminate)


def start_backend(stack: ExitStack, folder: Path) -> int:
    with socket.create_server(("127.0.0.1", 0)) as free:
        port: int = free.getsockname()[1]
    (folder / f"{port}.conf").write_text(
        f"daemon off; master_process off; pid {folder}/{port}.pid; events {{}} http {{ access_log off; "
        f"keepalive_requests 1000000000; server {{ listen 127.0.0.1:{port}; return 200 'a small page'; }} }}"
    )
    start(stack, ["nginx", "-e", "stderr", "-c", str(folder / f"{port}.conf")])
    return port


def start_ingress(stack: ExitStack, program: str, folder: Path, backend: int) -> int:
    """Starts the ingress as an agent does. Returns its port for HTTPS."""
    http, https = (stack.enter_context(socket.create_server(("127.0.0.1", 0), backlog=1024)) for _ in range(2))
    port: int = https.getsockname()[1]
    orders = stack.enter_context(socket.create_server(str(folder / f"{port}.sock"), family=socket.AF_UNIX))
    start(stack, [program, "ingress-proxy"], orders.fileno())
    control = stack.enter_context(socket.socket(socket.AF_UNIX))
    control.connect(orders.getsockname())
    log = stack.enter_context((folder / f"{port}.log").open("wb"))
    protected = {"paths": [{"prefix": "/admin"}], "filters": {"clients": ["192.0.2.0/24"]}}
    sites = [
        {"app": "bench", "service": "page", "route": {"hosts": [SITE]} | route, "replicas": {1: f"127.0.0.1:{backend}"}}
        for route in ({}, protected)
    ]
    pair = {"chain": (folder / "cert.pem").read_text(), "key": (folder / "key.pem").read_text()}
    messages: list[tuple[object, list[int]]] = [
        ("listen", [http.fileno(), https.fileno()]),
        ("log", [log.fileno()]),
        ({"certify": [pair]}, []),
        ({"serve": {"routes": sites}}, []),
    ]
    for order, files in messages:
        text = json.dumps(order).encode()
        socket.send_fds(control, [len(text).to_bytes(4, "big")], files)
        control.sendall(text)
        answer = control.recv(int.from_bytes(control.recv(4, socket.MSG_WAITALL), "big"), socket.MSG_WAITALL)
        if answer != b'"done"':
            sys.exit(f"{program} answered {answer!r}")
    return port


def rate(port: int, options: list[str]) -> float:
    command = ["h2load", "-D", str(SECONDS), *options, f"--connect-to=127.0.0.1:{port}", f"https://{SITE}{PATH}"]
    output = subprocess.run(command, check=True, capture_output=True, text=True).stdout
    found = re.search(r"([\d.]+) req/s", output)
    if not found or " 0 failed" not in output or "0 3xx, 0 4xx, 0 5xx" not in output:
        sys.exit(f"requests failed:\n{output}")
    return float(found[1])


def main() -> None:
    if len(sys.argv) not in (3, 4):
        sys.exit(__doc__)
    n_rounds = int(sys.argv[3]) if len(sys.argv) == 4 else 30
    os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        request = f"req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={SITE}"
        files = f"-keyout key.pem -out cert.pem -addext subjectAltName=DNS:{SITE}"
        subprocess.run(["openssl", *request.split(), *files.split()], cwd=folder, check=True, capture_output=True)
        previous, current = (start_ingress(stack, one, folder, start_backend(stack, folder)) for one in sys.argv[1:3])
        pool = stack.enter_context(ThreadPoolExecutor(2))
        for name, options in PROTOCOLS.items():
            rates: dict[int, list[float]] = {previous: [], current: []}
            for index in range(n_rounds):
                ports = (previous, current) if index % 2 else (current, previous)
                for port, found in zip(ports, pool.map(rate, ports, [options] * 2), strict=True):
                    rates[port].append(found)
            ratios = [new / old for old, new in zip(rates[previous], rates[current], strict=True)]
            low, median, high = statistics.quantiles(ratios)
            old, new = (statistics.median(rates[port]) for port in (previous, current))
            print(f"{name}: {new:.0f}/s, previous {old:.0f}/s; ratio {median:.3f} (quartiles {low:.3f}, {high:.3f})")


if __name__ == "__main__":
    main()
