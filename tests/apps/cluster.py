"""Three nodes in the current network namespace."""

import fcntl
import os
import socket
import struct
import subprocess
import time

# A node is named by its client port.
NODES = (7001, 7002, 7003)
PATIENCE_SECONDS = 120


class Failure(Exception):
    """A one-line message for the user."""


def wait_until(what, condition):
    """Returns the first true result of the condition."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not (result := condition()):
        if time.monotonic() > deadline:
            raise Failure(f"waited {PATIENCE_SECONDS} s for {what}")
        time.sleep(0.03)
    return result


def ask(node, command):
    """Returns the raw reply to an inline command, or an empty text if the node is down."""
    try:
        with socket.create_connection(("127.0.0.1", node), timeout=PATIENCE_SECONDS) as connection:
            connection.sendall(f"{command}\r\nQUIT\r\n".encode())
            return connection.makefile().read()
    except ConnectionError:
        return ""


def info(node, section):
    return dict(line.split(":", 1) for line in ask(node, f"INFO {section}").splitlines() if ":" in line)


def node_id(node):
    return NODES.index(node) + 1


class Cluster:
    def __init__(self, folder):
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as any_socket:
            set_flags, up = 0x8914, 1
            fcntl.ioctl(any_socket, set_flags, struct.pack("16sH14x", b"lo", up))
        self.folder = folder
        self.processes = {}
        self.kills = 0
        self.start(*NODES)

    def start(self, *nodes):
        """Starts nodes and waits until they serve reads."""
        members = ",".join(f"{node_id(node)}=127.0.0.1:{node + 1000}" for node in NODES)
        for node in nodes:
            command = [os.environ["QUORATE"], "serve", "--node-id", str(node_id(node)), "--cluster", members]
            command += ["--bind", f"127.0.0.1:{node}", "--data-dir", self.folder / f"data-{node}"]
            # An overloaded machine must not look like a lost quorum.
            command += ["--request-timeout", "60s"]
            with open(self.folder / f"node-{node}.log", "ab") as log:
                self.processes[node] = subprocess.Popen(command, stdout=log, stderr=log)
        for node in nodes:
            wait_until(f"node {node} to serve", lambda: ask(node, "DBSIZE").startswith(":"))

    def kill(self, node):
        self.check()
        process = self.processes.pop(node)
        process.kill()
        process.wait()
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
            if process.poll() is not None:
                raise Failure(f"node {node} exited with code {process.returncode}")
            errors = info(node, "errorstats")
            for code in ("NOQUORUM", "UNCERTAIN", "BUSY", "WRONGTYPE"):
                if f"errorstat_{code}" in errors:
                    raise Failure(f"node {node} answered {code}")
