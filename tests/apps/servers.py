"""Starts the servers of a setup in the current network namespace, and operates them with the manual's commands."""

import os
import re
import subprocess
from pathlib import Path

from libraries import HERE, REDIS
from nodes import PATIENCE_SECONDS, Failure, Node, Process, serve_command, wait_until
from setups import Setup

PRODUCTION_PAGE = HERE.parents[1] / "docs/operating/production.md"
BALANCER_PORT = 6400
# A node's other ports lie this far above its client port.
PEER, DIRECT, ADMIN, SENTINEL = 1000, 2000, 3000, 20_000
EXIT_CODE_REMOVED = 3
ADMIN_PASSWORD, USER, PASSWORD = "admin-secret", "shop", "shop-secret"
USERS = f"""\
user default on >{ADMIN_PASSWORD} ~* &* +@all
user {USER} on >{PASSWORD} ~* &* +@all -@dangerous +info +role
"""


def addresses(*ports: int) -> str:
    return ",".join(f"127.0.0.1:{port}" for port in ports)


def start_redis(setup: Setup, folder: Path) -> dict[str, str]:
    """Starts the control: one Redis, alone, with a Sentinel, or as a cluster. Returns the variables of an application."""

    def start(name: str, port: int, settings: str) -> Node:
        file = folder / f"{name}.conf"
        file.write_text(f"bind 127.0.0.1\nport {port}\n{settings}\n")
        server = Node(name, [REDIS / f"redis-{name}", file], folder / f"{name}.log", port)
        server.start()
        wait_until(f"redis-{name}", lambda: server.ask("PING") == "+PONG")
        return server

    server = start("server", 7001, "cluster-enabled yes\ncluster-announce-ip 127.0.0.1" if setup.route == "cluster" else "")
    if setup.route == "cluster":
        server.ask("CLUSTER", "ADDSLOTSRANGE", "0", "16383")
        wait_until("Redis's slots", lambda: "cluster_state:ok" in server.ask("CLUSTER", "INFO"))
    if setup.route == "sentinel":
        server = start("sentinel", server.port + SENTINEL, f"sentinel monitor mymaster 127.0.0.1 {server.port} 1")
    return {"ROUTE": setup.route, "ADDRESSES": addresses(server.port)}


