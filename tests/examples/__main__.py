"""Runs the larger examples of compose-examples/ on three lab hosts, and checks their results.

usage: python3 -m tests.examples [NAME…]    (`make examples`)
"""

from __future__ import annotations

import argparse
import os
import pathlib
import signal
import sys
import time
import traceback

from tests.behave.lab import REPOSITORY

from . import homelab, inference, pipeline, shop, training
from .cluster import Cluster

EXAMPLES = {"shop": shop, "inference": inference, "training": training, "pipeline": pipeline, "homelab": homelab}


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser("examples", description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("names", nargs="*", metavar="NAME", help=f"some of {', '.join(EXAMPLES)} (all)")
    program = os.environ.get("MUSTER") or REPOSITORY / "target/debug/muster"
    parser.add_argument("--muster", type=pathlib.Path, default=program, help="the program")
    results = REPOSITORY / "target/examples"
    parser.add_argument("--results", type=pathlib.Path, default=results, help="folder for logs and pictures")
    options = parser.parse_args()
    if unknown := set(options.names) - set(EXAMPLES):
        parser.error(f"unknown example: {', '.join(unknown)}; choose from {', '.join(EXAMPLES)}")
    if not options.muster.is_file():
        parser.error(f"`{options.muster}` does not exist; run `make build`")
    return options


def passes(name: str, options: argparse.Namespace) -> bool:
    print(f"{name}:", flush=True)
    began, results = time.monotonic(), options.results.resolve() / name
    try:
        with Cluster(options.muster.resolve(), name, results, EXAMPLES[name].IMAGES) as cluster:
            EXAMPLES[name].test(cluster)
    except Exception:
        traceback.print_exc()
        print(f"{name}: FAILED; the logs are in {results}", flush=True)
        return False
    print(f"{name}: passed in {time.monotonic() - began:.0f} s", flush=True)
    return True


def main() -> int:
    # Exit through Python, so that the lab is removed.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    options = arguments()
    failed = [name for name in options.names or EXAMPLES if not passes(name, options)]
    print(f"examples: FAILED: {', '.join(failed)}" if failed else "examples: all passed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
