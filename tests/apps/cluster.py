"""Three nodes in the current network namespace."""

import fcntl
import os
import socket
import struct

from nodes import PATIENCE_SECONDS, Failure, Process, fields, request, serve_command, wait_until

# A node is named by its client port.
NODES = (7001, 7002, 7003)
PEER_PORTS = (8001, 8002, 8003)


def ask(node, command):
    """Returns the reply, or an empty text if the node is down."""
    try:
        return request(node, *command.split(), seconds=PATIENCE_SECONDS)
    except ConnectionError:
        return ""


def info(node, section):
    return fields(ask(node, f"INFO {section}"))


def node_id(node):
    return NODES.index(node) + 1


def sentinel_port(node: int) -> int:
    return node + 20_000


class Cluster:
    def __init__(self, folder, has_sentinel_ports=False):
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as any_socket:
            set_flags, up = 0x8914, 1
            fcntl.ioctl(any_socket, set_flags, struct.pack("16sH14x", b"lo", up))
        self.folder = folder
        self.has_sentinel_ports = has_sentinel_ports
        self.processes = {}
        self.kills = 0
        self.start(*NODES)

    def start(self, *nodes):
        """Starts nodes and waits until they serve reads."""
        for node in nodes:
            command = serve_command(os.environ["QUORATE"], node_id(node), node, PEER_PORTS, self.folder / f"data-{node}")
            if self.has_sentinel_ports:
                command += ["--sentinel-bind", f"127.0.0.1:{sentinel_port(node)}"]
            # An overloaded machine must not look like a lost quorum.
            self.processes[node] = Process([*command, *self.flags(node), "--request-timeout", "60s"], self.folder / f"node-{node}.log")
        self.join()
        for node in nodes:
            wait_until(f"node {node} to serve", lambda: ask(node, "DBSIZE").startswith(":"))

    def flags(self, node: int) -> list[str]:
        return []

    def join(self) -> None:
        """Does what the started nodes need before they serve."""

    def summary(self) -> str:
        return ""

    def kill(self, node):
        self.check()
        self.processes.pop(node).end()
        self.kills += 1

    def wait_for_leader(self):
        wait_until("a leader", lambda: any(info(node, "raft").get("raft_role") == "leader" for node in self.processes))

    def elect(self, wanted):
        """Makes a node the leader."""

        def leads():
            leaders = [node for node in NODES if info(node, "raft").get("raft_role") == "leader"]
            if leaders and wanted not in leaders:
                ask(leaders[0], f"QUORATE TRANSFER {node_id(wanted)}")
            return leaders == [wanted]

        wait_until(f"node {wanted} to lead", leads)

    def check(self):
        """Fails if a node has exited, or has sent an error that a library may have hidden by a retry."""
        for node, process in self.processes.items():
            process.check(f"node {node}")
            errors = info(node, "errorstats")
            for code in ("NOQUORUM", "UNCERTAIN", "BUSY", "WRONGTYPE"):
                if f"errorstat_{code}" in errors:
                    raise Failure(f"node {node} answered {code}")
