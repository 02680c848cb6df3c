"""Shows without a lab that the model reports each kind of violation, and accepts announced losses."""

from __future__ import annotations

import dataclasses
import unittest
from typing import Any

from choose import closing_step
from cluster import HOSTS
from facts import App, Confirmation, Container, Observation, Result, Write
from model import LOST, NOT_DONE, TWO_WRITERS, State, judge
from shrink import shrink
from steps import VARIANTS, Step, parse, parse_step

OLD, NEW = Write("a_data", "first", 1), Write("a_data", "first", 2)
BOTH, ONLY_OLD = frozenset({OLD, NEW}), frozenset({OLD})
APP = App("standby", VARIANTS["a"]["standby"], version=1, n_running=1, is_stopped=False)
OTHER_APP = App("external", VARIANTS["b"]["external"], version=2, n_running=0, is_stopped=True)


def container(host: str, reads: frozenset[Write]) -> Container:
    return Container(host, "a", "a_data", version=1, started=host, reads=reads)


def confirmed(host: str, number: int, at: float) -> Confirmation:
    return Confirmation(Write("a_data", host, number), "a", "db", host, at, stopping=False)


# The service runs on h1. The standby copy on h2 lacks the last write.
BEFORE = Observation(
    copies={("h1", "a_data"): BOTH, ("h2", "a_data.standby"): ONLY_OLD},
    containers=[container("h1", BOTH)],
    apps={"a": APP},
    members=frozenset(HOSTS),
)
PROMOTED = {"volume": "a_data", "volumes": ["a_data"], "from": "h1", "host": "h2"}


class Model(unittest.TestCase):
    def check(self, expected: list[str], step: str, code: int = 0, json: Any = None, **changes: Any) -> None:
        state = State(BEFORE, readable={OLD: 10, NEW: 20}, homes={"a_data": "h1"}, declared={"a": {"a_data"}})
        result = Result(parse_step(step).actions[0], code, json=json or {})
        _, violations = judge(state, [result], dataclasses.replace(BEFORE, **changes))
        self.assertEqual(sorted({violation.invariant for violation in violations}), expected)

    def test_service_on_a_stale_copy_has_lost_writes(self) -> None:
        self.check([], "wait 1")
        self.check([LOST], "wait 1", containers=[container("h2", ONLY_OLD)])

    def test_refusal_must_not_delete(self) -> None:
        self.check([], "down-v a", code=1)
        self.check([LOST], "down-v a", code=1, containers=[], copies={})

    def test_down_with_volumes_deletes_only_what_no_other_app_names(self) -> None:
        self.check([], "down-v a", containers=[], copies={}, apps={})
        self.check([LOST], "down-v a", containers=[], copies={}, apps={"b": OTHER_APP})

    def test_promotion_loses_only_writes_after_the_printed_time(self) -> None:
        promoted = [container("h2", ONLY_OLD)]
        self.check([], "promote a_data", json=PROMOTED | {"copied": 15}, containers=promoted)
        self.check([LOST], "promote a_data", json=PROMOTED | {"copied": 25}, containers=promoted)

    def test_forced_removal_of_a_host_keeps_the_standby_copy(self) -> None:
        left = frozenset({"h2", "h3"})
        self.check([], "forget-force h1", members=left)
        self.check([LOST], "forget-force h1", members=left, copies={("h1", "a_data"): BOTH})
        self.check([LOST], "forget h1", members=left)

    def test_alternating_writes_of_two_hosts_are_two_writers(self) -> None:
        for expected, at in (([], 33), ([TWO_WRITERS], 31)):
            writes = [confirmed("h1", 1, 30), confirmed("h1", 2, 32), confirmed("h2", 1, at)]
            copies = {("h1", "a_data"): BOTH | {one.write for one in writes}}
            self.check(expected, "wait 1", confirmations=writes, containers=[], copies=copies)

    def test_exit_code_0_needs_the_effect(self) -> None:
        for step in ("stop a", "restart a", "scale a 2", "mv a_data h3", "backup", "job a", "drain h1"):
            self.check([NOT_DONE], step)
            self.check([], step, code=3)

    def test_sequence_ends_with_a_check_of_an_app_that_lacks_a_container(self) -> None:
        self.assertIsNone(closing_step(State(BEFORE, readable={OLD: 10}), []))
        stuck = dataclasses.replace(BEFORE, apps={"a": dataclasses.replace(APP, n_running=2)})
        self.assertEqual(closing_step(State(stuck, readable={OLD: 10}), []), parse_step("up a standby => done"))


class Shrinking(unittest.TestCase):
    def test_only_the_necessary_steps_remain_if_the_replays_suffice(self) -> None:
        steps, needed = parse("up a; stop a; backup; start a; job a; prune"), parse("stop a; prune")
        replays: list[list[Step]] = []

        def replay(shorter: list[Step]) -> list[Step] | None:
            replays.append(shorter)
            return shorter if set(needed) <= set(shorter) else None

        shrink(steps, replay, 2)
        self.assertEqual(len(replays), 2)
        self.assertEqual(shrink(steps, replay, 20), needed)


if __name__ == "__main__":
    unittest.main()
