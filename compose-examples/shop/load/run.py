"""Raises the traffic to the shop step by step, and prints as CSV what customers and the cluster did."""

import argparse
import asyncio
import csv
import dataclasses
import json
import sys
import time
from collections.abc import Callable
from typing import Any

from customers import Customers

SAMPLE_S = 2
# A step goes on until the cluster has caught up, but no longer than this. New machines can take minutes.
STEP_MAX_S = 300


@dataclasses.dataclass(frozen=True)
class Sample:
    """A line of the output. `offered` and `answered` are per second; the next three count since the previous line."""

    seconds: float
    offered: int
    answered: int
    orders: int
    failed: int
    unsent: int
    p50_ms: float
    p99_ms: float
    queue: int
    web: int
    web_wanted: int
    workers: int
    hosts: int


async def muster(*words: str) -> Any:
    process = await asyncio.create_subprocess_exec("muster", *words, "--json", stdout=asyncio.subprocess.PIPE)
    output, _ = await process.communicate()
    if process.returncode != 0:
        raise RuntimeError(f"`muster {' '.join(words)}` failed")
    return json.loads(output)


def percentile_ms(latencies: list[float], share: float) -> float:
    return round(1000 * sorted(latencies)[int(share * len(latencies))], 1) if latencies else 0


class Recorder:
    """Takes samples and prints them."""

    def __init__(self, customers: Customers) -> None:
        self.customers = customers
        self.began = self.sampled = time.monotonic()
        self.output = csv.writer(sys.stdout, lineterminator="\n")
        self.output.writerow(field.name for field in dataclasses.fields(Sample))

    async def sample(self) -> Sample:
        services = {service["service"]: service for service in await muster("autoscale", "-p", "shop")}
        nodes = await muster("nodes")
        tally, now = self.customers.take_tally(), time.monotonic()
        sample = Sample(
            seconds=round(now - self.began, 1),
            offered=self.customers.rate,
            answered=round(len(tally.latencies) / (now - self.sampled)),
            orders=tally.orders,
            failed=tally.failed,
            unsent=tally.unsent,
            p50_ms=percentile_ms(tally.latencies, 0.5),
            p99_ms=percentile_ms(tally.latencies, 0.99),
            queue=round(services["worker"]["rules"][0]["value"] or 0),
            web=services["web"]["ready"],
            web_wanted=services["web"]["target"],
            workers=services["worker"]["ready"],
            hosts=sum(node["liveness"] == "alive" for node in nodes),
        )
        self.sampled = now
        self.output.writerow(dataclasses.astuple(sample))
        sys.stdout.flush()
        return sample

    async def step(self, rate: int, seconds: float, is_settled: Callable[[Sample], bool]) -> Sample:
        """Holds a rate for some seconds, and then until the cluster has settled. Returns the last sample."""
        print(f"{rate} requests per second", file=sys.stderr)
        self.customers.rate, began = rate, time.monotonic()
        while True:
            await asyncio.sleep(SAMPLE_S)
            sample = await self.sample()
            held = time.monotonic() - began
            if held >= seconds and is_settled(sample):
                return sample
            if held >= seconds + STEP_MAX_S:
                print(f"the cluster has not settled after {held:.0f} s; see `muster ps`", file=sys.stderr)
                return sample


def has_caught_up(sample: Sample) -> bool:
    return sample.web >= sample.web_wanted


async def record(customers: Customers, rates: list[int], seconds: float) -> None:
    recorder = Recorder(customers)
    first = await recorder.step(rates[0], seconds, has_caught_up)
    for rate in rates[1:]:
        await recorder.step(rate, seconds, has_caught_up)

    def has_shrunk(now: Sample) -> bool:
        return now.web <= first.web and now.workers <= first.workers and now.hosts <= first.hosts

    await recorder.step(rates[0], seconds, has_shrunk)
    # The last line counts the requests that were still on their way.
    customers.rate = 0
    await customers.backlog.join()
    await recorder.sample()


async def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("addresses", nargs="+", metavar="ADDRESS", help="hosts of the cluster")
    parser.add_argument("--site", default="shop.localhost", help="the shop's web address (%(default)s)")
    parser.add_argument("--rates", default="100,1000,3000,6000,10000", help="requests per second (%(default)s)")
    parser.add_argument("--seconds", type=float, default=30, help="shortest time of a step (%(default)s)")
    options = parser.parse_args()
    customers = Customers(options.site, options.addresses)
    traffic = asyncio.create_task(customers.run())
    await record(customers, [int(rate) for rate in options.rates.split(",")], options.seconds)
    traffic.cancel()


if __name__ == "__main__":
    asyncio.run(main())
