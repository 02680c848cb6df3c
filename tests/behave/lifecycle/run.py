"""Plays sequences on both sides, several at a time, and shrinks the first one that fails."""

from __future__ import annotations

import argparse
import contextlib
import dataclasses
import itertools
import pathlib
import statistics
import time
from concurrent.futures import ThreadPoolExecutor

import lab

from .judge import EDIT_REPLACES, Judge, Outcome
from .players import Compose, Git, Muster, Player
from .scenario import EDITS, Files, Scenario
from .stage import FIRST_IMAGE, FOREIGN_IMAGE, RESULTS, Stage

CASES = pathlib.Path(__file__).with_name("cases.txt")
FIRST_PORT = 20000
NUMBERS = itertools.count(1)


@dataclasses.dataclass
class Result:
    scenario: Scenario
    transcript: pathlib.Path
    differences: list[str] = dataclasses.field(default_factory=list)
    # With Docker Compose and with muster, of each `up` or `restart` that interrupted the app on both.
    downtimes: list[tuple[float, float]] = dataclasses.field(default_factory=list)

    def record(self, step: str, theirs: Outcome, ours: Outcome) -> None:
        with self.transcript.open("a") as file:
            print(f"{time.strftime('%T')} $ {step}\n{ours.errors}{ours.output}".rstrip(), file=file)
            for side, outcome in [("muster", ours), ("Docker Compose", theirs)]:
                print(f"= {side}: exit code {outcome.code}, down {outcome.downtime_s} s, {outcome.page}", file=file)

    def kind(self) -> str | None:
        return self.differences[0].split(":")[0] if self.differences else None


def play(stage: Stage, scenario: Scenario) -> Result:
    """Stops at the first step with a difference."""
    number, origin = next(NUMBERS), scenario.habits["origin"]
    name, port = f"s{number}", FIRST_PORT + number
    muster = (Git if origin == "git" else Muster)(stage, scenario, stage.repositories / name, port)
    players: list[Player] = [Compose(stage, scenario, stage.scratch / "compose" / name, port), muster]
    result = Result(scenario, RESULTS / f"{name}.log")
    judge, files, image = Judge(origin), Files(), FIRST_IMAGE
    deployed = files
    for player in players:
        player.edit(files, image)
    for position, step in enumerate(scenario.steps):
        if step in EDITS:
            files = files.after(step)
            image = stage.push_tag(f"{name}-{files.tag}") if step == "new-tag" else image
            for player in players:
                player.edit(files, FOREIGN_IMAGE if files.mistake == "foreign-image" else image)
            continue
        with ThreadPoolExecutor() as sides:
            theirs, ours = sides.map(Player.play, players, [step, step])
        result.record(step, theirs, ours)
        both_served = judge.both_serve
        is_edit = step == "up" and files != deployed and files == dataclasses.replace(deployed, message=files.message)
        sends_edit = is_edit and EDIT_REPLACES in muster.check()
        deployed = files if step == "up" else deployed
        result.differences = judge.differences(step, theirs, ours, sends_edit)
        # An app that serves on neither side would pass every comparison.
        if step == "up" and bool(theirs.page) != scenario.can_serve(files):
            result.differences.append(f"broken test: Docker Compose answers {theirs.page}\n{theirs.errors}")
        if result.differences:
            result.scenario = Scenario(scenario.habits, scenario.steps[: position + 1])
            break
        if both_served and judge.both_serve and not judge.has_declined and not sends_edit and step != "run":
            result.downtimes.append((theirs.downtime_s, ours.downtime_s))
        if judge.both_serve:
            for player in players:
                player.page(f"note{position}")
    for player in players:
        player.remove()
    return result


def shrink(stage: Stage, pool: ThreadPoolExecutor, jobs: int, failure: Result) -> Result:
    candidates = list(failure.scenario.simpler())
    for start in range(0, len(candidates), jobs):
        results = list(pool.map(lambda scenario: play(stage, scenario), candidates[start : start + jobs]))
        if same := [result for result in results if result.kind() == failure.kind()]:
            return shrink(stage, pool, jobs, same[0])
    return failure


def show(label: str, result: Result) -> None:
    print(f"{label} {'FAILED' if result.differences else 'ok'}: {result.scenario}", flush=True)
    if result.differences:
        print(f"{result.transcript.read_text()}WORSE: {'; '.join(result.differences)}", flush=True)


def main(options: argparse.Namespace) -> int:
    texts = options.files or [line for line in CASES.read_text().splitlines() if line and not line.startswith("#")]
    scenarios = {f"case {number}": Scenario.parse(text) for number, text in enumerate(texts, 1)}
    if options.first:
        seeds = range(options.seed, options.seed + options.first)
        scenarios = {f"seed {seed}": Scenario.generate(seed) for seed in seeds}
    stage = Stage(options.muster.resolve(), lab.compose_program())
    with stage, contextlib.ExitStack() as cleanup:
        pool = ThreadPoolExecutor(options.jobs)
        cleanup.callback(pool.shutdown, cancel_futures=True)
        results, too_slow = [], {}
        for label, result in zip(scenarios, pool.map(lambda scenario: play(stage, scenario), scenarios.values())):
            if result.kind() == "downtime":
                print(f"{label} is measured again alone: {result.differences[0]}", flush=True)
                too_slow[label] = scenarios[label]
            else:
                show(label, result)
                results.append(result)
        # The two sides have other hosts, and other sequences may have kept one of them busy.
        for label, scenario in too_slow.items():
            results.append(play(stage, scenario))
            show(label, results[-1])
        failures = [result for result in results if result.differences]
        print(f"{len(results) - len(failures)} of {len(results)} sequences are no worse than with Docker Compose")
        if downtimes := [pair for result in results for pair in result.downtimes]:
            theirs, ours = map(statistics.median, zip(*downtimes))
            print(
                f"median downtime of {len(downtimes)} commands: {ours:.1f} s; Docker Compose {theirs:.1f} s", flush=True
            )
        if failures and options.first:
            show("shrunk", shrink(stage, pool, options.jobs, failures[0]))
    return 1 if failures else 0
