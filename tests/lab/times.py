"""Lists the tests of the last `make test` that took the most time, and the sum for each test program.

usage: python3 tests/lab/times.py [JUNIT_FILE]
"""

import collections
import pathlib
import re
import sys
from dataclasses import dataclass
from xml.etree import ElementTree

DEFAULT_REPORT = pathlib.Path(__file__).resolve().parents[2] / "target/nextest/default/junit.xml"
LISTED = 40


@dataclass
class Timing:
    program: str
    name: str
    seconds: float
    cpu_seconds: float | None
    """Only cluster tests report it, with that of their hosts."""


def read(report: pathlib.Path) -> list[Timing]:
    timings = []
    for case in ElementTree.parse(report).iter("testcase"):
        cpu = re.search(r"cpu_seconds (\S+)", case.findtext("system-out", ""))
        seconds = float(case.attrib["time"])
        timings.append(Timing(case.attrib["classname"], case.attrib["name"], seconds, float(cpu[1]) if cpu else None))
    return timings


def print_row(timings: list[Timing], name: str) -> None:
    cpu = [timing.cpu_seconds for timing in timings if timing.cpu_seconds is not None]
    print(f"{sum(timing.seconds for timing in timings):8.1f} {f'{sum(cpu):.1f}' if cpu else '-':>8}  {name}")


def main() -> None:
    timings = read(pathlib.Path(sys.argv[1]) if sys.argv[1:] else DEFAULT_REPORT)
    programs: dict[str, list[Timing]] = collections.defaultdict(list)
    print(" SECONDS      CPU  TEST")
    for rank, timing in enumerate(sorted(timings, key=lambda timing: -timing.seconds)):
        programs[timing.program].append(timing)
        if rank < LISTED:
            print_row([timing], f"{timing.program} {timing.name}")
    print()
    for program, own in sorted(programs.items()):
        print_row(own, f"{program}: {len(own)} tests")


if __name__ == "__main__":
    main()
