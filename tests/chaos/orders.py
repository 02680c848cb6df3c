"""Runs commands and faults in random orders on three hosts, and checks that no order loses data.

usage: python3 tests/chaos/orders.py [--seconds N] [--seed N]    random sequences
       python3 tests/chaos/orders.py FILE|FOLDER|STEPS…          replays sequences
"""

from __future__ import annotations

import argparse
import collections
import dataclasses
import itertools
import os
import pathlib
import random
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Callable

import choose
import model
from cluster import HOSTS, REPOSITORY, Failed
from driver import Driver
from facts import Observation, Result
from hosts import Hosts, use_private_mounts
from model import State, Violation
from shrink import shrink
from steps import FAULTS, SYNTAX, Step, parse

UNEXPECTED, BROKEN = "unexpected result", "cannot continue"
# Disks and containers are not read at one moment, so a copy that is being renamed can be missed once.
SECOND_LOOK_S = 2
# With fewer accepted commands than this, random sequences have not shown anything.
ACCEPTED_SHARE_MIN = 0.3
NOT_COMMANDS = {*FAULTS, "repair", "wait", "await-standby"}

# Returns the next step, or `None` at the end. It gets the steps so far.
Source = Callable[[State, list[Step]], Step | None]


@dataclasses.dataclass
class Run:
    """One sequence on a new cluster."""

    steps: list[Step] = dataclasses.field(default_factory=list)
    violations: list[Violation] = dataclasses.field(default_factory=list)
    # By kind of action and `done`, `refused` or `skipped`.
    outcomes: collections.Counter[tuple[str, str]] = dataclasses.field(default_factory=collections.Counter)
    n_writes: int = 0

    def has_ended(self) -> bool:
        """An unexpected result does not end a sequence, since the loss that follows says more."""
        return any(violation.invariant != UNEXPECTED for violation in self.violations)


def main() -> int:
    # So that the lab is removed then, too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    options = arguments()
    use_private_mounts()
    began, runs, failed = time.monotonic(), [], []
    with tempfile.TemporaryDirectory(prefix="chaos-") as folder:
        logs = (options.logs or pathlib.Path(folder)).resolve()
        given = enumerate(itertools.chain(*options.sequences), 1)
        sequences = [(name or f"replay-{n}", listed(steps)) for n, (name, steps) in given]
        seeds = itertools.takewhile(lambda _: time.monotonic() < began + options.seconds, itertools.count(options.seed))
        for name, source in sequences or ((f"seed-{seed}", seeded(seed, options.length)) for seed in seeds):
            print(f"{name}:", flush=True)
            runs.append(run := execute(source, options.muster, logs / name))
            if run.violations:
                failed.append(name)
                explain(run, options, logs / f"{name}-shrunk")
    is_meaningful = summary(runs, time.monotonic() - began) or bool(sequences)
    print(f"FAILED: {', '.join(failed)}" if failed else "passed" if is_meaningful else "FAILED: too little happened")
    return 0 if is_meaningful and not failed else 1


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="orders", description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("sequences", nargs="*", type=load, help="a file with steps, a folder of them, or `STEP; STEP`")
    parser.add_argument("--seconds", type=float, default=600, help="how long new random sequences begin (600)")
    parser.add_argument("--seed", type=int, default=1, help="seed of the first random sequence (1)")
    parser.add_argument("--length", type=int, default=30, help="steps in a random sequence (30)")
    parser.add_argument("--shrink", type=int, help="most replays to shorten a failure (10; 0 for given sequences)")
    parser.add_argument("--logs", type=pathlib.Path, help="folder to keep the logs of agents, commands and writes in")
    default = REPOSITORY / "target/debug/muster"
    parser.add_argument("--muster", type=pathlib.Path, default=os.environ.get("MUSTER", default), help="the program")
    options = parser.parse_args()
    if not options.muster.is_file():
        parser.error(f"there is no `{options.muster}`; `make build` makes it")
    if options.shrink is None:
        options.shrink = 0 if options.sequences else 10
    return options


def load(text: str) -> list[tuple[str, list[Step]]]:
    path = pathlib.Path(text)
    files = sorted(path.glob("*.txt")) if os.path.isdir(path) else [path] if os.path.isfile(path) else []
    try:
        found = [(file.stem, parse(file.read_text())) for file in files] or [("", parse(text))]
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from error
    if not all(steps for _, steps in found):
        raise argparse.ArgumentTypeError(f"`{text}` has a sequence without steps")
    return found


def listed(steps: list[Step]) -> Source:
    return lambda _, earlier: steps[len(earlier)] if len(earlier) < len(steps) else None


def seeded(seed: int, length: int) -> Source:
    rng = random.Random(seed)
    return lambda state, earlier: choose.next_step(state, earlier, rng) if len(earlier) < length else None


