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
from nodes import OPENER, Failure, await_leader, request, serve_command, wait_until
from plan import Plan

MIB = 1 << 20
ROUND_TRIP_MS, FAR_MS, SYNC_MS = 1.5, 80, 2
MEMORY_BYTES, DATA_BYTES, SEGMENT_BYTES = 512 * MIB, 12 * MIB, 8 * MIB
# All timeouts have their defaults. The sizes are small, so that a light load causes evictions and snapshots.
REQUEST_TIMEOUT_SECONDS = 5
SETTINGS = {
    "max-entry-size": "5MiB", "wal-segment-size": SEGMENT_BYTES, "snapshot-log-size-min": "4MiB", "log-tail-size": "2MiB",
    "scrub-bytes-per-second": "4MiB",
}  # fmt: skip
# The added time of a read in a spill file.
READ_MS = 1
# The level of the last release.
HELD_LEVEL = 10
LOGIN = "shop", "secret"


def at(port: int) -> str:
    return f"127.0.0.1:{port}"


class Node(nodes.Node):
    """A member of a shard. Its id is the number of its zone."""

    def __init__(self, bed: Bed, folder: Path, shard: int, zone: int, plan: Plan) -> None:
        self.shard, self.zone = shard, zone
        self.disk = folder / f"node-{shard}-{zone}"
        self.data = self.disk / "data"
        self.spill = self.disk.with_suffix(".ssd") if plan.spill_dir else self.data / "spill"
        self.login = LOGIN if plan.users else None
        self.memory_limit = plan.memory_mib * MIB if plan.spills_at_start else MEMORY_BYTES + 2 * plan.bulk_bytes
        port, self.peer_port, self.admin_port, self.direct_port = (bed.free_port() for _ in range(4))
        self.proxy, self.machine = bed.proxy(self.peer_port), bed.machine(self.data)
        # Linux shares the processors among sessions. In one session, the nodes would starve together beside other work.
        self.launcher = ["setsid", *self.machine.launcher]
        if plan.spill != "no" and os.geteuid() == 0:
            # Root could write to a spill disk that `set_spill_writable` has closed.
            self.launcher[:0] = "setpriv", "--bounding-set=-dac_override", "--inh-caps=-dac_override"
        super().__init__(f"node {shard}-{zone}", [], self.disk.with_suffix(".log"), port, seconds=3)
        # The command line and the settings of its next start.
        self.serve: list[object] = []
        self.settings: dict[str, object] = {}
        # True if it has been ready since its start.
        self.has_served = False
        # The bits that were flipped since its start.
        self.flip_count = 0
        self.was_damaged = False
        # No fault ends this node, so that a leak adds up.
        self.is_spared = False

    def start(self) -> None:
        self.command = [*self.launcher, *self.serve, *(f"--{name}={value}" for name, value in self.settings.items())]
        super().start()
        self.flip_count, self.has_served = 0, False

    def has_ended(self) -> bool:
        return self.process is not None and self.process.poll() is not None

    def set_spill_writable(self, is_writable: bool) -> None:
        """Makes the spill disk read-only, as a kernel does after an error, or reverts that."""
        with contextlib.suppress(FileNotFoundError):
            self.spill.chmod(0o700 if is_writable else 0o500)
        for path in self.spill.glob("*.spill"):
            with contextlib.suppress(FileNotFoundError):
                path.chmod(0o600 if is_writable else 0o400)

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
                self.has_served = True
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
        """Returns the size of the data directory, without the spill files."""
        return sum(size for path, size in file_sizes(self.data).items() if path.suffix != ".spill")

    def spill_bytes(self) -> int:
        return sum(file_sizes(self.spill).values())

    def saved_bytes(self, info: dict[str, str]) -> int:
        """Returns the part of `used_memory` that takes no memory, because it is compressed or on disk."""
        return int(info.get("spill_data_bytes", 0)) - int(info.get("spill_memory_bytes", 0))

    def find_in_log(self, wanted: bytes) -> tuple[Path, int] | None:
        for path in sorted(self.data.glob("wal/*.wal"), reverse=True):
            with contextlib.suppress(FileNotFoundError):
                if (offset := path.read_bytes().find(wanted)) >= 0:
                    return path, offset
        return None


