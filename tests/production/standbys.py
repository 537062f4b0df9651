"""A second region that exists for one switchover and the way back."""

import os
import shutil
import time

from nodes import wait_until
from zones import SYNC_MS, Node, Zones, at

FAR_MS = 80
# The time for which the applications use the far region.
AWAY_SECONDS = 5


def switch_over_and_back(zones: Zones) -> None:
    home, west = zones.nodes[0], zones.standbys
    try:
        zones.bed.link([it.proxy for it in zones.nodes], [it.proxy for it in west], round_trip_ms=FAR_MS)
        for node in west:
            join(zones, node)
        for region in "west", "east":
            for shard in zones.shards:
                shard[0].succeed("status", "--wait", "standby")
            home.succeed("switchover", region)
            time.sleep(AWAY_SECONDS)
        for node in west:
            zones.shards[node.shard - 1][0].succeed("remove-node", node.info()["raft_node_id"])
    finally:
        for node in west:
            node.kill()
            shutil.rmtree(node.data, ignore_errors=True)


def join(zones: Zones, node: Node) -> None:
    zones.bed.set_disk(node.machine, SYNC_MS)
    zones.bed.limit_memory(node.machine, zones.memory_bytes)
    node.command = ["setsid", *node.machine.launcher, os.environ["QUORATE"], "serve", "--bind", at(node.port), "--data-dir", node.data]
    node.command += ["--join", at(zones.shards[node.shard - 1][0].port), *zones.flags_of(node, "west")]
    node.start()
    wait_until(f"{node} to catch up", lambda: node.readiness() == 200, seconds=120, pause_seconds=0.2)
