"""The faults, the loads and the operator's acts, and the harm that each may do."""

import dataclasses
import math
import os
import random
from collections.abc import Callable

from bed import Disk
from clients import Client
from jobs import Queues
from nodes import Failure, request, wait_until
from pressure import Pressure, save, save_all
from readers import SlowReader
from standbys import switch_over_and_back
from zones import MEMORY_BYTES, MIB, REQUEST_TIMEOUT_SECONDS, Node, Zones, leader_among

LARGE_BYTES = 4_000_000
# A node stops when its spill disk has hung for this long.
SPILL_PATIENCE_SECONDS = 3 * REQUEST_TIMEOUT_SECONDS
# The settings that an operator changes by a command, and by a restart.
LIVE_SETTINGS = {
    "notify-keyspace-events": ["KEA", ""], "lfu-log-factor": ["1", "10"],
    "read-lease": ["100ms", "400ms", "off"], "maxmemory-policy": ["volatile-lru", "volatile-lfu", "volatile-lrm", "volatile-ttl"],
}  # fmt: skip
START_SETTINGS = {
    "io-threads": ["1", "3"], "snapshot-compression": ["yes", "no"], "peer-compression": ["yes", "no"],
    "snapshot-bytes-per-second": ["16MiB", "256MiB"], "max-batch-size": ["256KiB", "2MiB"],
}  # fmt: skip


@dataclasses.dataclass
class Harm:
    """The consequences that a fault permits. All others are findings."""

    # These nodes cannot answer. Their clients may get errors or lose the connection, and the health signals must say so.
    down: list[Node] = dataclasses.field(default_factory=list)
    # The clients of all nodes may get errors.
    is_outage: bool = False
    # The shards that may elect a leader.
    electing: set[int] = dataclasses.field(default_factory=set)
    # The longest call at any other node. It must not sit out a timeout.
    pause_seconds: float = REQUEST_TIMEOUT_SECONDS - 0.5
    # The further time of a call at a node that cannot answer.
    timeout_seconds: float = 2 * REQUEST_TIMEOUT_SECONDS
    # A longer fault would do more harm.
    seconds_max: float = math.inf
    # A word that a problem of the status must contain.
    cause: str = ""
    # These nodes may serve, lag or stop, so the health signals may say either.
    unsteady: list[Node] = dataclasses.field(default_factory=list)
    # Writes may get OOM.
    may_refuse: bool = False
    # A job makes more data stay in memory than fits, until it reverts that.
    may_fill: bool = False
    # The data that a load adds to a shard, and deletes again.
    added_bytes: float = 0


