"""A cluster on the test bed. Each shard has a node in each of three zones, with a network disk and limited memory."""

import contextlib
import itertools
import json
import os
import subprocess
import urllib.error
from collections.abc import Callable
from pathlib import Path
from typing import Any

import nodes
from bed import Bed
from nodes import OPENER, Failure, await_leader, request, serve_command

MIB = 1 << 20
ROUND_TRIP_MS, SYNC_MS = 1.5, 2
MEMORY_BYTES, DATA_BYTES, SEGMENT_BYTES = 512 * MIB, 12 * MIB, 8 * MIB
# All timeouts have their defaults. The sizes are small, so that a light load causes evictions and snapshots.
REQUEST_TIMEOUT_SECONDS = 5
SETTINGS = {
    "maxmemory": DATA_BYTES, "maxmemory-policy": "volatile-lru", "max-entry-size": "5MiB", "wal-segment-size": SEGMENT_BYTES,
    "snapshot-log-size-min": "4MiB", "log-tail-size": "2MiB", "scrub-bytes-per-second": "4MiB",
}  # fmt: skip
# With spilling, the memory of a node, the contents of a shard's ballast, and the added time of a read.
SPILL_MEMORY_BYTES, BALLAST_BYTES, READ_MS = 288 * MIB, 320 * MIB, 1
# The ballast sets `maxmemory` once its size is known. The log grows no more between two snapshots than without it.
SPILL_SETTINGS = {
    "spill": "yes", "maxmemory": 0, "snapshot-log-percent": 100 * DATA_BYTES // (DATA_BYTES + BALLAST_BYTES),
    "snapshot-bytes-per-second": "256MiB",
}  # fmt: skip


def at(port: int) -> str:
    return f"127.0.0.1:{port}"


class Node(nodes.Node):
    """A member of a shard. Its id is the number of its zone."""

    def __init__(self, bed: Bed, folder: Path, shard: int, zone: int, spills: bool) -> None:
        self.shard, self.zone, self.spills = shard, zone, spills
        self.data = folder / f"node-{shard}-{zone}"
        port, self.peer_port, self.admin_port, self.direct_port = (bed.free_port() for _ in range(4))
        self.proxy, self.machine = bed.proxy(self.peer_port), bed.machine(self.data)
        # Linux shares the processors among sessions. In one session, the nodes would starve together beside other work.
        super().__init__(f"node {shard}-{zone}", ["setsid", *self.machine.launcher], self.data.with_suffix(".log"), port, seconds=3)
        # The bits that were flipped since its start.
        self.flip_count = 0
        self.was_damaged = False
        # No fault ends this node, so that a leak adds up.
        self.is_spared = False

    def start(self) -> None:
        super().start()
        self.flip_count = 0

    def tool(self, *words: str) -> subprocess.CompletedProcess[str]:
        try:
            return subprocess.run([os.environ["QUORATE"], *words, "--cluster", at(self.port)], capture_output=True, text=True, timeout=120)
        except subprocess.TimeoutExpired:
            raise Failure(f"quorate {words[0]} hangs at {self}") from None

    def succeed(self, *words: str) -> None:
        if (result := self.tool(*words)).returncode != 0:
            raise Failure(f"quorate {words[0]} failed at {self}: {result.stderr.strip()}")

    def status(self) -> dict[str, Any]:
        return dict(json.loads(self.tool("status", "--json").stdout or "{}"))

    def readiness(self) -> int | None:
        """Returns the code of /readyz, or None without an answer."""
        try:
            with OPENER.open(f"http://{at(self.admin_port)}/readyz", timeout=3) as reply:
                return int(reply.status)
        except urllib.error.HTTPError as error:
            return error.code
        except OSError:
            return None

    def memory_bytes(self) -> int:
        assert self.process
        _, resident, shared, *_ = map(int, Path(f"/proc/{self.process.pid}/statm").read_text().split())
        return (resident - shared) * os.sysconf("SC_PAGE_SIZE")

    def disk_bytes(self) -> int:
        """Returns the size of the data directory, without the spill files and the ballast of up to three snapshots."""
        sizes = self.file_sizes()
        snapshots = sorted(size for path, size in sizes.items() if self.spills and path.parent.name == "snapshots")
        total = sum(size for path, size in sizes.items() if not (self.spills and path.suffix == ".spill"))
        return total - sum(min(size, BALLAST_BYTES) for size in snapshots[-3:])

    def spill_bytes(self) -> int:
        return sum(size for path, size in self.file_sizes().items() if path.suffix == ".spill")

    def saved_bytes(self, info: dict[str, str]) -> int:
        """Returns the part of `used_memory` that takes no memory, because it is compressed or on disk."""
        return int(info["spill_data_bytes"]) - int(info["spill_memory_bytes"]) if self.spills else 0

    def file_sizes(self) -> dict[Path, int]:
        sizes = {}
        for path in self.data.rglob("*"):
            with contextlib.suppress(FileNotFoundError):
                sizes[path] = path.stat().st_blocks * 512
        return sizes

    def find_in_log(self, wanted: bytes) -> tuple[Path, int] | None:
        for path in sorted(self.data.glob("wal/*.wal"), reverse=True):
            with contextlib.suppress(FileNotFoundError):
                if (offset := path.read_bytes().find(wanted)) >= 0:
                    return path, offset
        return None


