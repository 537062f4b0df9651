"""Shards whose nodes each have a network namespace, on a bridge that the clients share."""

import itertools
import os
import subprocess
from collections.abc import Iterable
from pathlib import Path

import nodes
from nodes import Failure, await_leader, wait_until

CLIENT_PORT, PEER_PORT, DIRECT_PORT = 6379, 7379, 9379
# The last part of a node's address is ten times its shard's number, plus its id.
NETWORK, SHARDS_MAX = "192.0.2", 24
NODE_IDS = (1, 2, 3)
# No interface has this hardware address, so packets to it vanish without an error.
NOWHERE = "02:00:00:00:00:ff"


def run(*command: object, lines: Iterable[str] = ()) -> str:
    """Returns the output of a command that must succeed."""
    words = [str(word) for word in command]
    done = subprocess.run(words, input="\n".join(lines), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    if done.returncode != 0:
        raise Failure(f"{' '.join(words)} failed: {done.stdout.strip()[-2000:]}")
    return done.stdout


def create_bridge() -> None:
    # `ip netns` keeps its names there. The mount is private to this test.
    run("mount", "-t", "tmpfs", "run", "/run")
    bridge = ["link add hub address 02:00:00:00:00:01 up type bridge", f"address add {NETWORK}.1/24 dev hub"]
    run("ip", "-batch", "-", lines=["link set lo up", *bridge])


def host_of(shard: int, node_id: int) -> str:
    return f"{NETWORK}.{shard * 10 + node_id}"


class Node(nodes.Node):
    """A node in its own namespace. A kill or a question fails if it has exited by itself."""

    def __init__(self, shard: int, node_id: int, folder: Path) -> None:
        super().__init__(f"node{shard}-{node_id}", [], folder / f"node{shard}-{node_id}.log", CLIENT_PORT, host_of(shard, node_id))
        cable = f"link add {self.name} up master hub type veth peer eth0 netns {self.name}"
        run("ip", "-batch", "-", lines=[f"netns add {self.name}", cable])
        self.enter = ["nsenter", f"--net=/run/netns/{self.name}"]
        self.configure(["link set lo up", "link set eth0 up", f"address add {self.host}/24 dev eth0"])
        members = ",".join(f"{member}={host_of(shard, member)}:{PEER_PORT}" for member in NODE_IDS)
        self.command = [
            *self.enter, os.environ["QUORATE"], "serve", "--node-id", node_id, "--cluster", members, "--data-dir", folder / self.name,
            "--bind", f"{self.host}:{CLIENT_PORT}", "--direct-bind", f"{self.host}:{DIRECT_PORT}", "--protected-mode", "no",
            # The first cluster clients begin at the ordinary port.
            "--redis-mode", "cluster",
            # An overloaded machine must not look like a lost quorum.
            "--request-timeout", "60s", "--wal-segment-size", "4MiB", "--max-entry-size", "1MiB", "--snapshot-log-size-min", "4MiB",
            *(["--shard-of", f"{host_of(1, 1)}:{PEER_PORT}"] if shard > 1 else []),
        ]  # fmt: skip

    def configure(self, lines: Iterable[str]) -> None:
        run(*self.enter, "ip", "-batch", "-", lines=lines)

    def kill(self) -> None:
        self.check()
        super().kill()

    def ask(self, *words: str, port: int | None = None) -> str:
        self.check()
        return super().ask(*words, port=port)


class Shard:
    def __init__(self, number: int, folder: Path) -> None:
        if number > SHARDS_MAX:
            raise Failure(f"the network has no addresses for shard {number}")
        self.number = number
        self.nodes = [Node(number, node_id, folder) for node_id in NODE_IDS]
        self.start()

    def start(self) -> None:
        """Starts the nodes that are down, and waits until all follow one leader."""
        for node in self.nodes:
            if not node.process:
                node.start()

        def leaders() -> set[str]:
            return {node.info().get("raft_leader_id", "0") for node in self.nodes}

        wait_until(f"shard {self.number} to agree on a leader", leaders, lambda seen: len(seen) == 1 and seen != {"0"})

    def kill(self) -> None:
        for node in self.nodes:
            node.kill()

    def leader(self, other_than: Node | None = None) -> Node:
        return await_leader([node for node in self.nodes if node is not other_than])


def cut(these: list[Node], those: list[Node]) -> None:
    """Drops all packets between two groups of nodes. Clients still reach both."""
    for side, other in itertools.permutations([these, those]):
        for node in side:
            node.configure(f"neighbour replace {it.host} lladdr {NOWHERE} dev eth0 nud permanent" for it in other)


def mend(members: list[Node]) -> None:
    for node in members:
        node.configure(["neighbour flush dev eth0 nud permanent"])