class Deployment:
    """The nodes of one or two shards, and their balancer if the setup has one."""

    def __init__(self, setup: Setup, folder: Path) -> None:
        self.setup, self.folder = setup, folder
        self.has_tls = "tls" in setup.options
        self.has_direct_ports = "shards" in setup.options or (setup.way == "cluster" and "default-mode" not in setup.options)
        # The fourth node keeps a majority alive after a removal and a kill.
        size = 4 if "removal" in setup.options else 3
        firsts = (7001, 7011) if "shards" in setup.options else (7001,)
        self.shards = [[self.new_node(port, range(first, first + size)) for port in range(first, first + size)] for first in firsts]
        self.nodes = [node for shard in self.shards for node in shard]
        if self.has_tls:
            (folder / "users.acl").write_text(USERS)
            members = ",".join(f"{self.node_id(node)}={addresses(node.port + PEER)}" for node in self.shards[0])
            self.run("cert", "--certs-dir", folder / "certs", "--cluster", members, "--host", "localhost")
        for node in self.nodes:
            node.start()
        self.ask(self.nodes[0], "status", "--wait", "caught-up")
        for shard in self.shards[1:]:
            self.ask(self.nodes[0], "add-shard", addresses(shard[0].port + PEER))
            self.ask(self.nodes[0], "status", "--wait", "resting")
        self.balancer = self.start_balancer() if setup.way == "balancer" else None

    def variables(self) -> dict[str, str]:
        """Returns the variables of an application. A follower's clients use the last node."""
        ports = {
            "follower": [self.nodes[-1].port],
            "balancer": [BALANCER_PORT],
            "sentinel": [node.port + SENTINEL for node in self.shards[0]],
            "cluster": [node.port + (DIRECT if self.has_direct_ports else 0) for node in self.shards[0]],
        }[self.setup.way]
        login = {"REDIS_USER": USER, "REDIS_PASSWORD": PASSWORD, "CA_FILE": str(self.folder / "certs/ca.crt")}
        return {"ROUTE": self.setup.route, "ADDRESSES": addresses(*ports), **(login if self.has_tls else {})}

    def elect(self, node: Node) -> None:
        self.ask(node, "transfer", self.node_id(node))

    def restart(self, node: Node) -> None:
        assert node.process
        node.process.terminate()
        self.await_exit(node, 0)
        self.start(node)

    def start(self, node: Node) -> None:
        node.start()
        self.ask(node, "status", "--wait", "caught-up")

    def remove(self, node: Node) -> None:
        self.ask(node, "remove-node", self.node_id(node))
        self.await_exit(node, EXIT_CODE_REMOVED)

    def check(self) -> None:
        """Fails if a server has exited by itself."""
        for node in self.nodes:
            node.check()
        if self.balancer:
            self.balancer.check("HAProxy")

    def new_node(self, port: int, members: range) -> Node:
        # An overloaded machine must not look like a lost quorum. A new node fills whole segments of its log with zeros.
        flags: list[object] = ["--request-timeout", "60s", "--wal-segment-size", "18MiB"]
        flags += ["--admin-bind", addresses(port + ADMIN), "--sentinel-bind", addresses(port + SENTINEL)]
        if "default-mode" not in self.setup.options:
            is_lone_cluster = self.setup.way == "cluster" and "shards" not in self.setup.options
            flags += ["--redis-mode", "cluster" if is_lone_cluster else "plain"]
        if self.has_direct_ports:
            flags += ["--direct-bind", addresses(port + DIRECT)]
        if self.has_tls:
            flags += ["--certs-dir", self.folder / "certs", "--acl-file", self.folder / "users.acl"]
        if members[0] != 7001:
            flags += ["--shard-of", addresses(7001 + PEER)]
        peer_ports = [member + PEER for member in members]
        command = serve_command(os.environ["QUORATE"], members.index(port) + 1, port, peer_ports, self.folder / f"data-{port}", *flags)
        return Node(f"node {port}", command, self.folder / f"node-{port}.log", port)

    def node_id(self, node: Node) -> int:
        return next(shard.index(node) + 1 for shard in self.shards if node in shard)

    def start_balancer(self) -> Process:
        """Starts HAProxy with the manual's configuration. Only its addresses change."""
        found = re.search(r"^```haproxy\n(.*?)^```$", PRODUCTION_PAGE.read_text(), re.MULTILINE | re.DOTALL)
        if not found:
            raise Failure(f"{PRODUCTION_PAGE} has no block of the language haproxy")
        text = found[1]
        server_line = re.compile(r"^ *server \S+ \S+(.*)\n", re.MULTILINE)
        options = server_line.findall(text)[0]
        text = re.sub(r"\bbind \S+", f"bind {addresses(BALANCER_PORT)}", server_line.sub("", text))
        text += "".join(f"  server {node.port} {addresses(node.port)}{options} port {node.port + ADMIN}\n" for node in self.nodes)
        (self.folder / "haproxy.cfg").write_text(text)
        balancer = Process(["haproxy", "-db", "-f", self.folder / "haproxy.cfg"], self.folder / "haproxy.log")

        def is_listening() -> bool:
            balancer.check("HAProxy")
            return f":{BALANCER_PORT:04X} 00000000:0000 0A" in Path("/proc/net/tcp").read_text()

        wait_until("HAProxy", is_listening)
        return balancer

    def await_exit(self, node: Node, code: int) -> None:
        process, node.process = node.process, None
        assert process
        wait_until(f"the exit of {node}", lambda: process.poll() is not None)
        if process.returncode != code:
            process.check(node.name)

    def ask(self, node: Node, *words: object) -> None:
        login = ["--certs-dir", self.folder / "certs", "-a", ADMIN_PASSWORD] if self.has_tls else []
        self.run(*words, "--cluster", addresses(node.port), *login)

    def run(self, *words: object) -> None:
        command = [os.environ["QUORATE"], *map(str, words)]
        outcome = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=PATIENCE_SECONDS)
        if outcome.returncode != 0:
            for node in self.nodes:
                node.check()
            last_line = (outcome.stderr or outcome.stdout).strip().rpartition("\n")[2]
            raise Failure(f"quorate {words[0]} failed: {last_line}")
