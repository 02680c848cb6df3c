"""Runs the commands of the guides in docs/guides on real hosts, in the order of each page.

usage: python3 -m tests.guides [NAME…]    (`make test-guides`)
"""

from __future__ import annotations

import argparse
import os
import pathlib
import shutil
import signal
import sys
import time
import traceback

from tests.behave.lab import REPOSITORY

from . import apps, data, hosts, network, page
from .reader import Reader

TESTS = apps.TESTS | data.TESTS | hosts.TESTS | network.TESTS


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser("guides", description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("names", nargs="*", metavar="NAME", help="guides such as `first-app` (all)")
    program = os.environ.get("MUSTER") or REPOSITORY / "target/debug/muster"
    parser.add_argument("--muster", type=pathlib.Path, default=program, help="the program")
    parser.add_argument("--results", type=pathlib.Path, default=REPOSITORY / "target/guides", help="folder for logs")
    options = parser.parse_args()
    if unknown := set(options.names) - set(page.names()):
        parser.error(f"unknown guide: {', '.join(unknown)}; choose from {', '.join(page.names())}")
    if not options.muster.is_file():
        parser.error(f"`{options.muster}` does not exist; run `make build`")
    return options


def passes(reader: Reader) -> bool:
    name, began = reader.page.name, time.monotonic()
    shutil.rmtree(reader.results, ignore_errors=True)
    reader.results.mkdir(parents=True)
    try:
        if name not in TESTS:
            raise AssertionError(f"{name}.md has commands, but no test in tests/guides")
        TESTS[name](reader)
        reader.advance(None)
    except Exception:
        traceback.print_exc()
        print(f"{name}: FAILED; the logs are in {reader.results}", flush=True)
        return False
    finally:
        reader.close()
    print(f"{name}: {reader.n_run} commands passed in {time.monotonic() - began:.0f} s", flush=True)
    for command, reason in reader.omitted:
        print(f"  NOT RUN: {command}\n    {reason}", flush=True)
    return True


def main() -> int:
    # Exit through Python, so that the lab is removed.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    options = arguments()
    muster, results = options.muster.resolve(), options.results.resolve()
    readers = [Reader(page.Page.read(name), muster, results / name) for name in options.names or page.names()]
    failed = [reader.page.name for reader in readers if not passes(reader)]
    n_run, n_omitted = sum(reader.n_run for reader in readers), sum(len(reader.omitted) for reader in readers)
    print(
        f"guides: {n_run} commands passed, {n_omitted} not run" + (f"; FAILED: {', '.join(failed)}" if failed else "")
    )
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