class Scene:
    """One fault in one shard. Each method notes its harm before it acts."""

    def __init__(self, zones: Zones, queues: Queues, source: random.Random) -> None:
        members = source.sample(source.choice(zones.shards), 3)
        self.zones, self.members, self.queues, self.source, self.harm = zones, members, queues, source, Harm()
        self.leader = leader_among(members)
        self.followers = [node for node in members if node != self.leader]
        self.leaders = [leader_among(shard) for shard in zones.shards]
        self.readers: list[SlowReader] = []

    def lose(self, nodes: list[Node]) -> None:
        self.harm.down += nodes
        self.harm.electing |= {node.shard for node in nodes if node in self.leaders}
        if len(set(self.harm.down) & set(self.members)) > 1:
            self.harm.is_outage = True
            self.harm.electing.add(self.leader.shard)

    def slow_disks(self, nodes: list[Node], sync_ms: float) -> None:
        self.harm.cause = "disk"
        # A waiting pop needs several entries, and each waits for the sync before it.
        self.harm.pause_seconds += 6 * sync_ms / 1000
        for node in nodes:
            self.zones.bed.set_disk(node.machine, sync_ms)

    def stop_disks(self, nodes: list[Node], disk: Disk) -> None:
        self.lose(nodes)
        self.harm.cause = "disk"
        for node in nodes:
            self.zones.bed.set_disk(node.machine, disk)
        if self.zones.spills:
            self.harm.seconds_max = SPILL_PATIENCE_SECONDS - REQUEST_TIMEOUT_SECONDS

    def hang_during_snapshot(self, node: Node) -> None:
        """Leaves a node with a frozen view that cannot end. The other nodes must neither refuse nor evict for it."""
        self.lose([node])
        # Even a small snapshot then lasts until the disk hangs.
        self.zones.bed.set_disk(node.machine, 700)
        try:
            begin_snapshot(node)
            wait_until(f"a snapshot of {node} to begin", lambda: node.info("persistence").get("rdb_bgsave_in_progress") == "1", seconds=10)
        finally:
            self.stop_disks([node], "hung")

    def read_slowly(self, node: Node) -> None:
        """Fetches an RDB file over a narrow link. That permits no harm."""
        offsets = {it.process.log: it.process.log.stat().st_size for it in self.zones.nodes if it.process}
        self.readers.append(SlowReader(node.port, lambda: "".join(
            log.read_bytes()[offset:].decode(errors="replace") for log, offset in offsets.items())))

    def hang_spill_disk(self) -> None:
        # Evictions, or a larger machine after a failed start, can leave a node without a need for that disk.
        if int((node := self.mortal_leader()).info("memory").get("used_memory", 0)) < node.memory_limit:
            return
        self.lose([node])
        self.harm.timeout_seconds = SPILL_PATIENCE_SECONDS
        self.zones.bed.set_reads(node.machine, ".spill", "hung")
        process = node.process
        assert process
        wait_until(f"{node} to stop", lambda: process.poll() is not None, seconds=2 * SPILL_PATIENCE_SECONDS, pause_seconds=0.2)
        node.kill()
        if f"{node.spill} has not answered" not in process.log.read_text(errors="replace")[-2000:]:
            raise Failure(f"{node} has not named its spill disk: {process.last_words()}")

    def unsettle(self) -> Node:
        """Chooses a node that may stop."""
        self.harm.unsteady.append(node := next(it for it in self.members if not it.is_spared))
        if node == self.leader:
            self.harm.electing.add(node.shard)
        return node

    def fail_spill_disk(self) -> None:
        self.harm.may_refuse = True
        self.unsettle().set_spill_writable(False)

    def take_snapshots(self) -> None:
        for node in self.members:
            begin_snapshot(node)

    def change_setting(self) -> None:
        allowed = {"read-lease": self.zones.plan.leases, "maxmemory-policy": self.zones.plan.evicts}
        name = self.source.choice([it for it in LIVE_SETTINGS if allowed.get(it, True)])
        self.zones.configure(name, self.source.choice(LIVE_SETTINGS[name]))

    def stop(self) -> Node:
        """Stops a node as planned. It starts when the cluster is healed."""
        node = self.unsettle()
        assert node.process
        node.process.terminate()
        wait_until(f"{node} to stop", node.has_ended, seconds=30)
        if node.process.returncode == 0:
            node.kill()
        return node

    def restart_with_setting(self) -> None:
        name = self.source.choice(list(START_SETTINGS))
        self.stop().settings[name] = self.source.choice(START_SETTINGS[name])

    def restart_with_less_memory(self) -> None:
        """Takes a smaller machine, which still suffices by the manual."""
        plan = self.zones.plan
        self.stop().memory_limit = plan.memory_mib * MIB if self.zones.spills else (MEMORY_BYTES + 2 * plan.bulk_bytes) * 7 // 8

    def turn_spilling_on(self) -> None:
        self.zones.configure("spill", "yes")
        self.zones.spills = True
        for node in self.zones.nodes:
            node.settings["spill"] = "yes"

    def finish_upgrade(self) -> None:
        self.members[0].succeed("finish-upgrade")

    def cut_off(self, nodes: list[Node]) -> None:
        self.lose(nodes)
        self.zones.cut_off(nodes)

    def kill(self, node: Node) -> None:
        self.lose([node])
        node.kill()

    def mortal_leader(self) -> Node:
        """Returns the leader, after a spared one has handed over."""
        if self.leader.is_spared:
            self.harm.electing.add(self.leader.shard)
            if (reply := request(self.leader.port, "QUORATE", "TRANSFER", str(self.followers[0].zone), seconds=30)) != "+OK":
                raise Failure(f"{self.leader} did not hand over: {reply}")
            self.leader = leader_among(self.followers)
            self.followers = [node for node in self.members if node != self.leader]
        return self.leader

    def switch_over(self) -> None:
        self.harm.electing |= {node.shard for node in self.zones.nodes}
        switch_over_and_back(self.zones)

    def vanish(self) -> None:
        self.cut_off([self.mortal_leader()])
        self.leader.kill()

    def elect_on_slow_disks(self) -> None:
        # This election takes longer than a request may wait.
        self.harm.is_outage = True
        key, leader = self.own_key(), self.mortal_leader()
        self.slow_disks(self.members, 700)
        self.kill(leader)
        wait_until("a write at each follower", lambda: {request(node.port, "SET", key, "1", seconds=30) for node in self.followers},
                   lambda replies: replies == {"+OK"}, seconds=30)

    def send_large_value(self) -> None:
        client, value = Client(self.leader), os.urandom(LARGE_BYTES)
        before, self.harm.added_bytes = self.carried_bytes(), LARGE_BYTES
        self.zones.link_zones(round_trip_ms=20, mbit=25)
        client.set(key := self.own_key(), value)
        if client.getdel(key) != value:
            raise Failure("the large value has changed")
        if (sent := self.carried_bytes() - before) > 2 * LARGE_BYTES * len(self.followers):
            raise Failure(f"the leader sent {sent} bytes for a value of {LARGE_BYTES}")

    def carried_bytes(self) -> int:
        return sum(self.zones.bed.carried_bytes(self.leader.proxy, node.proxy) for node in self.followers)

    def strain(self, load: Callable[[Pressure], None], added_mib: float) -> None:
        self.harm.added_bytes = added_mib * MIB
        pressure = Pressure(self.zones, self.members[0])
        with pressure.without_maxmemory():
            load(pressure)

    def build_up_backlog(self) -> None:
        # A node holds the queue, the parts that a snapshot still needs, and a copy that travels. One that spills gets no more memory.
        for node in [] if self.zones.spills else self.zones.nodes:
            self.zones.bed.limit_memory(node.machine, node.memory_limit + 4 * self.queues.backlog_bytes)
        self.harm.added_bytes = self.queues.backlog_bytes
        pressure = Pressure(self.zones, self.members[0])
        with pressure.without_maxmemory():
            self.queues.fill(self.members[0])
            self.queues.drain(self.members[0])
            pressure.await_return()
            self.zones.level_ballast()
            # A node keeps two snapshots, and the older may have the backlog.
            save_all(self.zones)

    def own_key(self) -> str:
        return next(key for key in (f"own:{number}" for number in range(1000)) if self.zones.serves(self.leader, key))

    def flip_while_running(self) -> None:
        # A node stops at its fourth repair in an hour.
        node = min(self.members, key=lambda it: (it.is_spared, it.flip_count))
        # Two snapshots drop the log of the jobs, which the node would take minutes to check.
        for _ in range(2 if self.zones.ballast_bytes else 0):
            save(node)
        damaged = flip(node, self.write_marker(node))
        # The repair may need two snapshots, which then have the ballast.
        seconds = 90 if self.zones.ballast_bytes else 30
        wait_until(f"{node} to replace its damaged log", lambda: not node.find_in_log(damaged), seconds=seconds, pause_seconds=1)

    def flip_while_stopped(self) -> None:
        node = next(it for it in self.followers if not it.is_spared)
        marker = self.write_marker(node)
        self.kill(node)
        flip(node, marker)

    def write_marker(self, node: Node) -> bytes:
        """Returns bytes of an entry that the node has applied. Others follow it, since damage at the end looks like a torn write."""
        client, key, marker = Client(node), self.own_key(), os.urandom(32)
        for value in marker, b"later", b"last":
            client.set(key, value)
        return marker


