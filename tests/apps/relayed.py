"""Makes the applications' nodes the second of three shards, while slots move and the first shard loses its leader."""

from pathlib import Path

from cluster import PEER_PORTS, Cluster, info
from nodes import Process, wait_until
from turnover import Turnover, change_shards, shard_flags, start_node

FIRST_SHARD = (7011, 7012, 7013)


class RelayingCluster(Cluster):
    def __init__(self, folder: Path) -> None:
        self.first_shard: dict[int, Process] = {}
        super().__init__(folder)
        self.turnover = Turnover(folder, FIRST_SHARD)

    def flags(self, node: int) -> list[str]:
        return shard_flags(node, FIRST_SHARD[0])

    def join(self) -> None:
        if not self.first_shard:
            for node in FIRST_SHARD:
                self.start_first(node)
            change_shards(FIRST_SHARD, "ADD", f"127.0.0.1:{PEER_PORTS[0]}")

    def start_first(self, node: int) -> None:
        self.first_shard[node] = start_node(self.folder, node, FIRST_SHARD, FIRST_SHARD[0])

    def kill(self, node: int) -> None:
        """Kills the first shard's leader too, and restarts that at once."""
        leaders = wait_until("a leader", lambda: [it for it in FIRST_SHARD if info(it, "raft").get("raft_role") == "leader"])
        self.first_shard.pop(leaders[0]).end()
        super().kill(node)
        self.start_first(leaders[0])

    def check(self) -> None:
        super().check()
        for node, process in self.first_shard.items():
            process.check(f"node {node}")
        self.turnover.check()

    def summary(self) -> str:
        return f"; {self.turnover.summary()}"