def execute(source: Source, muster: pathlib.Path, logs: pathlib.Path, *, quiet: bool = False) -> Run:
    """Runs the steps and then the closing ones, until an invariant is violated."""
    shutil.rmtree(logs, ignore_errors=True)
    logs.mkdir(parents=True)
    run, state, hosts = Run(), State(Observation(members=frozenset(HOSTS))), Hosts(muster, logs)
    closing: list[Step] = []
    with hosts:
        driver = Driver(hosts)
        while not run.has_ended():
            step = None if closing else source(state, run.steps)
            if not step:
                if not (step := choose.closing_step(state, closing)):
                    break
                closing.append(step)
            run.steps.append(step)
            try:
                state, outcome = take(step, state, driver, run)
            except Failed as error:
                run.violations.append(Violation(BROKEN, str(error)))
                break
            if not quiet:
                print(f"  {time.strftime('%T')} {step}: {outcome}", flush=True)
        (logs / "steps.txt").write_text("".join(f"{step}\n" for step in run.steps))
    return run


def take(step: Step, state: State, driver: Driver, run: Run) -> tuple[State, str]:
    """Takes a step and records it in `run`. Returns the new state, and the outcome for people."""
    actions = [action for action in (model.resolve(state, action) for action in step.actions) if action]
    if len(actions) < len(step.actions):
        run.outcomes[step.actions[0].kind, "skipped"] += 1
        run.violations += [Violation(UNEXPECTED, f"`{step}` is not possible")] if step.outcome else []
        return state, "skipped"
    results = driver.perform(state, actions)
    after, violations = model.judge(state, results, driver.observe())
    if violations and all(violation.invariant == model.LOST for violation in violations):
        time.sleep(SECOND_LOOK_S)
        after, violations = model.judge(state, results, driver.observe())
    first = results[0]
    if step.outcome and (step.outcome != outcome_of(first) or step.prints not in first.printed):
        run.violations.append(Violation(UNEXPECTED, f"`{step}` exited with {first.code}: {first.printed.strip()}"))
    run.violations += violations
    run.outcomes.update((result.action.kind, outcome_of(result)) for result in results)
    run.n_writes += len(after.seen.confirmations)
    driver.prepare_next(after)
    return after, " & ".join(describe(action.arguments, result) for action, result in zip(step.actions, results))


def outcome_of(result: Result) -> str:
    return "refused" if result.code else "done"


def describe(asked: tuple[str, ...], result: Result) -> str:
    names = "".join(f"{name}, " for word, name in zip(asked, result.action.arguments) if word != name)
    errors = [line for line in result.printed.splitlines() if line.startswith("error")]
    return names + (f"exit code {result.code} ({errors[0][:150] if errors else 'no error'})" if result.code else "done")


def explain(run: Run, options: argparse.Namespace, logs: pathlib.Path) -> None:
    """Prints what was violated and how to repeat it, and looks for a shorter way."""

    def show(steps: list[Step]) -> None:
        print(f"  replay {len(steps)} steps: make chaos STEPS='{'; '.join(map(str, steps))}'", flush=True)

    def replay(steps: list[Step]) -> list[Step] | None:
        again = execute(listed([Step(step.actions) for step in steps]), options.muster, logs, quiet=True)
        is_same = any(violation.invariant == run.violations[-1].invariant for violation in again.violations)
        print(f"  shrinking: {len(steps)} steps {'fail' if is_same else 'do not fail'}", flush=True)
        return again.steps if is_same else None

    for violation in run.violations:
        print(f"  VIOLATION: {violation}")
    show(run.steps)
    if options.shrink:
        show(shrink(run.steps, replay, options.shrink))


def summary(runs: list[Run], seconds: float) -> bool:
    """Prints the outcomes of each kind of step. Returns whether enough has happened to call it a test."""
    outcomes = sum((run.outcomes for run in runs), collections.Counter[tuple[str, str]]())
    print(f"\n{'step':<15} done refused skipped")
    for kind in SYNTAX:
        print(f"{kind:<15} {outcomes[kind, 'done']:>4} {outcomes[kind, 'refused']:>7} {outcomes[kind, 'skipped']:>7}")
    n_steps, n_writes = sum(len(run.steps) for run in runs), sum(run.n_writes for run in runs)
    print(f"sequences: {len(runs)}, steps: {n_steps}, confirmed writes: {n_writes}, minutes: {seconds / 60:.1f}")
    commands = [(outcome, n) for (kind, outcome), n in outcomes.items() if kind not in NOT_COMMANDS]
    n_done = sum(n for outcome, n in commands if outcome == "done")
    return n_writes > 0 and n_done >= ACCEPTED_SHARE_MIN * sum(n for _, n in commands)


if __name__ == "__main__":
    try:
        sys.exit(main())
    except Failed as error:
        sys.exit(f"chaos: {error}")
