"""Runs shards beside an unsharded node, each with the same processor quota, and counts the replies of both."""

import contextlib
import dataclasses
import functools
import itertools
import os
import statistics
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from nodes import Connection, fields, request, wait_until

from . import machine, replay, sharded
from .quotas import Cgroup
from .systems import System, info

SET = "SET key:# " + "v" * 128
FILL_BATCH = 2_000
# A turn has this many intervals, which show the range of its rates.
INTERVALS = 3


@dataclasses.dataclass(frozen=True)
class Work:
    title: str
    mix: replay.Mix
    # The connections to each node, and the operations in each pipeline.
    connections: int = 128
    depth: int = 1
    # True if each operation goes to the shard of its key.
    is_direct: bool = False
    # The values of Quorate's settings.
    split_commands: str = "no"
    pipeline_order: str = "full"


@dataclasses.dataclass(frozen=True)
class Rig:
    """The parts of the method that all turns share."""

    folder: Path
    cgroup: Cgroup
    # The program of `replay.build`.
    client: Path
    client_core: int
    node_core: int
    # Each node's share of its core.
    share: float
    key_count: int
    operation_count: int
    warm_up_seconds: float
    seconds: float


class Interval(NamedTuple):
    unsharded_rate: float
    sharded_rate: float
    # The used part of each node's quota. The unsharded node comes first.
    busy: list[float]


def launcher(core: int) -> list[object]:
    # A batch process takes the core from no other when it wakes.
    return ["taskset", "--cpu-list", core, "chrt", "--batch", 0]


class QuorateNode(sharded.Shard):
    def __init__(self, folder: Path, program: Path, core: int, first: sharded.Shard | None) -> None:
        super().__init__(folder, first, nodes=1)
        self.program, self.core = program, core
        self.flags += ["--wal-segment-size", "32MiB"]

    def spawn(self, *command: object) -> None:
        super().spawn(*launcher(self.core), *command)


class ValkeyNode(System):
    label = "Valkey"

    def __init__(self, folder: Path, core: int, is_shard: bool) -> None:
        super().__init__(folder, 1)
        self.core, self.is_shard = core, is_shard

    def start(self) -> None:
        # A rewrite runs in a child, whose time would be missing from the node's.
        self.spawn(
            *launcher(self.core), machine.reference("valkey"), "--port", self.ports[0], "--bind", "127.0.0.1", "--dir", self.folder,
            "--save", "", "--appendonly", "yes", "--appendfsync", "always", "--auto-aof-rewrite-percentage", 0,
            *(["--cluster-enabled", "yes", "--cluster-port", self.peer_ports[0]] if self.is_shard else []),
        )  # fmt: skip

    def roles(self) -> tuple[int, int] | None:
        return (self.ports[0], self.ports[0]) if request(self.ports[0], "PING") == "+PONG" else None


class Nodes:
    """An unsharded node, and the one node of each shard. They end with `stack`."""

    def __init__(self, rig: Rig, stack: contextlib.ExitStack) -> None:
        self.rig, self.stack = rig, stack
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=rig.folder)))
        # The unsharded node comes first.
        self.ports: list[int] = []
        self.pids: list[int] = []
        self.cgroups: list[Cgroup] = []

    def measure(self, work: Work) -> list[Interval]:
        """Gives each node its own clients for one turn."""
        rig = self.rig
        operations = replay.drawn(work.mix, rig.operation_count, rig.key_count)
        shares = self.by_owner(operations) if work.is_direct else self.in_turn(operations)
        command = [*launcher(rig.client_core), rig.client]
        with self.prepared(work), contextlib.ExitStack() as stack:
            for cgroup in self.cgroups:
                stack.enter_context(cgroup.limited(rig.share))
            clients = [
                stack.enter_context(replay.running(command, self.folder, port, work.connections, own, work.depth))
                for port, own in ({self.ports[0]: operations} | shares).items()
            ]
            # Each mark has the time, the count of each client, and the processor time of each node.
            marks: list[list[float]] = []
            for seconds in [rig.warm_up_seconds, *[rig.seconds / INTERVALS] * INTERVALS]:
                time.sleep(seconds)
                marks.append([time.monotonic(), *(it.answered() for it in clients), *map(machine.cpu_seconds, self.pids)])
        largest_part = max(map(len, shares.values())) / len(operations)
        intervals = []
        for before, after in itertools.pairwise(marks):
            seconds, *growths = (late - early for early, late in zip(before, after, strict=True))
            unsharded, *rates = (it / seconds for it in growths[: len(clients)])
            # A cluster client cannot choose its shards, so the one with the most keys sets its rate.
            total = statistics.mean(rates) / largest_part if work.is_direct else sum(rates)
            intervals.append(Interval(unsharded, total, [it / seconds / rig.share for it in growths[len(clients) :]]))
        return intervals

    def add(self, node: System) -> None:
        # The cgroup is made first, so that it is removed after its node has ended.
        cgroup = self.stack.enter_context(self.rig.cgroup.child())
        self.stack.enter_context(node)
        cgroup.add(node.processes[0].pid)
        self.ports.append(node.ports[0])
        self.pids.append(node.processes[0].pid)
        self.cgroups.append(cgroup)

    def fill(self, is_direct: bool) -> None:
        writes = all_keys(self.rig.key_count)
        for port, own in ({self.ports[0]: writes} | (self.by_owner(writes) if is_direct else {self.ports[1]: writes})).items():
            with contextlib.closing(Connection(port)) as connection:
                for start in range(0, len(own), FILL_BATCH):
                    connection.send_batch(b"".join([it.requests for it in own[start : start + FILL_BATCH]]))
                    connection.await_batch()

    def move_to(self, core: int) -> None:
        for pid in self.pids:
            for thread in os.listdir(f"/proc/{pid}/task"):
                with contextlib.suppress(ProcessLookupError):
                    os.sched_setaffinity(int(thread), {core})

    def prepared(self, work: Work) -> contextlib.AbstractContextManager[None]:
        return contextlib.nullcontext()

    def by_owner(self, operations: Sequence[replay.Operation]) -> dict[int, list[replay.Operation]]:
        """Returns the operations of each shard, by its port for cluster clients."""
        with contextlib.closing(Connection(self.ports[1])) as connection:
            ranges = connection.call("CLUSTER", "SLOTS")
        owners = {slot: owner[1] for first, last, owner, *_ in ranges for slot in range(first, last + 1)}
        shares: dict[int, list[replay.Operation]] = {}
        for operation in operations:
            shares.setdefault(owners[operation.slot], []).append(operation)
        return shares

    def in_turn(self, operations: list[replay.Operation]) -> dict[int, list[replay.Operation]]:
        return {port: operations[place :: len(self.ports) - 1] for place, port in enumerate(self.ports[1:])}


