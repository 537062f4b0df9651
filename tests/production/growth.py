"""The judge of growth. A restart would hide a leak, so it watches the nodes that no fault kills."""

import dataclasses
import statistics
from collections.abc import Callable, Iterator

from zones import DATA_BYTES, MIB, SEGMENT_BYTES, Node, Zones

# Two snapshots and one that is being written; the log since the older, its tail, and spare segments.
DISK_BYTES_MAX = 3 * DATA_BYTES + 8 * SEGMENT_BYTES
# With fewer samples, the second quarter of the run still meets many faults for the first time.
SAMPLES_MIN = 60
# A leak adds more than both of these from each quarter to the next. A buffer that grows once does not.
LEAK_BYTES_PER_COMMAND, LEAK_BYTES_MIN = 10, MIB // 2
ACCOUNTS = "data", "indexes", "log", "clients", "scripts"


@dataclasses.dataclass
class Sample:
    """A node's figures after a fault. All but the first are bytes."""

    command_count: int
    resident: int
    live: int
    accounts: dict[str, int]
    disk: int

    @classmethod
    def of(cls, node: Node, zones: Zones) -> Sample:
        """Omits the ballast in memory and its room on disk, whose use varies. Raises KeyError if INFO lacks a field."""
        info = node.info("memory") | node.info("stats")
        accounts = {name: int(info[f"mem_{name}"]) for name in ACCOUNTS}
        command_count, live = int(info["total_commands_processed"]), int(info["allocator_allocated"])
        ballast = (int(info["used_memory"]) - DATA_BYTES if zones.ballast_bytes else 0) - node.saved_bytes(info)
        accounts["data"] -= ballast
        disk = max(node.disk_bytes() - zones.bulk_disk_bytes, 0)
        return cls(command_count, node.memory_bytes() - ballast, live - ballast, accounts, disk)

    def uncounted(self) -> int:
        return self.live - sum(self.accounts.values())

    def overhead(self) -> int:
        """Returns the live bytes without the data and the log, which rise and fall."""
        return self.live - self.accounts["data"] - self.accounts["log"]

    def __str__(self) -> str:
        sizes = {"disk": self.disk, "resident": self.resident, "live": self.live, **self.accounts, "uncounted": self.uncounted()}
        return f"{self.command_count} commands; KiB: " + ", ".join(f"{name} {size >> 10}" for name, size in sizes.items())


# Each figure, the most that it may rise from the second quarter to the last, and whether it is steady enough to show a leak.
FIGURES: dict[str, tuple[Callable[[Sample], int], int, bool]] = {
    "disk": (lambda it: it.disk, 2 * SEGMENT_BYTES, False),
    "resident": (lambda it: it.resident, 32 * MIB, False),
    "live": (lambda it: it.live, DATA_BYTES + 4 * MIB, False),
    "overhead": (Sample.overhead, 8 * MIB, True),
    "uncounted": (Sample.uncounted, 8 * MIB, True),
}


def trends(samples: list[Sample]) -> Iterator[tuple[str, bool]]:
    """Describes each figure in the last three quarters of the samples. The flag is true if it does not level off."""
    length = len(samples) // 4
    quarters = [samples[-count * length :][:length] for count in (3, 2, 1)]
    counts = [it[length // 2].command_count for it in quarters]
    allowed = [max(LEAK_BYTES_MIN, LEAK_BYTES_PER_COMMAND * (counts[at + 1] - counts[at])) for at in (0, 1)]
    for name, (figure, rise_max, is_steady) in FIGURES.items():
        sizes = [statistics.median_low(map(figure, it)) for it in quarters]
        leaks = all(sizes[at + 1] - sizes[at] > allowed[at] for at in (0, 1))
        rise = sizes[2] - sizes[0]
        text = f"{name} {', '.join(str(it >> 10) for it in sizes)} KiB ({rise / max(counts[2] - counts[0], 1):+.1f} bytes a command)"
        yield text, rise > rise_max or is_steady and leaks


def findings(samples: list[Sample]) -> list[str]:
    return [text for text, grows in trends(samples) if grows] if len(samples) >= SAMPLES_MIN else []
