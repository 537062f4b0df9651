"""A Quorate cluster on the test bed. Each node has a proxy that can cut its links to the other nodes."""

import contextlib
import os
import subprocess
from collections.abc import Collection, Sequence
from pathlib import Path
from typing import Any

import nodes
from bed import Bed
from nodes import Connection, Failure, await_leader, serve_command, wait_until

# The links take some time, so that more requests overlap, and a fault can meet a moving slot.
ROUND_TRIP_MS, GUEST_ROUND_TRIP_MS = 2, 20
# Keys that no client uses. They give the shards a size to level.
BALLAST_KEYS = 1000
# A short timeout lets short faults cause errors.
SHORT_TIMEOUT = "--request-timeout=1s"
# Small logs let a returning node need a snapshot.
FLAGS = ["--snapshot-log-size-min=256KiB", "--log-tail-size=16KiB"]
# A lease that outlasts an election leaves a deposed leader the most time for a stale read.
LEASE = "1s"


class Node(nodes.Node):
    def __init__(self, bed: Bed, folder: Path, name: str) -> None:
        self.data, self.peer_port = folder / name, bed.free_port()
        self.proxy = bed.proxy(self.peer_port)
        self.peer_address = f"127.0.0.1:{self.proxy.port}"
        super().__init__(name, [], folder / f"{name}.log", bed.free_port(), seconds=2)


class Deployment:
    """One or two shards of three nodes, which the clients use. With shards, a further shard of one node, the guest, comes and goes.

    With sidecars, the clients use those. One follows the first shard's leader, and each of the two others prefers the zone of one node.
    """

    def __init__(self, bed: Bed, folder: Path, has_leases: bool, has_shards: bool, has_sidecars: bool) -> None:
        self.bed, self.folder, self.has_shards = bed, folder, has_shards
        self.flags = [*FLAGS, *([f"--read-lease={LEASE}"] if has_leases else []), *([] if has_sidecars else [SHORT_TIMEOUT])]
        self.shards: list[list[Node]] = []
        self.guest: list[Node] = []
        # The numbers of the shards that have slots once all moves have ended.
        self.numbers = {1, 2}
        self.last_number = 0
        for _ in range(2 if has_shards else 1):
            self.shards.append(self.start_shard(3))
        self.members = [node for shard in self.shards for node in shard]
        self.heal()
        for shard in self.shards:
            await_leader(shard)
        if has_shards:
            ballast = [word for number in range(BALLAST_KEYS) for word in (f"ballast:{number}", "x" * 1000)]
            wait_until("the ballast to be written", lambda: self.members[0].ask("MSET", *ballast), lambda reply: reply == "+OK")
            self.order("add-shard", self.shards[1][0].peer_address, "--force")
            self.await_rest()
        self.sidecars = [self.start_sidecar(zone) for zone in (None, 1, 2) if has_sidecars]
        # The servers to which the clients connect.
        self.endpoints: Sequence[nodes.Node] = self.sidecars or self.members

    def start_sidecar(self, zone: int | None) -> nodes.Node:
        name, port = f"sidecar-{zone or 'leader'}", self.bed.free_port()
        flags = ["--cluster", ",".join(f"127.0.0.1:{node.port}" for node in self.shards[0]), "--bind", f"127.0.0.1:{port}"]
        command: list[object] = ["setsid", os.environ["QUORATE"], "sidecar", *flags, *([f"--zone=zone-{zone}"] if zone else [])]
        sidecar = nodes.Node(name, command, self.folder / f"{name}.log", port)
        sidecar.start()
        return sidecar

    def start_shard(self, size: int) -> list[Node]:
        self.last_number += 1
        shard = [Node(self.bed, self.folder, f"node-{self.last_number}-{node_id}") for node_id in range(1, size + 1)]
        for node_id, node in enumerate(shard, 1):
            flags = [*self.flags, f"--peer-bind=127.0.0.1:{node.peer_port}", f"--advertise-peer={node.peer_address}"]
            flags.append(f"--zone=zone-{node_id}")
            if self.has_shards:
                flags.append(f"--direct-bind=127.0.0.1:{self.bed.free_port()}")
            if self.shards:
                flags.append(f"--shard-of={self.shards[0][0].peer_address}")
            serve = serve_command(os.environ["QUORATE"], node_id, node.port, [it.proxy.port for it in shard], node.data, *flags)
            # Linux shares the processors among sessions. In one session, the nodes would starve together beside other work.
            node.command = ["setsid", *serve]
            node.start()
        return shard

    def nodes(self) -> list[Node]:
        return self.members + self.guest

    def check(self) -> None:
        for node in (*self.nodes(), *self.sidecars):
            node.check()

    def cut(self, senders: Collection[Node], receivers: Collection[Node], both_ways: bool = True) -> None:
        self.bed.link([it.proxy for it in senders], [it.proxy for it in receivers], is_silent=True, both_ways=both_ways)

    def heal(self) -> None:
        proxies = [node.proxy for node in self.members]
        self.bed.link(proxies, proxies, round_trip_ms=ROUND_TRIP_MS)
        self.bed.link(proxies, [node.proxy for node in self.guest], round_trip_ms=GUEST_ROUND_TRIP_MS)
        for node in self.nodes():
            if not node.process:
                node.start()

    def await_catch_up(self) -> None:
        command = [os.environ["QUORATE"], "status", "--wait", "caught-up", "--cluster", f"127.0.0.1:{self.members[0].port}"]
        wait_until("all nodes to catch up", lambda: subprocess.run(command, capture_output=True, text=True), lambda it: it.returncode == 0)

    def total(self, section: str, field: str) -> int:
        return sum(int(node.info(section).get(field, 0)) for node in self.members)

    def order(self, *words: object) -> None:
        """Runs a tool that changes the shards. The manual allows repeating it, as a busy machine can require."""
        command = [os.environ["QUORATE"], *map(str, words), "--no-wait", "--cluster", f"127.0.0.1:{self.members[0].port}"]
        wait_until(f"quorate {words[0]}", lambda: subprocess.run(command, capture_output=True, text=True), lambda it: it.returncode == 0)

    def shard_status(self) -> dict[str, Any]:
        """Returns the first shard's view of all shards, or nothing if its node does not answer."""
        with contextlib.suppress(OSError, Failure), contextlib.closing(Connection(self.members[0].port, seconds=2)) as connection:
            status = as_map(connection.call("QUORATE", "SHARD", "STATUS"))
            return status | {"shards": list(map(as_map, status["shards"]))}
        return {}

    def is_resting(self, status: dict[str, Any]) -> bool:
        slot_counts = {it["shard"]: it["slot-count"] for it in status.get("shards", [])}
        return set(slot_counts) == self.numbers and all(slot_counts.values()) and bool(status["resting"])

    def await_rest(self) -> None:
        wait_until(f"shards {self.numbers} to share the slots", self.shard_status, self.is_resting, pause_seconds=0.1)
        if self.guest and self.last_number not in self.numbers:
            self.guest.pop().kill()

    def move_slots(self) -> bool:
        """Adds the guest or removes it. Returns true as soon as a slot moves, or false if all moves have ended unseen."""
        if self.guest:
            self.order("remove-shard", self.last_number)
        else:
            self.guest = self.start_shard(1)
            self.heal()
            await_leader(self.guest)
            self.order("add-shard", self.guest[0].peer_address)
        self.numbers ^= {self.last_number}
        return bool(wait_until("slots to move", self.shard_status, lambda it: it.get("moves") or self.is_resting(it))["moves"])


def as_map(words: list[Any]) -> dict[str, Any]:
    return dict(zip(words[::2], words[1::2], strict=True))