class QuorateNodes(Nodes):
    def __init__(self, rig: Rig, stack: contextlib.ExitStack, program: Path, count: int) -> None:
        super().__init__(rig, stack)
        self.add(QuorateNode(self.folder / "unsharded", program, rig.node_core, None))
        self.shards: list[sharded.Shard] = []
        for number in range(count):
            self.shards.append(QuorateNode(self.folder / f"shard-{number}", program, rig.node_core, next(iter(self.shards), None)))
            self.add(self.shards[-1])
        sharded.enrol(self.shards)
        self.fill(is_direct=False)
        wait_until("the slots to stay", self.keeps_slots)
        self.move_to(rig.client_core)

    def keeps_slots(self) -> bool:
        """Returns true if no slot moves for some reports. The balancer may act on sizes from the middle of the fill."""
        with contextlib.closing(Connection(self.ports[1])) as connection:
            sharded.wait_until_resting(self.shards)
            before = connection.call("CLUSTER", "SLOTS")
            time.sleep(2 * self.rig.warm_up_seconds)
            sharded.wait_until_resting(self.shards)
            return bool(connection.call("CLUSTER", "SLOTS") == before)

    @contextlib.contextmanager
    def prepared(self, work: Work) -> Iterator[None]:
        """Gives these nodes their core for one turn. They wait on the clients' core, so that a second program can take turns."""
        with contextlib.closing(Connection(self.ports[1], "Quorate")) as connection:
            connection.call("CONFIG", "SET", "split-commands", work.split_commands, "pipeline-order", work.pipeline_order)
        self.move_to(self.rig.node_core)
        yield
        ports = [shard.direct_ports[0] for shard in self.shards]
        wait_until("lent keys to return", lambda: all(info(it, "everything")["loan_keys"] == "0" for it in ports), pause_seconds=0.1)
        self.move_to(self.rig.client_core)


class ValkeyNodes(Nodes):
    def __init__(self, rig: Rig, stack: contextlib.ExitStack, count: int) -> None:
        super().__init__(rig, stack)
        self.add(ValkeyNode(self.folder / "unsharded", rig.node_core, is_shard=False))
        shards = [ValkeyNode(self.folder / f"shard-{number}", rig.node_core, is_shard=True) for number in range(count)]
        for place, shard in enumerate(shards):
            self.add(shard)
            first, end = (replay.SLOT_COUNT * it // count for it in (place, place + 1))
            request(shard.ports[0], "CLUSTER", "ADDSLOTSRANGE", str(first), str(end - 1))
            for other in shards[:place]:
                request(shard.ports[0], "CLUSTER", "MEET", "127.0.0.1", str(other.ports[0]), str(other.peer_ports[0]))
        ports = self.ports[1:]
        wait_until("Valkey's cluster", lambda: all(fields(request(it, "CLUSTER", "INFO"))["cluster_state"] == "ok" for it in ports))
        self.fill(is_direct=True)


@functools.cache
def all_keys(count: int) -> list[replay.Operation]:
    return [replay.operation(SET.replace("#", str(number))) for number in range(count)]
