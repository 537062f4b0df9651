"""Draws a run from its seed: the features, the bulk data, and the steps.

Each feature has a random source of its own. So pinning one, or adding one, changes no other.
"""

import dataclasses
import random
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from writes import REWRITE, SHAPES, jobs_for

MIB = 1 << 20
# Each fault outlasts the request timeout. The long ones also outlast the longest pause that a client may see.
SHORT_SECONDS, LONG_SECONDS = 8, 18


def one_of(*values: object) -> Any:
    """Declares a feature. The first value is its default, and a repeated value is drawn more often."""
    return dataclasses.field(default=values[0], metadata={"values": values})


@dataclasses.dataclass(frozen=True)
class Plan:
    shards: int = one_of(1, 1, 2)
    standbys: bool = one_of(False, False, True)
    # True if the cluster holds the level of the last release, until the operator finishes the upgrade.
    held: bool = one_of(False, False, False, True)
    spill: str = one_of("no", "start", "start", "later")
    spill_dir: bool = one_of(False, True)
    # The `allkeys` policies are absent, because they may evict the applications' queues and locks.
    policy: str = one_of("volatile-lru", "volatile-lfu", "volatile-ttl", "volatile-random", "noeviction", "noeviction")
    maxmemory: bool = one_of(True, False, False)
    leases: bool = one_of(False, True)
    feeds: bool = one_of(False, True)
    indexes: bool = one_of(True, False)
    archive: bool = one_of(False, False, True)
    users: bool = one_of(False, True)
    bounded_disk: bool = one_of(False, True)
    # The memory of a node that relies on spilling. Each shard's bulk data is a fifth larger.
    memory_mib: int = one_of(288, 160, 160)
    bulk: str = one_of(*SHAPES)
    item_bytes: int = one_of(8192, 1024, 16384)
    # True if the bulk values have times to live, as sessions do.
    expiring: bool = one_of(False, True, True)

    @classmethod
    def draw(cls, seed: int) -> Plan:
        return cls(**{name: random.Random(f"{seed} {name}").choice(values) for name, values in FEATURES.items()})

    def pinned(self, pins: Mapping[str, Any]) -> Plan:
        return dataclasses.replace(self, **pins)

    @property
    def spills_at_start(self) -> bool:
        return self.spill == "start"

    @property
    def evicts(self) -> bool:
        return self.policy != "noeviction"

    @property
    def bulk_bytes(self) -> int:
        return 0 if self.bulk == "none" else self.memory_mib * MIB * 6 // 5

    def __str__(self) -> str:
        return " ".join(pin_text(name, getattr(self, name)) for name in FEATURES)


def pin_text(name: str, value: object) -> str:
    return f"{name.replace('_', '-')}={('yes' if value else 'no') if isinstance(value, bool) else value}"


FEATURES = {field.name: field.metadata["values"] for field in dataclasses.fields(Plan)}
PINS = {pin_text(name, value): (name, value) for name, values in FEATURES.items() for value in values}

# The events of faults.py. Each family comes once in a round, so that a large one does not crowd out a small one.
FAMILIES = {
    "disks": ["slow-disks", "slow-follower", "hung-leader", "hung-follower", "hung-majority", "frozen-leader", "frozen-follower"],
    "views": ["slow-reader-at-leader", "slow-reader-at-follower", "hung-saving-leader", "hung-saving-follower"],
    "spill disks": ["hung-spill-disk", "failing-spill-disk"],
    "nodes": ["far-zones", "cut-leader", "cut-zone", "killed-leader", "vanished-leader", "slow-election", "flip-running", "flip-stopped"],
    "loads": ["large-value", "growing-values", "mass-deletion", "full-cache", "large-filter", "abandoned-cursors", "backlog"],
    "routine": ["none", "snapshot", "changed-setting", "restart", "switchover"],
    "changes": ["finish-upgrade", "spill-on", "less-memory"],
}
# No job runs beside these events, because they measure the memory or the traffic, or search the log.
ALONE = {*FAMILIES["loads"], "flip-running", "flip-stopped"}


@dataclasses.dataclass(frozen=True)
class Step:
    """An event, and a job of writes.py that sweeps over the bulk data meanwhile."""

    event: str
    job: str = ""
    seconds: float = SHORT_SECONDS

    def __str__(self) -> str:
        return f"{self.event}+{self.job}" if self.job else self.event


def is_possible(event: str, plan: Plan, past: Sequence[str]) -> bool:
    spills = plan.spills_at_start or "spill-on" in past
    return {
        "finish-upgrade": plan.held and event not in past,
        "spill-on": plan.spill != "no" and not spills,
        "less-memory": not plan.spills_at_start and past.count(event) < 4 * plan.shards,
        "failing-spill-disk": spills,
        # The node must notice this fault, so it needs data on that disk.
        "hung-spill-disk": plan.spills_at_start and plan.bulk != "none",
        "full-cache": plan.evicts,
        "abandoned-cursors": plan.indexes,
        # It takes minutes, which would leave the judge of growth too few samples.
        "backlog": "backlog" not in past,
    }.get(event, True)


def steps(seed: int, plan: Plan) -> Iterator[Step]:
    """Yields steps without end. Events and jobs are drawn apart, each from those that have come least often."""
    events, jobs, windows = (random.Random(f"{seed} {name}") for name in ("events", "jobs", "windows"))
    past: list[str] = []

    def rarest(source: random.Random, names: list[str]) -> str:
        past.append(min(source.sample(names, len(names)), key=past.count))
        return past[-1]

    while True:
        order = events.sample(list(FAMILIES), len(FAMILIES))
        # An operator often makes several changes in one window of maintenance.
        for family in [it for it in order for _ in range(windows.randint(1, 3) if it == "changes" else 1)]:
            if possible := [it for it in FAMILIES[family] if is_possible(it, plan, past)]:
                event, table = rarest(events, possible), jobs_for(plan.bulk)
                # Most real writes replace a value, so that job has a share of its own.
                names = jobs.choice([[], [it for it in table if it == REWRITE], table, table])
                job = rarest(jobs, names) if names and event not in ALONE else ""
                yield Step(event, job, events.choice([SHORT_SECONDS, LONG_SECONDS]))