class Zones:
    def __init__(self, folder: Path, shard_count: int, spills: bool) -> None:
        self.spills, self.memory_bytes = spills, SPILL_MEMORY_BYTES if spills else MEMORY_BYTES
        # The ballast's part of `used_memory` in each shard, and the action that restores it after slots have moved.
        self.ballast_bytes = 0
        self.level_ballast: Callable[[], None] = lambda: None
        self.bed = Bed()
        self.shards = [[Node(self.bed, folder, shard + 1, zone, spills) for zone in (1, 2, 3)] for shard in range(shard_count)]
        self.nodes = [node for shard in self.shards for node in shard]
        # They run only for a switchover.
        self.standbys = [Node(self.bed, folder, node.shard, node.zone + 3, spills) for node in self.nodes]
        for node in self.nodes:
            peers = [peer.proxy.port for peer in self.shards[node.shard - 1]]
            flags = self.flags_of(node, "east")
            node.command += serve_command(os.environ["QUORATE"], node.zone, node.port, peers, node.data, *flags)

    def flags_of(self, node: Node, region: str) -> list[str]:
        settings = SETTINGS | {"peer-bind": at(node.peer_port), "advertise-peer": at(node.proxy.port)}
        settings |= {"admin-bind": at(node.admin_port), "region": region}
        if self.spills:
            settings |= SPILL_SETTINGS
        if len(self.shards) > 1:
            settings["direct-bind"] = at(node.direct_port)
        if node.shard > 1:
            settings["shard-of"] = at(self.nodes[0].proxy.port)
        return [f"--{name}={value}" for name, value in settings.items()]

    def start(self) -> None:
        self.heal()
        steps = [(shard[0], ["status", "--wait", "caught-up"]) for shard in self.shards]
        steps += [(self.nodes[0], ["add-shard", at(shard[0].proxy.port), "--force"]) for shard in self.shards[1:]]
        for node, words in steps:
            node.succeed(*words)

    def heal(self) -> None:
        """Gives all links and disks their usual speed and all machines their memory, and starts the nodes that were killed."""
        for one, other in itertools.combinations(self.nodes, 2):
            self.bed.link([one.proxy], [other.proxy], round_trip_ms=0 if one.zone == other.zone else ROUND_TRIP_MS)
        for node in self.nodes:
            self.bed.set_disk(node.machine, SYNC_MS)
            self.bed.limit_memory(node.machine, self.memory_bytes)
            if self.spills:
                self.bed.set_reads(node.machine, ".spill", READ_MS)
            if not node.process:
                node.start()

    def link_zones(self, round_trip_ms: float, mbit: float = 0) -> None:
        for one, other in itertools.combinations(self.nodes, 2):
            if one.zone != other.zone:
                self.bed.link([one.proxy], [other.proxy], round_trip_ms=round_trip_ms, mbit=mbit)

    def cut_off(self, some: list[Node]) -> None:
        self.bed.link([node.proxy for node in some], [node.proxy for node in self.nodes if node not in some], is_silent=True)

    def maxmemory(self) -> int:
        return DATA_BYTES + self.ballast_bytes

    def serves(self, node: Node, key: str) -> bool:
        return len(self.shards) == 1 or not request(node.direct_port, "EXISTS", key).startswith("-MOVED")

    def terms(self) -> list[int]:
        return [max(int(node.info().get("raft_term", 0)) for node in shard) for shard in self.shards]

    def close(self) -> None:
        for node in self.nodes:
            node.kill()
        self.bed.close()


def leader_among(members: list[Node]) -> Node:
    return await_leader(members, seconds=30, pause_seconds=0.2)
