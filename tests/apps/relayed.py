"""Makes the applications' nodes a shard that relays, while slots move and the first shard loses its leader."""

import contextlib
import itertools
import os
import threading
from collections.abc import Iterator
from pathlib import Path

from cluster import PEER_PORTS, Cluster, ask, info
from nodes import Failure, Process, serve_command, wait_until

FIRST_SHARD = (7011, 7012, 7013)
# The peer port and the direct port of a node lie this far above its client port.
PEER, DIRECT = 1000, 2000


class RelayingCluster(Cluster):
    """The three nodes are shard 2. Shards of one node join and leave all the time."""

    def __init__(self, folder: Path) -> None:
        self.others: dict[int, Process] = {}
        self.visit_count = 0
        self.failure: Exception | None = None
        # Locks are not fair, so whoever waits for the end of a visit holds the turnstile.
        self.visiting, self.turnstile = threading.Lock(), threading.Lock()
        super().__init__(folder)
        threading.Thread(target=self.move_slots, daemon=True).start()

    def flags(self, node: int) -> list[str]:
        flags = ["--direct-bind", f"127.0.0.1:{node + DIRECT}"]
        return flags if node in FIRST_SHARD else [*flags, "--shard-of", f"127.0.0.1:{FIRST_SHARD[0] + PEER}"]

    def join(self) -> None:
        if not self.others:
            for node in FIRST_SHARD:
                self.start_other(node, FIRST_SHARD)
            self.change(f"ADD 127.0.0.1:{PEER_PORTS[0]}")

    def start_other(self, node: int, members: tuple[int, ...]) -> None:
        peers = [member + PEER for member in members]
        command = serve_command(os.environ["QUORATE"], members.index(node) + 1, node, peers, self.folder / f"data-{node}")
        command += ["--peer-bind", f"127.0.0.1:{node + PEER}", "--request-timeout", "60s"]
        self.others[node] = Process([*command, *self.flags(node)], self.folder / f"node-{node}.log")

    def change(self, request: str) -> int:
        """Repeats a change of the shards until the first shard has it. Returns the shard's number."""
        nodes = itertools.cycle(FIRST_SHARD)
        return int(wait_until(request, lambda: ask(next(nodes), f"QUORATE SHARD {request}"), lambda reply: reply.startswith(":"))[1:])

    def move_slots(self) -> None:
        try:
            for node in itertools.count(7100):
                with self.turnstile:
                    self.visiting.acquire()
                try:
                    self.visit(node)
                finally:
                    self.visiting.release()
        except (Failure, OSError) as failure:
            self.failure = failure

    def visit(self, node: int) -> None:
        """Adds a shard, and removes it when it has got slots."""
        self.start_other(node, (node,))
        shard = self.change(f"ADD 127.0.0.1:{node + PEER}")
        wait_until(f"slots at shard {shard}", lambda: info(node, "status").get("shards_resting") == "1", pause_seconds=0.2)
        self.change(f"REMOVE {shard}")
        wait_until(f"shard {shard} to leave", lambda: info(node, "status").get("shard_standing") == "retired", pause_seconds=0.2)
        # Blocked clients have left with their slots, and an orderly stop hands all other requests back.
        visitor = self.others.pop(node)
        visitor.terminate()
        visitor.wait()
        self.visit_count += 1

    def kill(self, node: int) -> None:
        """Kills the first shard's leader too, and restarts that at once."""
        leaders = wait_until("a leader", lambda: [it for it in FIRST_SHARD if info(it, "raft").get("raft_role") == "leader"])
        self.others.pop(leaders[0]).end()
        super().kill(node)
        self.start_other(leaders[0], FIRST_SHARD)

    @contextlib.contextmanager
    def at_rest(self) -> Iterator[None]:
        """Holds the next shard back. A cluster client that adds up the answers of all nodes needs the same nodes for a while."""
        with self.turnstile, self.visiting:
            yield

    def check(self) -> None:
        super().check()
        if self.failure:
            raise Failure(f"the shards did not change: {self.failure}")

    def summary(self) -> str:
        wait_until("a shard to come and go", lambda: self.failure or self.visit_count)
        self.check()
        return f"; {self.visit_count} shards came and went"
