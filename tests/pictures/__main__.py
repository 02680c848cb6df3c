"""Makes each picture on a new lab of three hosts, writes it to docs/pictures, and removes the lab."""

import argparse
import os
import signal
import sys
from pathlib import Path

from . import dashboard, recording
from .cluster import REPOSITORY, cluster

PICTURES = ["recording", "dashboard"]


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.pictures", description=__doc__)
    parser.add_argument("--only", choices=PICTURES)
    parser.add_argument("--folder", type=Path, default=REPOSITORY / "docs/pictures")
    options = parser.parse_args()
    os.environ.setdefault("MUSTER_LAB_NAME", "pictures")
    # An exception removes the lab, which the signal's default action would leave running.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    if options.only != "dashboard":
        with cluster(recording.IMAGES):
            (options.folder / "demo.svg").write_text(recording.record())
    if options.only != "recording":
        with cluster(dashboard.IMAGES):
            (options.folder / "dashboard.png").write_bytes(dashboard.photograph())


main()
