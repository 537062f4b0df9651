"""Compares clusters of three nodes in rounds, and tabulates the turns."""

import contextlib
import dataclasses
import itertools
from collections.abc import Iterator
from pathlib import Path
from typing import Literal

from . import disks, steal, works
from .machine import say
from .ratios import compared, rate, rotated, with_spread
from .report import milliseconds, number, paragraph, table
from .systems import SYSTEMS, System
from .works import Turn, Work

# The turns of one workload, by system and round.
Turns = dict[str, list[Turn]]
Metric = Literal["throughput", "cpu_us", "p50_us", "p99_us"]
# The warm-up's length, as a share of the measured time.
WARM_UP_SHARE = 0.2
# These systems start slowly, which must not count. If all clients send WAITAOF at once, they wait for the replicas' timer. etcd takes
# a third of a second for the first pipelines.
SLOW_STARTERS, LONG_WARM_UP_SECONDS = ("waitaof", "etcd"), 1.1
# Their turns are long, and their figures are far from Quorate's. So they take part only in every third round.
SLOW_STARTERS_PERIOD = 3


@dataclasses.dataclass(frozen=True)
class Plan:
    systems: list[str]
    generator: Path
    folder: str
    rounds: int
    seconds: float
    keys: int


def takes_part(system: str, work: Work) -> bool:
    if system == "waitaof":
        # Its reads are those of Redis. A lone connection would measure only the replicas' timer: see docs/reference/benchmarks.md#limits.
        return not work.read_share and work.connections > 1
    # The rows for other disks need only the fast peers.
    return system != "etcd" or work.disk == "fast"


def measure(plan: Plan, chosen: list[Work]) -> Iterator[tuple[Work, Turns]]:
    """Yields the turns of each workload. Workloads on the same kind of disk share their servers."""
    for disk, group in itertools.groupby(chosen, key=lambda work: work.disk):
        on_disk = list(group)
        with contextlib.ExitStack() as stack:
            folder, sync_ms = stack.enter_context(disks.prepared(disk, plan.folder))
            names = [name for name in plan.systems if any(takes_part(name, work) for work in on_disk)]
            systems = {name: stack.enter_context(works.started(SYSTEMS[name], folder, sync_ms=sync_ms)) for name in names}
            for system in systems.values():
                works.fill(system, plan.generator, plan.keys)
            for work in on_disk:
                turns: Turns = {name: [] for name in names if takes_part(name, work)}
                for count in range(plan.rounds):
                    for name in rotated(list(turns), count):
                        if name in SLOW_STARTERS and count % SLOW_STARTERS_PERIOD:
                            continue
                        turns[name].append(turn(plan, systems[name], work, seed=count + 2))
                    say(f"{work.name:14}" + "".join(f"{name:>9} {number(own[-1]['throughput']):>9}/s" for name, own in turns.items()))
                yield work, turns


def turn(plan: Plan, system: System, work: Work, seed: int) -> Turn:
    warm_up = LONG_WARM_UP_SECONDS if system.name in SLOW_STARTERS else plan.seconds * WARM_UP_SHARE
    kept, *rejected = steal.attempts(lambda: works.measure(system, work, plan.generator, plan.seconds, warm_up, seed, plan.keys))
    # A repeat must not hide a fault.
    for other in rejected:
        kept["faults"] += other["faults"]
        kept["leader_changed"] |= other["leader_changed"]
    return kept


def values(turns: list[Turn], metric: Metric) -> list[float]:
    return [turn[metric] for turn in turns]


def lines(results: dict[str, Turns]) -> list[str]:
    """Returns the table, with a row for each workload and system."""
    rows = []
    for work, turns in results.items():
        rates = {name: with_spread(values(own, "throughput"), rate) for name, own in turns.items()}
        times = {name: with_spread(values(own, "cpu_us")) for name, own in turns.items()}
        for name, own in turns.items():
            is_ours = name == "quorate"
            # With WAITAOF, the last writes of each turn wait for the replicas' timer, which would distort the tail.
            tail = "" if name == "waitaof" else with_spread(values(own, "p99_us"), milliseconds)
            rows.append([
                works.BY_NAME[work].title if is_ours else "", SYSTEMS[name].label,
                rates[name], "" if is_ours else compared(rates["quorate"], rates[name]),
                times[name], "" if is_ours else compared(times["quorate"], times[name]),
                with_spread(values(own, "p50_us"), milliseconds), tail,
            ])  # fmt: skip
    head = ["workload", "system", "commands a second", "Quorate ÷ this", "processor µs", "Quorate ÷ this", "p50 ms", "p99 ms"]
    return table(head, rows, 2) + (["", *paragraph(found)[:-1]] if (found := faults(results)) else [])


def faults(results: dict[str, Turns]) -> str:
    """Returns a sentence that names the turns with faults, or nothing."""
    found = [
        f"{count} of {SYSTEMS[name].label} at `{work}`"
        for work, turns in results.items()
        for name, own in turns.items()
        if (count := sum(turn["faults"] > 0 or turn["leader_changed"] for turn in own))
    ]
    return f"Some turns had a failed command or a change of the leader: {', '.join(found)}." if found else ""
