"""The client of batch jobs. Unlike the applications' clients, it repeats a failed pipeline, and its pauses are not judged."""

import contextlib
import itertools
import os
import shutil
import time
from collections.abc import Callable, Iterator, Sequence
from typing import Any

from capacity import FULL, way_out
from nodes import Connection, Refusal, encoded
from zones import MIB, Node, Zones

UNAVAILABLE = "NOQUORUM", "UNCERTAIN", "LOADING", "CLUSTERDOWN", "TRYAGAIN"
# The time for which it repeats a pipeline, and the time after which it believes that a cluster is full.
PATIENCE_SECONDS, FULL_SECONDS = 60, 5
# The least room of a flood: the size of a bounded disk, or else `maxmemory`.
FLOOD_BYTES = 320 * MIB


class Loader:
    """Asks the nodes in turn, so that it outruns none. `nodes` returns those that a balancer would offer now."""

    def __init__(self, nodes: Callable[[], list[Node]]) -> None:
        self.nodes, self.turns = nodes, itertools.count()

    def send(self, requests: Sequence[Sequence[object]], full_seconds: float = PATIENCE_SECONDS) -> Any:
        """Returns the last reply. Raises a Refusal with the text of an error that lasts."""
        began = time.monotonic()
        while True:
            nodes = self.nodes()
            node = nodes[next(self.turns) % len(nodes)]
            pipeline = [["AUTH", *node.login], *requests] if node.login else requests
            try:
                with contextlib.closing(Connection(node.port, "", seconds=PATIENCE_SECONDS / 2)) as connection:
                    connection.socket.sendall(b"".join(encoded(*it) for it in pipeline))
                    return [connection.read() for _ in pipeline][-1]
            except Refusal as refusal:
                error = str(refusal).removeprefix(" replied ").removeprefix("EXECABORT Transaction discarded because of: ")
            except OSError as failure:
                error = f"CLOSED {failure}"
            is_passing = error.startswith((*UNAVAILABLE, "CLOSED"))
            if time.monotonic() - began >= (full_seconds if error.startswith(FULL) else PATIENCE_SECONDS * is_passing):
                raise Refusal(error)
            time.sleep(0.2)


def flood(zones: Zones, say: Callable[[str], object]) -> Iterator[str]:
    """Fills a queue up to the first limit that the cluster meets, and judges the way out."""
    plan, loader, room_bytes = zones.plan, Loader(lambda: zones.nodes), FLOOD_BYTES
    if plan.bounded_disk:
        # A disk cannot shrink below its files, and spill files outlast their data for a while.
        room_bytes = max(room_bytes, *(shutil.disk_usage(it.disk).used + FLOOD_BYTES // 2 for it in zones.nodes))
        zones.resize_disks(room_bytes)
    elif zones.spills and not plan.maxmemory:
        # Only this machine's own disk would end the flood.
        zones.configure("maxmemory", FLOOD_BYTES)
    jobs = [os.urandom(plan.item_bytes // 2).hex() for _ in range(MIB // plan.item_bytes)]
    count_max = (2 * room_bytes + max(it.memory_limit for it in zones.nodes)) // plan.item_bytes
    is_drained = False

    def push() -> int:
        return int(loader.send([["LPUSH", "flood", *jobs]], PATIENCE_SECONDS if is_drained else FULL_SECONDS))

    def pop() -> int:
        nonlocal is_drained
        left = int(loader.send([["RPOP", "flood", len(jobs)], ["LLEN", "flood"]], PATIENCE_SECONDS / 2))
        is_drained = not left
        return left

    return way_out(push, pop, count_max, say)