class Zones:
    def __init__(self, folder: Path, plan: Plan) -> None:
        self.plan, self.spills, self.archive = plan, plan.spills_at_start, folder / "archive"
        # The default reserve would leave a small node no room.
        self.reserve_bytes = (24 if plan.spill != "no" and plan.memory_mib < 256 else 64) * MIB
        # The manual asks for six times the data.
        self.bulk_disk_bytes = 6 * plan.bulk_bytes
        # The ballast's part of `used_memory` in each shard, and the action that restores it after slots have moved.
        self.ballast_bytes = 0
        self.level_ballast: Callable[[], None] = lambda: None
        self.bed = Bed()
        self.shards = [[Node(self.bed, folder, shard + 1, zone, plan) for zone in (1, 2, 3)] for shard in range(plan.shards)]
        self.nodes = [node for shard in self.shards for node in shard]
        # One for each shard runs if the plan has standbys, and all run for a switchover.
        self.standbys = [Node(self.bed, folder, node.shard, node.zone + 3, plan) for node in self.nodes]
        for node in self.nodes:
            peers = [peer.proxy.port for peer in self.shards[node.shard - 1]]
            node.serve = serve_command(os.environ["QUORATE"], node.zone, node.port, peers, node.data)
            node.settings = self.settings_of(node, "east")

    def settings_of(self, node: Node, region: str) -> dict[str, object]:
        plan = self.plan
        settings = SETTINGS | {"peer-bind": at(node.peer_port), "advertise-peer": at(node.proxy.port)}
        settings |= {"admin-bind": at(node.admin_port), "region": region, "memory-reserve": self.reserve_bytes}
        # The ballast sets `maxmemory` once its size is known.
        settings |= {"maxmemory": 0 if plan.bulk_bytes else self.maxmemory(), "maxmemory-policy": plan.policy}
        if self.spills:
            settings["spill"] = "yes"
        if plan.spill_dir:
            settings["spill-dir"] = node.spill
        if plan.leases:
            settings["read-lease"] = "200ms"
        if plan.archive:
            settings |= {"archive": self.archive, "archive-keep": "2m"}
        if len(self.shards) > 1:
            settings["direct-bind"] = at(node.direct_port)
        if node.shard > 1:
            settings["shard-of"] = at(self.nodes[0].proxy.port)
        return settings

    def start(self, disk_bytes: int) -> None:
        for node in self.nodes:
            node.disk.mkdir()
            if self.plan.bounded_disk:
                subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={disk_bytes}", "disk", node.disk], check=True)
        if self.plan.held:
            # A new cluster would take the newest level, so it begins as one of an older release.
            self.start_with({"feature-level-max": HELD_LEVEL})
        self.start_with({"feature-level-max": 0, "feature-level-hold": "yes"} if self.plan.held else {})
        for shard in self.shards[1:]:
            self.nodes[0].succeed("add-shard", at(shard[0].proxy.port), "--force")
        if self.plan.users:
            self.order("ACL", "SETUSER", LOGIN[0], "on", f">{LOGIN[1]}", "~*", "&*", "+@all", "-@admin")

    def start_with(self, settings: dict[str, object]) -> None:
        for node in self.nodes:
            node.kill()
            node.settings |= settings
        self.heal()
        for shard in self.shards:
            shard[0].succeed("status", "--wait", "caught-up")
        wait_until("all nodes to be ready", lambda: all(it.readiness() == 200 for it in self.nodes), pause_seconds=0.2)
        if self.plan.held:
            wait_until(f"level {HELD_LEVEL}", lambda: {it.status().get("feature_level") for it in self.nodes},
                       lambda levels: levels == {HELD_LEVEL}, seconds=20, pause_seconds=0.2)

    def order(self, *words: object) -> None:
        """Sends a command as the operator."""
        if (reply := request(self.nodes[0].port, *map(str, words), seconds=30)) != "+OK":
            raise Failure(f"{' '.join(map(str, words))} got {reply}")

    def configure(self, name: str, value: object) -> None:
        self.order("CONFIG", "SET", name, value)

    def resize_disks(self, size: int) -> None:
        for node in self.nodes:
            subprocess.run(["mount", "--options-mode=ignore", "-o", f"remount,size={size}", node.disk], check=True)

    def heal(self) -> None:
        """Gives all links and disks their usual speed and all machines their memory, and starts the nodes that were killed."""
        for one, other in itertools.combinations(self.nodes, 2):
            self.bed.link([one.proxy], [other.proxy], round_trip_ms=0 if one.zone == other.zone else ROUND_TRIP_MS)
        self.bed.link([it.proxy for it in self.nodes], [it.proxy for it in self.standbys], round_trip_ms=FAR_MS)
        for node in self.nodes:
            self.heal_node(node)

    def heal_node(self, node: Node) -> None:
        self.bed.set_disk(node.machine, SYNC_MS)
        self.bed.limit_memory(node.machine, node.memory_limit)
        if self.plan.spill != "no":
            self.bed.set_reads(node.machine, ".spill", READ_MS)
            node.set_spill_writable(True)
        if not node.process:
            node.start()

    def link_zones(self, round_trip_ms: float, mbit: float = 0) -> None:
        for one, other in itertools.combinations(self.nodes, 2):
            if one.zone != other.zone:
                self.bed.link([one.proxy], [other.proxy], round_trip_ms=round_trip_ms, mbit=mbit)

    def cut_off(self, some: list[Node]) -> None:
        others = [node for node in self.nodes + self.standbys if node not in some]
        self.bed.link([node.proxy for node in some], [node.proxy for node in others], is_silent=True)

    def maxmemory(self) -> int:
        """Returns a limit that keeps a cache full, or one that leaves a store room."""
        return self.ballast_bytes + DATA_BYTES * (1 if self.plan.evicts else 4) if self.plan.maxmemory else 0

    def serves(self, node: Node, key: str) -> bool:
        return len(self.shards) == 1 or not request(node.direct_port, "EXISTS", key).startswith("-MOVED")

    def terms(self) -> list[int]:
        return [max(int(node.info().get("raft_term", 0)) for node in shard) for shard in self.shards]

    def close(self) -> None:
        for node in self.nodes + self.standbys:
            node.kill()
            if node.disk.is_mount():
                subprocess.run(["umount", "--lazy", node.disk], check=True)
        self.bed.close()


def file_sizes(folder: Path) -> dict[Path, int]:
    sizes = {}
    for path in folder.rglob("*"):
        with contextlib.suppress(FileNotFoundError):
            sizes[path] = path.stat().st_blocks * 512
    return sizes


def leader_among(members: list[Node]) -> Node:
    return await_leader(members, seconds=30, pause_seconds=0.2)
