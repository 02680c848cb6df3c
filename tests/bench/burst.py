"""Summarizes the output of the burst example's load.py.

Prints: seconds until enough replicas answer, failed requests, seconds until the 99th percentile stays within twice its
steady value, and that percentile in ms before the jump and at the end. `inf` means never.
"""

import csv
import math
import statistics
import sys

# See the example's server.py.
RATE_PER_REPLICA = 3200
# Rows at the end that count as the steady state.
STEADY_ROWS = 10


def main() -> None:
    rows = [{name: float(value) for name, value in row.items()} for row in csv.DictReader(sys.stdin)]
    rate = max(row["offered"] for row in rows)
    before = [row for row in rows if 0 < row["offered"] < rate / 2]
    after = [row for row in rows if row["offered"] >= rate / 2]
    jump = before[-1]["seconds"]
    enough = next((row["seconds"] for row in after if row["api"] * RATE_PER_REPLICA >= rate), math.inf)
    calm, steady = (statistics.median(row["p99_ms"] for row in part) for part in (before, after[-STEADY_ROWS:]))
    slow = [row["seconds"] for row in after if row["p99_ms"] > 2 * steady or not row["answered"]]
    # A backlog that never clears is no steady state.
    has_caught_up = sum(row["offered"] - row["answered"] for row in before + after[:-STEADY_ROWS]) < rate / 2
    recovered = max(slow, default=jump) if has_caught_up else math.inf
    print(enough - jump, round(sum(row["failed"] for row in rows)), recovered - jump, f"{calm:.1f} {steady:.1f}")


if __name__ == "__main__":
    main()
