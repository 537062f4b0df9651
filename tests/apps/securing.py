"""Moves a cluster from one password and no TLS to certificates, by the manual's steps, while real clients write."""

import os
import subprocess
from pathlib import Path

from applications import HERE
from nodes import PATIENCE_SECONDS, Failure, Node, Process, serve_command, wait_until
from suites import start_loopback

PORTS, PEER_PORTS = (7001, 7002, 7003), (8001, 8002, 8003)
BALANCER_PORT = 7000
CLIENTS = {"redis-py": ["python", HERE / "python/secured.py"], "ioredis": ["node", HERE / "node/secured.js"]}


def run(*words: object) -> str:
    outcome = subprocess.run(list(map(str, words)), capture_output=True, text=True)
    if outcome.returncode != 0:
        raise Failure(f"{' '.join(map(str, words))}: {outcome.stdout}{outcome.stderr}")
    return outcome.stdout


class Move:
    """Works in the current directory."""

    def __init__(self) -> None:
        self.program = os.environ["QUORATE"]
        self.nodes = [Node(f"node {port}", [], Path(f"{port}.log"), port) for port in PORTS]
        self.clients: dict[str, Process] = {}
        self.login = ["-a", "first"]
        self.write_count = 0

    def tool(self, *words: str) -> str:
        return run(self.program, words[0], "--cluster", f"127.0.0.1:{PORTS[0]}", *self.login, *words[1:])

    def start(self, node: Node, flags: str = "") -> None:
        node.command = serve_command(self.program, PORTS.index(node.port) + 1, node.port, PEER_PORTS, Path(f"data-{node.port}"),
                                     "--admin-bind", f"127.0.0.1:{node.port + 2000}", "--requirepass-file", "password",
                                     "--audit-log", f"audit-{node.port}.log", "--drain-time", "2s", *flags.split())
        node.start()

    def restart_all(self, flags: str) -> None:
        for node in self.nodes:
            assert node.process
            node.process.terminate()
            node.process.wait(PATIENCE_SECONDS)
            self.start(node, flags)
            self.tool("status", "--wait", "caught-up")
            self.await_rounds()

    def deploy(self, name: str, **variables: str) -> None:
        """Starts clients with a new login, and then stops the old ones."""
        old = self.clients
        self.clients = {f"{library}-{name}": Process([*command, BALANCER_PORT, f"{library}-{name}"], Path(f"{library}-{name}.log"),
                                                     variables) for library, command in CLIENTS.items()}
        self.await_rounds()
        self.stop(old)

    def await_rounds(self) -> None:
        def sizes() -> list[int]:
            for key, client in self.clients.items():
                client.check(key)
            return [client.log.stat().st_size for client in self.clients.values()]

        before = sizes()
        wait_until("rounds of all clients", lambda: all(new > old + 20 for old, new in zip(before, sizes(), strict=True)))

    def stop(self, clients: dict[str, Process]) -> None:
        for key, client in clients.items():
            client.check(key)
            client.end()
            self.write_count += int(client.last_words())


def store_password(password: str) -> None:
    Path("password.new").write_text(password)
    Path("password.new").replace("password")


def write_balancer(program: str) -> None:
    """Writes the file of `quorate init`, with the ports of these nodes."""
    run(program, "init", *(f"127.0.1.{number}" for number in range(1, len(PORTS) + 1)), "--balancer", f"localhost:{BALANCER_PORT}")
    text = Path("quorate-setup/balancer/haproxy.cfg").read_text()
    for number, port in enumerate(PORTS, 1):
        text = text.replace(f"127.0.1.{number}:6379", f"127.0.0.1:{port} port {port + 2000}")
    Path("haproxy.cfg").write_text(text)


def secure() -> str:
    start_loopback()
    move = Move()
    run(move.program, "cert", "--certs-dir", "certs", "--host", "127.0.0.1")
    run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=shop",
        "-addext", "basicConstraints=CA:FALSE", "-CA", "certs/ca.crt", "-CAkey", "certs/ca.key", "-keyout", "shop.key", "-out", "shop.crt")
    store_password("first")
    for node in move.nodes:
        move.start(node)
    move.tool("status", "--wait", "caught-up")
    write_balancer(move.program)
    balancer = Node("the balancer", ["haproxy", "-f", "haproxy.cfg"], Path("haproxy.log"), BALANCER_PORT)
    balancer.start()
    wait_until("the balancer", lambda: balancer.ask("AUTH", "first"))
    move.deploy("plain", PASSWORD="first")

    tls = "--certs-dir certs --tls-auth-clients-user CN --peer-tls-allowed-names 127.0.0.1 --tls-client-auth"
    move.restart_all(f"{tls} optional --tls-mode allow --peer-tls-mode allow")
    move.tool("cli", "ACL", "SETUSER", "default", ">second")
    store_password("second")
    move.deploy("tls", PASSWORD="second", AUTHORITY="certs/ca.crt")
    move.login = ["-a", "second", "--certs-dir", "certs"]
    move.tool("cli", "ACL", "SETUSER", "default", "<first")
    move.restart_all(f"{tls} optional --peer-tls-mode prefer")
    move.tool("cli", "ACL", "SETUSER", "shop", "on", "~*", "+@all", "-@dangerous", "+info", "db=0")
    move.deploy("certified", AUTHORITY="certs/ca.crt", IDENTITY="shop")
    move.restart_all(f"{tls} required --tls-protocols TLSv1.3")
    move.stop(move.clients)

    lines = [line for log in Path().glob("audit-*.log") for line in log.read_text().splitlines()]
    if refusals := [line for line in lines if '"denied"' in line]:
        raise Failure(f"{len(refusals)} requests were refused, such as {refusals[0]}")
    if not any('"user":"shop"' in line for line in lines):
        raise Failure("the audit log has no login by certificate")
    return f"{move.write_count:,} writes and {len(lines):,} lines of the audit log, without a refusal"
