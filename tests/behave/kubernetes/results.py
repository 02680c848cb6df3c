"""Keeps results as JSON lines, and prints progress and the summary."""

from __future__ import annotations

import collections
import dataclasses
import json
import pathlib

import report
from adapt import Model
from sides import SILENT, Observation

from kubernetes import deploy, effects
from kubernetes.classify import Comparison, Finding, Verdict


@dataclasses.dataclass
class Result:
    """All that was seen of one file, so that changed rules need no new run."""

    file: str
    converter: str = "muster"
    left_out: str = ""
    omitted: list[str] = dataclasses.field(default_factory=list)
    # These have an entry for each version of the project.
    models: list[Model] = dataclasses.field(default_factory=list)
    reports: list[list[Model]] = dataclasses.field(default_factory=list)
    compose: list[Observation] = dataclasses.field(default_factory=list)
    kubernetes: list[Observation] = dataclasses.field(default_factory=list)

    def rounds(self) -> list[list[Finding]]:
        rounds = zip(self.models, self.reports, self.compose, self.kubernetes)
        return [Comparison(self.storage_class(), *one).findings() for one in rounds]

    def storage_class(self) -> str:
        return deploy.storage_class(self.models[0]) if self.converter == "muster" else "standard"

    def effects(self) -> set[str]:
        found = (effects.of(one.difference) for one in self.findings() if one.verdict is not Verdict.INHERENT)
        return set(filter(None, found))

    def findings(self) -> list[Finding]:
        return list(dict.fromkeys(one for found in self.rounds() for one in found))

    def verdict(self) -> Verdict:
        return max((one.verdict for one in self.findings()), default=Verdict.INHERENT)

    def has_passed(self) -> bool:
        return not self.left_out and self.verdict() is not Verdict.UNREPORTED

    def is_settled(self) -> bool:
        """Returns false if the last round has an unreported difference that may pass with time."""
        unreported = [one.difference for one in self.rounds()[-1] if one.verdict is Verdict.UNREPORTED]
        return not any(one.property.startswith(("reaches", "published", "replicas", SILENT)) for one in unreported)


def load(path: pathlib.Path) -> dict[str, Result]:
    """Returns the last result of each file."""
    results = {}
    for line in path.read_text().splitlines() if path.exists() else []:
        fields = json.loads(line)
        if "kubernetes" not in fields:
            raise SystemExit(f"behave: {path} has results of another target; choose another file")
        for side in ("compose", "kubernetes"):
            fields[side] = [Observation(**seen) for seen in fields[side]]
        results[fields["file"]] = Result(**fields)
    return results


def save(path: pathlib.Path, result: Result) -> None:
    with path.open("a") as file:
        file.write(json.dumps(dataclasses.asdict(result)) + "\n")


def progress(position: str, result: Result) -> None:
    if result.left_out:
        print(f"{position} {result.file}: left out: {result.left_out}", flush=True)
        return
    counts = collections.Counter(one.verdict for one in result.findings())
    times = [
        f"{sum(sum(seen.seconds.values()) for seen in side):.0f} s" for side in (result.compose, result.kubernetes)
    ]
    verdict = f"{counts[Verdict.REPORTED]} reported, {counts[Verdict.UNREPORTED]} unreported"
    if result.converter != "muster":
        verdict = result.kubernetes[-1].error or f"{counts[Verdict.UNREPORTED]} differences"
    print(f"{position} {result.file}: {verdict} ({' and '.join(times)})", flush=True)


def summary(results: list[Result]) -> int:
    """Prints unreported differences and all counts; returns the number of files that have such differences."""
    compared = [result for result in results if not result.left_out]
    causes: dict[Verdict, collections.Counter[str]] = {verdict: collections.Counter() for verdict in Verdict}
    for result in compared:
        for verdict, cause in {(one.verdict, one.cause) for one in result.findings()}:
            causes[verdict][cause] += 1
        print_unreported(result)
    counts = collections.Counter(result.verdict() for result in compared)
    print(
        f"\n{len(results)} files: {counts[Verdict.INHERENT]} with only inherent differences, "
        f"{counts[Verdict.REPORTED]} with reported ones, {counts[Verdict.UNREPORTED]} with unreported ones, "
        f"{len(results) - len(compared)} left out"
    )
    n_running = sum(not result.kubernetes[-1].error for result in compared)
    print(f"{n_running} of {len(compared)} ran on Kubernetes before and after the change")
    n_same = sum(all(one.verdict is Verdict.INHERENT for one in result.rounds()[0]) for result in compared)
    print(f"{n_same} had only inherent differences before the change")
    report.table_of("left out", collections.Counter(report.why(one.left_out) for one in results if one.left_out))
    report.table_of(
        "not compared, in files", collections.Counter(what for one in compared for what in set(one.omitted))
    )
    for verdict in Verdict:
        report.table_of(f"{verdict.name.lower()} differences, in files", causes[verdict])
    print_effects(compared)
    return counts[Verdict.UNREPORTED]


def kompose_summary(results: list[Result]) -> None:
    """Prints the counts without calling anything unreported, since the warnings of Kompose are not evaluated."""
    compared = [result for result in results if not result.left_out]
    n_same = sum(result.verdict() is Verdict.INHERENT for result in compared)
    print(f"\n{len(results)} files: {n_same} with only inherent differences, {len(results) - len(compared)} left out")
    print_effects(compared)


def print_effects(compared: list[Result]) -> None:
    found = [result.effects() or {"none"} for result in compared]
    report.table_of("serious differences, in files", collections.Counter(name for one in found for name in one))


def print_unreported(result: Result) -> None:
    unreported = [one for one in result.findings() if one.verdict is Verdict.UNREPORTED]
    if unreported:
        print(f"{result.file}: {len(unreported)} unreported")
    first = result.rounds()[0]
    for finding in unreported[: report.DIFFERENCES_SHOWN]:
        one, when = finding.difference, "" if finding in first else " (after the change)"
        print(f"    {one.place()}{when}: {one.compose[:150]} -> {one.muster[:400]}")
