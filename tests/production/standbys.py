"""A second region with one lasting standby for each shard, or none. It has three for a switchover and the way back."""

import os
import shutil
import time

from nodes import wait_until
from zones import Node, Zones, at

# The time for which the applications use the far region.
AWAY_SECONDS = 5


def add_lasting_standbys(zones: Zones) -> None:
    for node in zones.standbys[::3] if zones.plan.standbys else []:
        join(zones, node)


def switch_over_and_back(zones: Zones) -> None:
    home, west = zones.nodes[0], [it for it in zones.standbys if not it.process]
    try:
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
    node.serve = [os.environ["QUORATE"], "serve", "--bind", at(node.port), "--data-dir", node.data]
    node.settings = zones.settings_of(node, "west") | {"join": at(zones.shards[node.shard - 1][0].port)}
    zones.heal_node(node)
    wait_until(f"{node} to catch up", lambda: node.has_ended() or node.readiness() == 200, seconds=120, pause_seconds=0.2)
    node.check()
