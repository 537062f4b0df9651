"""The nodes of a scene."""

import contextlib
import random
import socket
import subprocess
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from nodes import PATIENCE_SECONDS, Failure, Process, Refusal, serve_command, wait_until

from .client import Client

# Below the ports that kernels hand to outgoing connections.
PORTS = range(12_000, 32_000)
UNUSED_PORTS = iter(random.sample(PORTS, len(PORTS)))
# An instrumented node is slow, and the machine may be busy. The default of `io-threads` depends on the machine.
SETTINGS: dict[str, object] = {"election-timeout": "1s", "request-timeout": "60s", "drain-time": "0s", "io-threads": 1}


class Cluster:
    """One group of nodes. With `authority`, a certificate, its clients use TLS."""

    def __init__(self, program: Path, folder: Path, size: int, settings: dict[str, object], authority: Path | None = None) -> None:
        self.program, self.folder, self.settings, self.authority = program, folder, SETTINGS | settings, authority
        self.ports, self.peer_ports = ([free_port() for _ in range(size)] for _ in range(2))
        # The running nodes, by their client ports.
        self.processes: dict[int, Process] = {}
        self.clients: list[Client] = []
        self.sidecar_ports: list[int] = []

    def start(self) -> None:
        """Starts the nodes that do not run, and waits until all have applied the same entries."""
        flags = [word for name, value in self.settings.items() for word in (f"--{name}", value)]
        for node_id, port in enumerate(self.ports, 1):
            if port not in self.processes:
                data, peer = self.folder / f"node-{node_id}", f"127.0.0.1:{self.peer_ports[node_id - 1]}"
                command = serve_command(self.program, node_id, port, self.peer_ports, data, "--peer-bind", peer, *flags)
                self.processes[port] = Process(command, self.folder / f"log-{node_id}")
        wait_until("the nodes to agree", self.agrees)

    def stop(self, ports: Iterable[int] = ()) -> None:
        """Stops these nodes, or all."""
        self.disconnect()
        stopping = [self.processes[port] for port in ports or self.processes]
        stop_well("a node", stopping)
        self.processes = {port: process for port, process in self.processes.items() if process not in stopping}

    @contextlib.contextmanager
    def sidecar(self) -> Iterator[list[int]]:
        """Runs a sidecar before these nodes, and yields its port as a list for `connect`."""
        port, nodes = free_port(), ",".join(f"127.0.0.1:{it}" for it in self.ports)
        self.sidecar_ports.append(port)
        tls = ["--cacert", self.authority] if self.authority else []
        process = Process([self.program, "sidecar", "--cluster", nodes, "--bind", f"127.0.0.1:{port}", *tls], self.folder / "log-sidecar")

        def answers() -> bool:
            process.check("the sidecar")
            with contextlib.suppress(OSError, Refusal), contextlib.closing(self.client(port)) as client:
                return bool(client.call("DBSIZE") >= 0)
            return False

        try:
            wait_until("the sidecar to serve", answers)
            yield [port]
            self.disconnect()
            stop_well("the sidecar", [process])
        finally:
            process.end()

    def kill(self) -> None:
        self.disconnect()
        for process in self.processes.values():
            process.end()

    def connect(self, count: int, ports: Sequence[int] = ()) -> list[Client]:
        """Returns new clients, spread over these ports or all nodes. Every third speaks RESP3."""
        ports = ports or list(self.processes)
        clients = [self.client(ports[number * len(ports) // count]) for number in range(count)]
        self.clients += clients
        for client in clients[2::3]:
            client.socket.sendall(b"HELLO 3\r\n")
            client.skip(1)
        return clients

    def disconnect(self) -> None:
        while self.clients:
            self.clients.pop().close()

    def client(self, port: int) -> Client:
        return Client(port, "a node", authority=self.authority) if port not in self.sidecar_ports else Client(port, "the sidecar")

    def call(self, *words: object) -> object:
        with contextlib.closing(self.client(next(iter(self.processes)))) as client:
            return client.call(*words)

    def save(self) -> None:
        """Makes each running node write a snapshot. Unlike SAVE, the tool waits for one that the node has begun by itself."""
        tls = ["--cacert", str(self.authority)] if self.authority else []
        for port in self.processes:
            command = [str(self.program), "save", "--cluster", f"127.0.0.1:{port}", *tls]
            done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_SECONDS, check=False)
            if done.returncode != 0:
                raise Failure(f"a node did not save: {done.stderr.strip()}")

    def info(self, port: int, section: str) -> dict[str, str]:
        with contextlib.closing(self.client(port)) as client:
            return client.info(section)

    def leader(self) -> list[int]:
        return wait_until("a leader", lambda: [port for port in self.processes if self.info(port, "raft")["raft_role"] == "leader"])

    def followers(self) -> list[int]:
        leader = self.leader()
        return [port for port in self.processes if port not in leader]

    def agrees(self) -> bool:
        for process in self.processes.values():
            process.check("a node")
        try:
            states = [self.info(port, "raft") for port in self.processes]
            seen = {(state["raft_leader_id"], state["raft_applied_index"]) for state in states}
        except (OSError, KeyError, Refusal):
            return False
        return len(seen) == 1 and "0" not in seen.pop()


def stop_well(name: str, processes: Sequence[Process]) -> None:
    """An instrumented program writes its counts only if it exits by itself."""
    for process in processes:
        process.terminate()
    for process in processes:
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(PATIENCE_SECONDS)
        if process.returncode != 0:
            raise Failure(f"{name} did not stop well, with code {process.returncode}: {process.last_words()}")


def free_port() -> int:
    for port in UNUSED_PORTS:
        with socket.socket() as probe, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", port))
            return port
    raise Failure("no port of 127.0.0.1 is free")
