"""Judges what the clients saw while parts of the cluster failed."""

from __future__ import annotations

import bisect
import collections
import dataclasses
import pathlib

from faults import Strike

# Share of the requests to hosts without a fault that may fail.
FAILED_SHARE_MAX = 0.005
# An answer that takes longer than this counts as slow, not as failed.
SLOW_S = 1.0


@dataclasses.dataclass(frozen=True)
class Step:
    """One or two faults at a time. Times are monotonic seconds."""

    strikes: list[Strike]
    began: float
    recovered: float
    # What was still wrong when the time for recovery was over.
    trouble: str

    def name(self) -> str:
        return " + ".join(sorted(strike.fault for strike in self.strikes))

    def concerns(self, request: Request) -> bool:
        """Returns whether a request went to a host with a fault."""
        return request.began < self.recovered and request.host in {strike.host for strike in self.strikes}


@dataclasses.dataclass(frozen=True)
class Request:
    """What `load.py` says of a request."""

    what: str
    host: str
    began: float
    seconds: float
    said: str


@dataclasses.dataclass
class Tally:
    """The requests during the steps with the same faults."""

    n_all: int = 0
    n_slow: int = 0
    failed: collections.Counter[str] = dataclasses.field(default_factory=collections.Counter)

    def add(self, request: Request) -> None:
        self.n_all += 1
        if request.said.startswith("HTTP/1.0 200"):
            self.n_slow += request.seconds > SLOW_S
        else:
            self.failed[request.said] += 1

    def __str__(self) -> str:
        n_failed = self.failed.total()
        why = ", ".join(f"{said}: {n}" for said, n in self.failed.most_common())
        share = n_failed / max(self.n_all, 1)
        return f"{n_failed} of {self.n_all} failed ({share:.2%}), {self.n_slow} slow" + (f"; {why}" if why else "")


def read(path: pathlib.Path) -> list[Request]:
    """Returns the requests in the order in which they began. The last line may be cut off."""
    rows = [line.split("\t") for line in path.read_text().splitlines()[:-1]]
    found = [Request(what, host, float(began), float(seconds), said) for what, host, began, seconds, said in rows]
    return sorted(found, key=lambda request: request.began)


def summary(steps: list[Step], requests: list[Request]) -> bool:
    """Prints what came of it all. Returns whether the cluster kept its promises."""
    begins = [step.began for step in steps]
    by_fault: dict[str, Tally] = collections.defaultdict(Tally)
    total = Tally()
    for request in (one for one in requests if one.what == "page"):
        step = steps[max(0, bisect.bisect(begins, request.began) - 1)]
        if not step.concerns(request):
            by_fault[step.name()].add(request)
            total.add(request)
    print("\nrequests to hosts without a fault:")
    for name, tally in sorted(by_fault.items(), key=lambda item: -item[1].failed.total()):
        print(f"  {name}: {tally}")
    print(f"  all: {total}")
    confirmed, lost = writes(requests)
    print(f"confirmed writes: {confirmed}, lost: {len(lost)}" + (f", the first after {lost[0]}" if lost else ""))
    stuck = [step for step in steps if step.trouble]
    print(f"steps: {len(steps)}, not recovered: {len(stuck)}")
    return not stuck and not lost and total.failed.total() <= total.n_all * FAILED_SHARE_MAX


def writes(requests: list[Request]) -> tuple[int, list[int]]:
    """Returns how many numbers Redis confirmed, and those after which it counted back."""
    counts = [int(request.said[1:]) for request in requests if request.what == "count" and request.said[:1] == ":"]
    return len(counts), [before for before, after in zip(counts, counts[1:]) if after <= before]
