"""Tests the balancer's file of `quorate init` with HAProxy, behind Debian's own file, against mock nodes and a mock DNS server."""

import concurrent.futures
import contextlib
import select
import signal
import socket
import socketserver
import struct
import subprocess
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

from libraries import HERE
from nodes import PATIENCE_SECONDS, Failure, Process, wait_until
from outages import dropping
from servers import CLIENT, quorate
from suites import start_loopback

ADMIN, BALANCER = 8379, 6380
ADDRESSES = ["127.0.0.11", "127.0.0.12", "127.0.0.13"]
# Nothing listens at these addresses.
UNUSED, UNUSED_IPV6 = "127.0.0.99", "::1"


class MockNode:
    """Answers each byte of a client with its own address, and answers the balancer's checks."""

    def __init__(self, address: str) -> None:
        self.address, self.is_ready, self.awake = address, True, threading.Event()
        self.awake.set()
        # The paths of the checks so far.
        self.checks: list[bytes] = []
        self.clients = self.listen(CLIENT, self.serve)
        self.listen(ADMIN, self.answer_check)

    def listen(self, port: int, serve: Callable[[socket.socket], None]) -> socket.socket:
        family = socket.AF_INET6 if ":" in self.address else socket.AF_INET
        listener = socket.create_server((self.address, port), family=family, backlog=1000)

        def handle(connection: socket.socket) -> None:
            with connection, contextlib.suppress(OSError):
                serve(connection)

        def accept() -> None:
            with contextlib.suppress(OSError):
                while True:
                    threading.Thread(target=handle, args=[listener.accept()[0]], daemon=True).start()

        threading.Thread(target=accept, daemon=True).start()
        return listener

    def serve(self, connection: socket.socket) -> None:
        while connection.recv(1) and self.awake.wait():
            connection.sendall(self.address.encode())

    def answer_check(self, connection: socket.socket) -> None:
        if words := connection.recv(1000).split():
            self.awake.wait()
            connection.sendall(b"HTTP/1.0 %d \r\n\r\n" % (200 if self.is_ready or words[1] == b"/healthz" else 503))
            self.checks.append(words[1].partition(b"?")[0])

    def await_checks(self, count: int) -> None:
        """Waits for that many further checks of the readiness."""
        first = len(self.checks)
        wait_until(f"checks of {self.address}", lambda: self.checks[first:].count(b"/readyz") >= count)


def serve_dns(records: dict[str, list[str]]) -> None:
    """Answers from the current contents of `records`."""

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            query, server = self.request
            labels, at = [], 12
            while length := query[at]:
                labels.append(query[at + 1:at + 1 + length].decode())
                at += 1 + length
            known, kind = records.get(".".join(labels)), query[at + 1:at + 3]
            family = socket.AF_INET if kind == b"\0\1" else socket.AF_INET6
            found = [socket.inet_pton(family, it) for it in known or [] if (":" in it) == (family == socket.AF_INET6)]
            answers = b"".join(b"\xc0\x0c" + kind + struct.pack("!HIH", 1, 1, len(it)) + it for it in found)
            header = query[:2] + struct.pack("!5H", 0x8180 if known else 0x8183, 1, len(found), 0, 0)
            server.sendto(header + query[12:at + 5] + answers, self.client_address)

    threading.Thread(target=socketserver.UDPServer(("127.0.0.1", 53), Handler).serve_forever, daemon=True).start()


def cover(path: str, text: str) -> None:
    """Replaces a file in this mount namespace."""
    own = Path(Path(path).name)
    own.write_text(text)
    subprocess.run(["mount", "--bind", own, path], check=True)


class Balancer:
    """HAProxy with the files of two clusters, as its service runs it. Only the first cluster has nodes.

    `more` is a further section, which then gets the clients' port.
    """

    def __init__(self, machines: list[str], hosts: str = "", records: dict[str, list[str]] | None = None, more: str = "") -> None:
        cover("/etc/hosts", hosts)
        cover("/etc/resolv.conf", "nameserver 127.0.0.1\n")
        cover("/etc/nsswitch.conf", "passwd: files\ngroup: files\nhosts: files dns\n")
        serve_dns({} if records is None else records)
        subprocess.run(["mount", "-t", "tmpfs", "none", "/run"], check=True)
        Path("/run/haproxy").mkdir()
        quorate("init", *machines, "--name", "a", "--balancer", f"localhost:{BALANCER + 2 if more else BALANCER}")
        quorate("init", "absent.test", "--name", "b", "--balancer", f"localhost:{BALANCER + 1}")
        files = ["/etc/haproxy/haproxy.cfg", "a-setup/balancer/haproxy.cfg", "b-setup/balancer/haproxy.cfg"]
        # The machine's own log gets no lines.
        text = "".join(Path(file).read_text() for file in files).replace("/dev/log", "stderr") + more
        Path("haproxy.cfg").write_text(text)
        self.process = Process(["haproxy", "-W", "-db", "-n", 1000, "-f", "haproxy.cfg"], Path("haproxy.log"))

    def reload(self) -> None:
        def count() -> int:
            return self.process.log.read_text().count("Proxy a stopped")

        def has_reloaded() -> bool:
            if count() > before:
                return True
            # The master ignores the signal until it has finished its start.
            self.process.send_signal(signal.SIGUSR2)
            return False

        before = count()
        wait_until("the reload", has_reloaded, pause_seconds=2)

    def await_node(self, address: str) -> socket.socket:
        """Returns a connection, once new ones reach that node."""

        def connection() -> socket.socket | None:
            self.process.check("HAProxy")
            with contextlib.suppress(OSError):
                if node_of(client := connect()) == address:
                    return client
            return None

        client = wait_until(f"a connection to {address}", connection, pause_seconds=0.1)
        assert client
        return client


