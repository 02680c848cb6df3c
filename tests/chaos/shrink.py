"""Shortens a failing sequence. Pure, apart from the function that replays it."""

from __future__ import annotations

from collections.abc import Callable

from steps import Step


def shrink(steps: list[Step], replay: Callable[[list[Step]], list[Step] | None], n_replays_max: int) -> list[Step]:
    """Leaves out ever smaller parts. `replay` returns the steps up to the same failure, or `None` without it."""
    n_replays, size = 0, max(1, len(steps) // 2)
    while size:
        # The last step is the one that failed.
        start = 0
        while start < len(steps) - 1:
            if n_replays == n_replays_max:
                return steps
            n_replays += 1
            shorter = replay(steps[:start] + steps[min(start + size, len(steps) - 1) :])
            if shorter is None or len(shorter) >= len(steps):
                start += size
            else:
                steps = shorter
        size //= 2
    return steps
