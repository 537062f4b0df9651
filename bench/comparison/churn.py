"""Measures the memory that a server keeps after it has compacted its data."""

import contextlib
import time
from collections.abc import Callable, Iterator, Sequence
from typing import TypedDict

from nodes import wait_until

from . import disks, machine, memory, single
from .machine import say
from .ratios import with_range
from .report import mebibytes, table
from .single import Server, template
from .systems import SYSTEMS

# One client keeps writing during the compaction, with this pause.
PAUSE_SECONDS = 0.001
# The time between two looks at the server's state.
LOOK_SECONDS = 0.2
COMPACTION_SECONDS_MAX = 60
# A server has finished when it has neither compacted nor shrunk for this time. jemalloc returns free pages within ten seconds.
QUIET_SECONDS = 10
CACHE_BYTES_MIN = 32 << 20
PROBE = template("SET", "probe", "x" * 128)


class Outcome(TypedDict):
    data_bytes: int
    end_bytes: int


# By event, system and trial.
Outcomes = dict[str, dict[str, list[Outcome]]]


class Trial:
    """One event at one new server."""

    def __init__(self, server: Server, keys: int) -> None:
        self.connection, self.pid, self.keys = server.connection, server.process.pid, keys
        # A smoke test waits less.
        self.time_share = 1 if keys > memory.SMOKE_KEYS else 0.05

    def delete(self) -> Outcome:
        """Uses values with allocations of their own. Smaller ones are the easier case, because their segments compact them."""
        count = value_count(self.keys)
        self.feed(memory.string("", 1, 900).pipelines(0, count))
        self.wait_for_snapshot()
        self.feed(template("DEL", *(memory.KEY[0] % n for n in batch if n % 10 != 9)) for batch in single.batches(0, count))
        return self.watch_compaction()

    def grow(self) -> Outcome:
        """Fills a cache, and then writes larger values. A tenth of the old keys stay in use, so few old pages become free."""
        limit = cache_bytes(self.keys)
        self.connection.call("CONFIG", "SET", "maxmemory", str(limit), "maxmemory-policy", "allkeys-lru")
        old, new = limit // 1000, limit // 2000
        self.feed(memory.string("", 1, 900).pipelines(0, old))
        touch = template("TOUCH", *(memory.KEY[0] % n for n in range(0, old, 10)))
        pipelines = memory.string("", 1, 2400).pipelines(old, old + new)
        self.feed(touch * (count % 5 == 0) + pipeline for count, pipeline in enumerate(pipelines))
        return self.watch_compaction()

    def watch_compaction(self) -> Outcome:
        began = active_at = time.monotonic()
        smallest = machine.allocated_bytes(self.pid)
        while time.monotonic() < min(began + COMPACTION_SECONDS_MAX, active_at + QUIET_SECONDS * self.time_share):
            self.keep_writing(LOOK_SECONDS)
            size = machine.allocated_bytes(self.pid)
            if self.connection.info("memory").get("active_defrag_running", "0") != "0" or size < smallest * 0.99:
                active_at, smallest = time.monotonic(), min(smallest, size)
        return Outcome(data_bytes=int(self.connection.info("memory")["used_memory"]), end_bytes=machine.allocated_bytes(self.pid))

    def feed(self, pipelines: Iterator[bytes]) -> None:
        single.feed([self.connection], pipelines)

    def wait_for_snapshot(self) -> None:
        wait_until("a snapshot to end", lambda: not single.is_saving(self.connection))

    def keep_writing(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            single.feed([self.connection], [PROBE])
            time.sleep(PAUSE_SECONDS)


EVENTS: dict[str, tuple[str, Callable[[Trial], Outcome]]] = {
    "deleted": ("90 % of the values of 900 bytes are deleted", Trial.delete),
    "grown": ("a cache's values grow from 900 to 2,400 bytes", Trial.grow),
}


def value_count(keys: int) -> int:
    return keys // 25


def cache_bytes(keys: int) -> int:
    return max((200 << 20) * keys // memory.KEYS, CACHE_BYTES_MIN)


def measure(event: str, systems: Sequence[str], folder: str, keys: int, trials: int) -> dict[str, list[Outcome]]:
    """Runs the systems one after another on tmpfs, except Valkey."""
    outcomes: dict[str, list[Outcome]] = {name: [] for name in systems if name != "valkey"}
    for system in list(outcomes) * trials:
        say(f"memory: {event}, {system}")
        # A container's /dev/shm may be too small for the smoke test.
        with disks.prepared("tmpfs" if keys > memory.SMOKE_KEYS else "disk", folder) as (own, _), contextlib.ExitStack() as stack:
            # A Redis whose allocator cannot compact refuses these flags. By default, it would ignore 100 MiB of waste.
            flags = ["--activedefrag", "yes", "--active-defrag-ignore-bytes", "8mb"] if system == "redis" else []
            outcomes[system].append(EVENTS[event][1](Trial(Server(stack, system, own, flags), keys)))
    return outcomes


def lines(outcomes: Outcomes) -> list[str]:
    rows = [
        [EVENTS[event][0] if system == "quorate" else "", SYSTEMS[system].label,
         with_range([it["data_bytes"] for it in own], mebibytes), with_range([it["end_bytes"] for it in own], mebibytes)]
        for event, systems in outcomes.items()
        for system, own in systems.items()
    ]  # fmt: skip
    return table(["MiB after", "system", "data", "process"], rows, 2)