def connect() -> socket.socket:
    return socket.create_connection(("127.0.0.1", BALANCER), PATIENCE_SECONDS)


def node_of(client: socket.socket) -> str:
    """Returns the address of a connection's node, or an empty text if the connection is closed."""
    with contextlib.suppress(ConnectionError):
        client.sendall(b"?")
        return client.recv(100).decode()
    return ""


def expect(what: str, seen: object, wanted: object) -> None:
    if seen != wanted:
        raise Failure(f"{what}: {seen!r} instead of {wanted!r}")


def await_close(client: socket.socket) -> None:
    """Sends nothing, like a subscriber or a waiting worker."""
    wait_until("the end of an idle connection", lambda: select.select([client], [], [], 0)[0])


@contextlib.contextmanager
def visitors() -> Iterator[set[str]]:
    """Opens connections all the time, and collects the nodes that they reach."""
    seen: set[str] = set()
    done = threading.Event()

    def visit() -> None:
        while not done.wait(0.005):
            with contextlib.suppress(ConnectionError), connect() as client:
                seen.add(node_of(client))

    with concurrent.futures.ThreadPoolExecutor() as pool:
        visiting = pool.submit(visit)
        try:
            yield seen
        finally:
            done.set()
        visiting.result()


def three() -> tuple[list[MockNode], Balancer]:
    nodes = [MockNode(address) for address in ADDRESSES]
    hosts = "".join(f"{address} db{number}\n" for number, address in enumerate(ADDRESSES, 1))
    return nodes, Balancer(["db1", "db2", "db3"], hosts)


def unready() -> None:
    """An unready node keeps its connections. New ones go to another node, and stay there when the first returns."""
    (first, second, _), balancer = three()
    old = balancer.await_node(first.address)
    first.is_ready = False
    balancer.await_node(second.address)
    first.await_checks(32)
    expect("the node of the old connection", node_of(old), first.address)
    first.is_ready = True
    first.await_checks(8)
    expect("the node of a new connection", node_of(connect()), second.address)


def refusal() -> None:
    """A connection that one node refuses goes to another, before any check has failed. Later ones follow it."""
    (first, second, _), balancer = three()
    balancer.await_node(first.address)
    first.clients.shutdown(socket.SHUT_RDWR)
    expect("the node of a new connection", node_of(connect()), second.address)
    first.clients.close()
    first.listen(CLIENT, first.serve)
    expect("the node of a connection after the return", node_of(connect()), second.address)


def freeze() -> None:
    (first, second, _), balancer = three()
    old = balancer.await_node(first.address)
    first.awake.clear()
    await_close(old)
    balancer.await_node(second.address)


def power_loss_after_reload() -> None:
    (first, second, _), balancer = three()
    idle, busy = (balancer.await_node(first.address) for _ in range(2))
    balancer.reload()
    with dropping(f"ip daddr {first.address}", f"ip saddr {first.address}"):
        busy.sendall(b"?")
        await_close(idle)
        await_close(busy)
        balancer.await_node(second.address)


def reloads() -> None:
    (first, second, _), balancer = three()
    first.is_ready = False
    old = balancer.await_node(second.address)
    first.is_ready = True
    # HAProxy passes its table on only when it has run for five seconds. Each second has four checks.
    first.await_checks(24)
    with visitors() as seen:
        for _ in range(2):
            balancer.reload()
            first.await_checks(6)
    expect("the nodes of the old and the new connections", {node_of(old), *seen} - {""}, {second.address})


def names() -> None:
    """A name is missing at the start, appears with three addresses of which one works, and then moves."""
    records: dict[str, list[str]] = {"db2.test": [ADDRESSES[1]]}
    first, second, moved = map(MockNode, ADDRESSES)
    balancer = Balancer(["db1.test", "db2.test", "db3.test"], records=records)
    balancer.await_node(second.address)
    records["db1.test"] = [UNUSED_IPV6, UNUSED, first.address]
    second.is_ready = False
    balancer.await_node(first.address)
    records["db1.test"] = [moved.address]
    balancer.await_node(moved.address)


def families() -> None:
    """The first name also has an IPv6 address at which its node does not listen. The second has only IPv6."""
    first, second = MockNode(ADDRESSES[0]), MockNode("::1")
    subprocess.run(["ip", "address", "add", "fd00::1/128", "dev", "lo"], check=True)
    balancer = Balancer(["db1", "db2"], f"fd00::1 db1\n{first.address} db1\n::1 db2\n")
    balancer.await_node(first.address)
    first.is_ready = False
    balancer.await_node(second.address)


def literal_ipv6() -> None:
    node = MockNode("::1")
    Balancer(["::1"]).await_node(node.address)


def spread() -> None:
    """The manual's section for shards uses all ready nodes, and closes only the connections of a silent one."""
    first, second = MockNode(ADDRESSES[0]), MockNode(ADDRESSES[1])
    section = (HERE.parents[1] / "docs/reference/without-sidecar.md").read_text().partition("```haproxy\n")[2].partition("```")[0]
    balancer = Balancer(["absent.test"], f"{first.address} db1\n{second.address} db4\n", more=section)
    kept, lost = balancer.await_node(first.address), balancer.await_node(second.address)
    first.is_ready = False
    first.await_checks(8)
    expect("the nodes of new connections", {node_of(client) for client in [connect() for _ in range(4)]}, {second.address})
    second.awake.clear()
    await_close(lost)
    expect("the node of the old connection", node_of(kept), first.address)


CASES = {case.__name__.replace("_", "-"): case for case in
         (unready, power_loss_after_reload, reloads, names, spread, freeze, refusal, families, literal_ipv6)}


def run_case(name: str) -> str:
    start_loopback()
    CASES[name]()
    return ""
