"""Three nodes in the current network namespace."""

import os
from pathlib import Path

from nodes import PATIENCE_SECONDS, Failure, Node, await_leader, fields, leaders, request, serve_command, wait_until
from suites import start_loopback

# A node is named by its client port.
NODES = (7001, 7002, 7003)
PEER_PORTS = (8001, 8002, 8003)


def ask(node: int, command: str) -> str:
    """Returns the reply, or an empty text if the node is down."""
    try:
        return request(node, *command.split(), seconds=PATIENCE_SECONDS)
    except ConnectionError:
        return ""


def info(node: int, section: str) -> dict[str, str]:
    return fields(ask(node, f"INFO {section}"))


def node_id(node: int) -> int:
    return NODES.index(node) + 1


def sentinel_port(node: int) -> int:
    return node + 20_000


class Cluster:
    def __init__(self, folder: Path, has_sentinel_ports: bool = False) -> None:
        start_loopback()
        self.folder = folder
        self.nodes: dict[int, Node] = {}
        for node in NODES:
            # An overloaded machine must not look like a lost quorum.
            flags = [*self.flags(node), "--request-timeout", "60s"]
            if has_sentinel_ports:
                flags += ["--sentinel-bind", f"127.0.0.1:{sentinel_port(node)}"]
            command = serve_command(os.environ["QUORATE"], node_id(node), node, PEER_PORTS, folder / f"data-{node}", *flags)
            command = [*self.launcher(node), *command]
            self.nodes[node] = Node(f"node {node}", command, folder / f"node-{node}.log", node, seconds=PATIENCE_SECONDS)
        self.kills = 0
        self.start(*NODES)

    def start(self, *nodes: int) -> None:
        """Starts nodes and waits until they serve reads."""
        for node in nodes:
            self.nodes[node].start()
        self.join()
        wait_until(f"the nodes {nodes} to serve", lambda: all(ask(node, "DBSIZE").startswith(":") for node in nodes))

    def launcher(self, node: int) -> list[str]:
        """Returns the words before a node's command."""
        return []

    def flags(self, node: int) -> list[str]:
        return []

    def join(self) -> None:
        """Does what the started nodes need before they serve."""

    def summary(self) -> str:
        return ""

    def kill(self, node: int) -> None:
        self.check()
        self.nodes[node].kill()
        self.kills += 1

    def wait_for_leader(self) -> int:
        return await_leader(self.nodes.values()).port

    def elect(self, wanted: int) -> None:
        """Makes a node the leader."""

        def leads() -> bool:
            ports = [node.port for node in leaders(self.nodes.values())]
            if ports and wanted not in ports:
                ask(ports[0], f"QUORATE TRANSFER {node_id(wanted)}")
            return ports == [wanted]

        wait_until(f"node {wanted} to lead", leads)

    def check(self) -> None:
        """Fails if a node has exited, or has sent an error that a library may have hidden by a retry."""
        for node in self.nodes.values():
            node.check()
            errors = info(node.port, "errorstats")
            for code in ("NOQUORUM", "UNCERTAIN", "BUSY", "WRONGTYPE"):
                if f"errorstat_{code}" in errors:
                    raise Failure(f"{node} answered {code}")
