"""Starts the shards of one cluster, and puts load on them."""

import contextlib
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from nodes import Failure, request, serve_command, wait_until

from . import machine, works
from .systems import NODES, Quorate, info

VALUE_BYTES = 512
# The connections to each shard, and the pipeline of each.
CONNECTIONS, PIPELINE = 8, 128


class Shard(Quorate):
    def __init__(self, folder: Path, first: Shard | None, nodes: int) -> None:
        super().__init__(folder, nodes)
        self.direct_ports = machine.free_ports(len(self.ports))
        self.flags = ["--shard-of", f"127.0.0.1:{first.peer_ports[0]}"] if first else []

    def start(self) -> None:
        for node, (port, direct_port) in enumerate(zip(self.ports, self.direct_ports, strict=True), 1):
            # All nodes share one disk, whose stalls must not look like a lost quorum.
            flags = ["--direct-bind", f"127.0.0.1:{direct_port}", "--request-timeout", "60s", *self.flags]
            # The load asks an ordinary port for the slots.
            flags += ["--redis-mode", "cluster", "--peer-bind", f"127.0.0.1:{self.peer_ports[node - 1]}"]
            self.spawn(*serve_command(self.program, node, port, self.peer_ports, self.folder / f"node-{node}", *flags))

    def serves(self, address: str) -> bool:
        return int(address.rpartition(":")[2]) in self.ports + self.direct_ports


def enrol(shards: list[Shard]) -> None:
    """Adds the further shards to the first, and waits until no slot has to move."""
    for shard in shards[1:]:
        reply = request(shards[0].ports[0], "QUORATE", "SHARD", "ADD", f"127.0.0.1:{shard.peer_ports[0]}", seconds=60)
        if not reply.startswith(":"):
            raise Failure(f"a shard was not added: {reply}")
    wait_until_resting(shards)


def wait_until_resting(shards: list[Shard]) -> None:
    wait_until("the moves to end", lambda: is_resting(info(shards[0].ports[0], "status"), len(shards)), seconds=300)


def is_resting(status: dict[str, str], shard_count: int) -> bool:
    has_slots = all("slots=," not in status.get(f"shard_{number}", "slots=,") for number in range(1, shard_count + 1))
    return shard_count == 1 or (has_slots and status.get("shards_resting") == "1")


class Cluster:
    def __init__(self, shards: list[Shard], generator: Path) -> None:
        self.shards, self.generator = shards, generator

    def add(self, count: int) -> None:
        """Enrols the shards up to number `count`, and waits until no slot has to move."""
        enrol(self.shards[:count])

    def load(self, keys: int, *flags: object) -> dict[str, Any]:
        outcome = works.generate(
            self.generator, "--cluster", "--target", self.shards[0].leader, "--keys", keys, "--value-bytes", VALUE_BYTES,
            "--connections", CONNECTIONS, "--pipeline", PIPELINE, "--patience", 60, *flags,
        )  # fmt: skip
        if outcome["errors"] or outcome["unanswered"]:
            raise Failure(f"a write has failed: {outcome['first_error'] or 'it got no reply'}")
        return outcome

    def wait_until_idle(self) -> None:
        for shard in self.shards:
            shard.wait_until_saved()

    def pids(self) -> list[int]:
        return [process.pid for shard in self.shards for process in shard.processes]


@contextlib.contextmanager
def started(shard_count: int, folder: str, generator: Path, nodes: int = NODES) -> Iterator[Cluster]:
    """Runs the nodes of some shards. Only the first has slots."""
    with tempfile.TemporaryDirectory(dir=folder) as own, contextlib.ExitStack() as stack:
        shards: list[Shard] = []
        for number in range(1, shard_count + 1):
            shards.append(stack.enter_context(Shard(Path(own) / f"shard-{number}", shards[0] if shards else None, nodes)))
        yield Cluster(shards, generator)