def begin_snapshot(node: Node) -> None:
    if (reply := request(node.port, "BGSAVE", seconds=30)).startswith("-") and "in progress" not in reply:
        raise Failure(f"BGSAVE at {node} got {reply}")


def flip(node: Node, marker: bytes) -> bytes:
    """Flips a bit of the marker in a node's log, and returns the damaged bytes."""
    if not (found := node.find_in_log(marker)):
        raise Failure(f"the log of {node} lacks an entry that it has just applied")
    damaged = bytes([marker[0] ^ 1]) + marker[1:]
    with open(found[0], "r+b", buffering=0) as file:
        os.pwrite(file.fileno(), damaged, found[1])
        os.fsync(file)
    node.flip_count += 1
    node.was_damaged = True
    return damaged


FAULTS: dict[str, Callable[[Scene], None]] = {
    "none": lambda it: None,
    "slow-disks": lambda it: it.slow_disks(it.members, 400),
    "slow-follower": lambda it: it.slow_disks(it.followers[:1], 700),
    "slow-election": Scene.elect_on_slow_disks,
    "hung-leader": lambda it: it.stop_disks([it.leader], "hung"),
    "hung-follower": lambda it: it.stop_disks(it.followers[:1], "hung"),
    "hung-majority": lambda it: it.stop_disks(it.followers, "hung"),
    "frozen-leader": lambda it: it.stop_disks([it.leader], "frozen"),
    "frozen-follower": lambda it: it.stop_disks(it.followers[:1], "frozen"),
    "hung-saving-leader": lambda it: it.hang_during_snapshot(it.leader),
    "hung-saving-follower": lambda it: it.hang_during_snapshot(it.followers[0]),
    "slow-reader-at-leader": lambda it: it.read_slowly(it.leader),
    "slow-reader-at-follower": lambda it: it.read_slowly(it.followers[0]),
    "hung-spill-disk": Scene.hang_spill_disk,
    "failing-spill-disk": Scene.fail_spill_disk,
    "far-zones": lambda it: it.zones.link_zones(round_trip_ms=70),
    "switchover": Scene.switch_over,
    "large-value": Scene.send_large_value,
    "cut-leader": lambda it: it.cut_off([it.leader]),
    "cut-zone": lambda it: it.cut_off([node for node in it.zones.nodes if node.zone == it.followers[0].zone]),
    "killed-leader": lambda it: it.kill(it.mortal_leader()),
    "vanished-leader": Scene.vanish,
    "flip-running": Scene.flip_while_running,
    "flip-stopped": Scene.flip_while_stopped,
    "growing-values": lambda it: it.strain(Pressure.grow_values, added_mib=115),
    "mass-deletion": lambda it: it.strain(Pressure.delete_most, added_mib=100),
    "full-cache": lambda it: it.strain(Pressure.overfill_cache, added_mib=math.inf),
    "large-filter": lambda it: it.strain(Pressure.reserve_large_filter, added_mib=0),
    "abandoned-cursors": lambda it: it.strain(Pressure.abandon_cursors, added_mib=3),
    "backlog": Scene.build_up_backlog,
    "snapshot": Scene.take_snapshots,
    "changed-setting": Scene.change_setting,
    "restart": Scene.restart_with_setting,
    "less-memory": Scene.restart_with_less_memory,
    "spill-on": Scene.turn_spilling_on,
    "finish-upgrade": Scene.finish_upgrade,
}
