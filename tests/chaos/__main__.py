"""Breaks parts of a cluster at random while clients use it, and checks that it recovers.

usage: python3 tests/chaos [--seconds N] [--seed N] [--faults NAME,…]    (`make chaos`)
"""

from __future__ import annotations

import argparse
import os
import pathlib
import signal
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor

import report
from cluster import HERE, HOSTS, OUTSIDE, REPOSITORY, Cluster, Failed
from faults import FAULTS, LEFT_OUT, Strike, sequence
from report import Step

RECOVERY_MAX_S = 120
# Between two steps: requests that fail late show up there.
CALM_S = 5


def main() -> int:
    # So that the lab is removed then, too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    options = arguments()
    for name in set(options.faults) & set(LEFT_OUT):
        print(f"left out: {name}: {LEFT_OUT[name]}")
        options.faults.remove(name)
    with tempfile.TemporaryDirectory(prefix="chaos-") as folder:
        logs = options.logs or pathlib.Path(folder)
        logs.mkdir(parents=True, exist_ok=True)
        requests = logs / "requests.tsv"
        requests.unlink(missing_ok=True)
        with Cluster(options.muster, logs) as cluster:
            clients = [f"{host}={cluster.lab('addr', host)}" for host in HOSTS]
            if trouble := cluster.recover(RECOVERY_MAX_S)[1]:
                print(f"chaos: the cluster is not well before any fault: {trouble}", file=sys.stderr)
                return 1
            cluster.lab("spawn", OUTSIDE, "load", str(requests), "python3", "-ISB", str(HERE / "load.py"), *clients)
            steps = run(cluster, options)
        return 0 if report.summary(steps, report.read(requests)) else 1


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="chaos", description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--seconds", type=float, default=600, help="how long faults go on (600)")
    parser.add_argument("--seed", type=int, default=1, help="the same seed gives the same faults (1)")
    parser.add_argument("--faults", type=names, default=list(FAULTS), help=f"some of {', '.join(FAULTS)}")
    parser.add_argument("--logs", type=pathlib.Path, help="folder to keep the logs of agents and clients in")
    default = REPOSITORY / "target/debug/muster"
    parser.add_argument("--muster", type=pathlib.Path, default=os.environ.get("MUSTER", default), help="the program")
    options = parser.parse_args()
    if not options.muster.is_file():
        parser.error(f"there is no `{options.muster}`; `make build` makes it")
    return options


def names(text: str) -> list[str]:
    found = text.split(",")
    if unknown := set(found) - set(FAULTS):
        raise argparse.ArgumentTypeError(f"unknown: {', '.join(unknown)}; there are {', '.join(FAULTS)}")
    return found


def run(cluster: Cluster, options: argparse.Namespace) -> list[Step]:
    """One step after the other until the time is over. Prints a line for each."""
    steps: list[Step] = []
    end = time.monotonic() + options.seconds
    for strikes in sequence(options.seed, options.faults):
        began = time.monotonic()
        trouble = " ".join(happen(cluster, strikes))
        took, still = cluster.recover(RECOVERY_MAX_S)
        trouble = trouble or still
        steps.append(Step(strikes, began, time.monotonic(), trouble))
        result = f"NOT RECOVERED: {trouble}" if trouble else f"recovered after {took:.1f} s"
        print(f"{time.strftime('%T')} {' + '.join(map(str, strikes))}: {result}", flush=True)
        time.sleep(CALM_S)
        if time.monotonic() > end:
            break
    return steps


def happen(cluster: Cluster, strikes: list[Strike]) -> list[str]:
    """Strikes at the same time. Returns what could not be done, such as stopping an agent that had crashed."""

    def one(strike: Strike) -> str:
        try:
            strike.happen(cluster)
        except Failed as error:
            return str(error)
        return ""

    with ThreadPoolExecutor(len(strikes)) as threads:
        return [error for error in threads.map(one, strikes) if error]


if __name__ == "__main__":
    try:
        sys.exit(main())
    except Failed as error:
        sys.exit(f"chaos: {error}")
