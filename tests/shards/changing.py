"""Three shards of three nodes behind a sidecar. The third shard leaves, and a new one joins, again and again."""

import contextlib
import itertools
import os
import random
import shutil
import signal
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

from nodes import Connection, Failure, Node, await_leader, serve_command, wait_until

# The peer port and the direct port of a node lie this far above its client port.
PEER, DIRECT = 20, 40
# Keys that no client uses. They give the shards a size to level, and make a move last until a fault meets it.
BALLAST_KEYS = 4000


class ChangingCluster:
    """The sidecar listens at `port`, and the nodes use some of the next 60 ports."""

    def __init__(self, folder: Path, port: int) -> None:
        self.folder, self.port = folder, port
        self.shards: list[list[Node]] = []
        # As the manual advises, these nodes run a little longer: until the end of the next fault.
        self.removed: list[Node] = []
        self.last_number = 0
        self.has_lent = self.is_leaving = False
        self.start_shard()
        ballast = [word for number in range(BALLAST_KEYS) for word in (f"ballast:{number}", "x" * 1000)]
        wait_until("the ballast to be written", lambda: self.shards[0][0].ask("MSET", *ballast), lambda reply: reply == "+OK")
        for _ in range(2):
            self.add_shard()
            wait_until("the moves to end", self.status, self.is_resting)
        seeds = ",".join(f"127.0.0.1:{node.port}" for node in self.shards[0])
        command: list[object] = ["setsid", os.environ["QUORATE"], "sidecar", "--cluster", seeds, "--bind", f"127.0.0.1:{port}"]
        self.sidecar = Node("the sidecar", command, folder / "sidecar.log", port)
        self.sidecar.start()
        wait_until("the sidecar to serve", lambda: self.sidecar.ask("DEL", "absent") == ":0")

    def suffer(self, fault_count: int, outlast: Callable[[], object]) -> str:
        """Kills and freezes leaders, of which the first shard's has the sidecar's connections. A fault lasts until `outlast` returns."""
        faults = list(itertools.product(("kill", "freeze"), (0, 0, 1, 2)))
        moving_count = 0
        for number in range(fault_count):
            if number % len(faults) == 0:
                random.shuffle(faults)
            fault, place = faults[number % len(faults)]
            is_moving = self.move_slots()
            victim = await_leader(self.shards[place])
            print(f"fault {number + 1}: {fault} {victim}{', while slots move' * is_moving}", flush=True)
            self.strike(victim, fault, outlast)
            self.stop_removed()
            moving_count += is_moving
        if moving_count < fault_count / 2 or not self.has_lent:
            raise Failure(f"the run proves too little: {moving_count} faults have met a moving slot; keys were lent: {self.has_lent}")
        return f"{fault_count} faults ({moving_count} while slots moved), {self.last_number - 3} shards were replaced"

    def strike(self, victim: Node, fault: str, outlast: Callable[[], object]) -> None:
        assert victim.process
        if fault == "kill":
            victim.kill()
            outlast()
            victim.start()
        else:
            victim.process.send_signal(signal.SIGSTOP)
            outlast()
            victim.process.send_signal(signal.SIGCONT)
        # Otherwise the next fault could leave no majority.
        shard = next(shard for shard in self.shards if victim in shard)
        goal = int(wait_until("a leader's state", lambda: await_leader(shard).info())["raft_applied_index"])
        wait_until(f"{victim} to catch up", lambda: int(victim.info().get("raft_applied_index", 0)) >= goal)
        for node in (self.sidecar, *itertools.chain(*self.shards)):
            node.check()
        self.has_lent |= any(int(node.info("status").get("loan_crossings", 0)) for node in self.shards[0])

    def move_slots(self) -> bool:
        """Begins the next change if the last has ended. Returns true as soon as a slot moves, or false if all moves have ended unseen."""
        if self.is_resting(self.await_move()):
            if self.is_leaving:
                self.removed += self.shards.pop()
                self.add_shard()
            else:
                self.order("remove-shard", self.last_number)
                self.is_leaving = True
        return bool(self.await_move()["moves"])

    def await_move(self) -> dict[str, Any]:
        return wait_until("slots to move", self.status, lambda it: it.get("moves") or self.is_resting(it))

    def add_shard(self) -> None:
        self.start_shard()
        self.order("add-shard", f"127.0.0.1:{self.shards[-1][0].port + PEER}", "--force")
        self.is_leaving = False

    def start_shard(self) -> None:
        self.last_number += 1
        # A new shard does not take the ports of the one that has just left.
        first = self.port + 1 + 3 * (self.last_number - 1 if self.last_number < 3 else 2 + self.last_number % 4)
        ports, shard = range(first, first + 3), []
        for node_id, port in enumerate(ports, 1):
            name = f"node-{self.last_number}-{node_id}"
            # A new node fills whole segments of its log with zeros.
            flags = ["--direct-bind", f"127.0.0.1:{port + DIRECT}", "--wal-segment-size", "18MiB"]
            flags += ["--shard-of", f"127.0.0.1:{self.shards[0][0].port + PEER}"] if self.shards else []
            serve = serve_command(os.environ["QUORATE"], node_id, port, [it + PEER for it in ports], self.folder / name, *flags)
            # Linux shares the processors among sessions. In one session, the nodes would starve together beside other work.
            shard.append(Node(name, ["setsid", *serve], self.folder / f"{name}.log", port))
            shard[-1].start()
        self.shards.append(shard)
        await_leader(shard)

    def stop_removed(self) -> None:
        while self.removed:
            node = self.removed.pop()
            node.check()
            node.kill()
            shutil.rmtree(self.folder / node.name)

    def order(self, *words: object) -> None:
        """Runs a tool that changes the shards. The manual allows repeating it, as a busy machine can require."""
        command = [os.environ["QUORATE"], *map(str, words), "--no-wait", "--cluster", f"127.0.0.1:{self.shards[0][0].port}"]
        wait_until(f"quorate {words[0]}", lambda: subprocess.run(command, capture_output=True, text=True), lambda it: it.returncode == 0)

    def status(self) -> dict[str, Any]:
        """Returns the first shard's view of all shards, or nothing if its node does not answer."""
        with contextlib.suppress(OSError, Failure), contextlib.closing(Connection(self.shards[0][0].port, seconds=5)) as connection:
            status = as_map(connection.call("QUORATE", "SHARD", "STATUS"))
            return status | {"shards": list(map(as_map, status["shards"]))}
        return {}

    def is_resting(self, status: dict[str, Any]) -> bool:
        """The flag `resting` alone may be older than the last change of the shards."""
        numbers = {1, 2} if self.is_leaving else {1, 2, self.last_number}
        slot_counts = {it["shard"]: it["slot-count"] for it in status.get("shards", [])}
        return set(slot_counts) == numbers and all(slot_counts.values()) and bool(status["resting"])


def as_map(words: list[Any]) -> dict[str, Any]:
    return dict(zip(words[::2], words[1::2], strict=True))
