"""The judges that need real memory and disks: of evictions, of a node's end, and of a queue that has filled the cluster."""

import dataclasses
import math
import threading
from collections.abc import Callable, Iterator

from nodes import Refusal
from zones import DATA_BYTES, MIB

# The applications' own data varies by less than this.
SLACK_BYTES = DATA_BYTES // 2
FULL = "OOM", "DISKFULL"


@dataclasses.dataclass(frozen=True)
class Room:
    """The limits of a shard's smallest node while it is healthy. Neither a snapshot nor a minority's fault lowers them."""

    memory_bytes: int
    reserve_bytes: int
    maxmemory: int
    can_spill: bool

    def fitting_bytes(self) -> float:
        """Returns a size of data that surely fits. It is well below the figures of the manual."""
        held = self.memory_bytes * 7 // 4 if self.can_spill else (self.memory_bytes - 3 * self.reserve_bytes) // 2
        return min(held, self.maxmemory or math.inf)


class Evictions:
    """The evictions of one shard. It needs frequent samples, because writers soon replace the evicted data."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        # The last value of `evicted_keys` in each process.
        self.counts: dict[object, int] = {}
        # The evictions since the last verdict, and the least data that they have left.
        self.count, self.kept_bytes = 0, math.inf

    @property
    def total(self) -> int:
        """Returns an upper bound of all evictions."""
        return sum(self.counts.values())

    def note(self, process: object, count: int, data_bytes: int, *, is_leader: bool) -> None:
        """Counts only at the leader, because a follower may be replaying old evictions."""
        with self.lock:
            if (added := count - self.counts.get(process, 0)) > 0:
                self.counts[process] = count
                if is_leader:
                    self.count, self.kept_bytes = self.count + added, min(self.kept_bytes, data_bytes)

    def judge(self, room: Room, added_bytes: float) -> list[str]:
        """A shard that evicts must stay full, apart from the data that a load has added and deleted again."""
        with self.lock:
            count, kept_bytes, self.count, self.kept_bytes = self.count, self.kept_bytes, 0, math.inf
        if kept_bytes + added_bytes + SLACK_BYTES >= room.fitting_bytes():
            return []
        return [f"evicted {count} keys, down to {kept_bytes // MIB} MiB, although {room.fitting_bytes() // MIB} MiB fit its healthy nodes"]


def ending(name: str, code: int, last_words: str, *, has_served: bool, may_stop: bool) -> Iterator[str]:
    """A node may end only by its own decision, and only if a fault permits that."""
    if not has_served:
        yield f"start: {name} ended with code {code} before it was ready: {last_words}"
    elif "out of memory" in last_words:
        yield f"memory: {name} exceeded its memory: {last_words}"
    elif not (may_stop and code == 1):
        yield f"exit: {name} ended with code {code}: {last_words}"


def way_out(push: Callable[[], int], pop: Callable[[], int], count_max: int, say: Callable[[str], object]) -> Iterator[str]:
    """Producers fill a queue until they are refused. Workers must then empty it, and the producers must be served again.

    Both actions return the queue's length, and raise a Refusal that begins with the code of a lasting error.
    """
    count = 0
    try:
        while count <= count_max:
            count = push()
        yield f"producers are not refused after {count} jobs, which cannot fit"
    except Refusal as refusal:
        say(f"after {count} jobs, producers get {refusal}")
        if not count or not str(refusal).startswith(FULL):
            yield f"after {count} jobs, producers get {refusal}"
    left = count
    try:
        while left := pop():
            pass
        push()
    except Refusal as refusal:
        yield f"workers leave {left} of {count} jobs, and get {refusal}" if left else f"the queue is empty, but producers get {refusal}"
