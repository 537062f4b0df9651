"""Starts, asks and awaits local nodes, for the benchmarks and for the tests of applications and packages."""

import contextlib
import ctypes
import os
import signal
import socket
import ssl
import subprocess
import time
import urllib.request
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, TypeVar

PATIENCE_SECONDS = 120
# Ignores a proxy that the environment names.
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))
LIBC = ctypes.CDLL(None)
PR_SET_PDEATHSIG = 1
Seen = TypeVar("Seen")


class Failure(Exception):
    """A one-line message for the user."""


class Refusal(Failure):
    """An error reply."""


class Closed(Failure, ConnectionError):
    """The server has closed the connection."""


class Process(subprocess.Popen[bytes]):
    """A process that appends its output to a log. It dies with the thread that started it."""

    def __init__(self, command: Iterable[object], log: Path, environment: Mapping[str, str] = {}) -> None:
        self.log = log
        with open(log, "ab") as output:
            super().__init__([str(word) for word in command], stdin=subprocess.DEVNULL, stdout=output, stderr=output,
                             env={**os.environ, **environment}, preexec_fn=lambda: LIBC.prctl(PR_SET_PDEATHSIG, signal.SIGKILL))

    def end(self) -> None:
        self.kill()
        self.wait()

    def check(self, name: str) -> None:
        if self.poll() is not None:
            raise Failure(f"{name} exited with code {self.returncode}: {self.last_words()}")

    def last_words(self) -> str:
        return self.log.read_text(errors="replace").strip().rpartition("\n")[2] or "no output"


def serve_command(program: object, node_id: int, port: int, peer_ports: Iterable[int], data: Path, *flags: object) -> list[object]:
    """Returns the command line of one member of a cluster on the loopback interface. Ids count from 1."""
    members = ",".join(f"{member}=127.0.0.1:{peer_port}" for member, peer_port in enumerate(peer_ports, 1))
    return [program, "serve", "--node-id", node_id, "--bind", f"127.0.0.1:{port}", "--cluster", members, "--data-dir", data, *flags]


def in_namespaces(*command: object) -> list[str]:
    """Returns a command line that gives `command` its own network and process ids. Its children end with it."""
    words = ["setpriv", "--pdeathsig", "KILL", "unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
    return [*words, *(["--map-root-user"] if os.geteuid() != 0 else []), *map(str, command)]


def wait_until(what: str, look: Callable[[], Seen], is_good: Callable[[Seen], object] = bool,
               seconds: float = PATIENCE_SECONDS, pause_seconds: float = 0.03) -> Seen:
    """Calls `look` until its result is good, and returns that result."""
    deadline = time.monotonic() + seconds
    while not is_good(seen := look()):
        if time.monotonic() > deadline:
            raise Failure(f"waited {seconds} s for {what}" + (f"; last seen: {seen}" if seen else ""))
        time.sleep(pause_seconds)
    return seen


def encoded(*words: object) -> bytes:
    """Returns a request in RESP."""
    parts = [word if isinstance(word, bytes) else str(word).encode() for word in words]
    return b"*%d\r\n" % len(parts) + b"".join([b"$%d\r\n%b\r\n" % (len(part), part) for part in parts])


class Connection:
    """A client that speaks RESP2. With `authority`, a certificate, it uses TLS. `label` names the server in errors."""

    def __init__(self, port: int, label: str = "the server", *, host: str = "127.0.0.1", seconds: float | None = PATIENCE_SECONDS,
                 authority: Path | None = None) -> None:
        self.label = label
        self.socket = socket.create_connection((host, port), seconds)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, True)
        if authority:
            self.socket = ssl.create_default_context(cafile=authority).wrap_socket(self.socket, server_hostname=host)
        self.replies = self.socket.makefile("rb")

    def close(self) -> None:
        self.replies.close()
        self.socket.close()

    def call(self, *words: object) -> Any:
        return self.ask(encoded(*words))

    def info(self, *sections: str) -> dict[str, str]:
        return fields(self.call("INFO", *sections))

    def ask(self, request: bytes) -> Any:
        self.socket.sendall(request)
        return self.read()

    def pipeline(self, requests: Sequence[bytes]) -> None:
        self.socket.sendall(b"".join(requests))
        for _ in requests:
            self.read()

    def read(self) -> Any:
        """Returns the next reply as a text, a number, a list or None. Raises a Refusal for an error."""
        line = self.replies.readline().decode()
        match line[:1], line[1:-2]:
            case ":", number:
                return int(number)
            case "$", length:
                return None if length == "-1" else self.replies.read(int(length) + 2)[:-2].decode("utf-8", "surrogateescape")
            case "*", count:
                return [self.read() for _ in range(int(count))]
            case "-", message:
                raise Refusal(f"{self.label} replied {message}")
            case "", _:
                raise Closed(f"{self.label} has closed the connection")
            case _, text:
                return text

    def send_batch(self, requests: bytes) -> None:
        """Sends requests whose replies `await_batch` will skip. A PING marks their end."""
        self.socket.sendall(requests + b"*1\r\n$4\r\nPING\r\n")

    def await_batch(self) -> None:
        """Only looks for errors in the replies, because parsing them would be slower than the server."""
        replies = b"\r\n"
        while not replies.endswith(b"+PONG\r\n"):
            if not (more := self.socket.recv(1 << 16)):
                raise Closed(f"{self.label} has closed the connection")
            replies += more
            # An error may also be the reply to the PING.
            if error := replies.partition(b"\r\n-")[2]:
                raise Refusal(f"{self.label} replied {error.splitlines()[0].decode()}")


def request(port: int, *words: str, seconds: float = 5, host: str = "127.0.0.1", database: int = 0) -> str:
    """Returns the content of a bulk reply, or the first line of any other reply. Raises OSError if none comes."""
    with contextlib.closing(Connection(port, host=host, seconds=seconds)) as connection:
        if database:
            connection.call("SELECT", database)
        connection.socket.sendall(encoded(*words))
        line = connection.replies.readline()
        if not line.endswith(b"\r\n"):
            raise Closed("the server has closed the connection")
        return (connection.replies.read(max(int(line[1:]), 0)) if line.startswith(b"$") else line.strip()).decode()


def fields(reply: str) -> dict[str, str]:
    """Parses the reply to INFO."""
    return dict(line.split(":", 1) for line in reply.split("\r\n") if ":" in line)


def await_roles(cluster: Process, ports: Collection[int], seconds: float = PATIENCE_SECONDS) -> dict[str, int]:
    """Waits until one node of `quorate dev` leads, and the others follow it. Returns a port for each role."""

    def look() -> dict[str, int]:
        cluster.check("the cluster")
        try:
            states = {port: fields(request(port, "INFO", "raft")) for port in ports}
        except OSError:
            return {}
        is_led = all(state.get("raft_leader_id", "0") not in ("", "0") for state in states.values())
        return {state["raft_role"]: port for port, state in states.items()} if is_led else {}

    wanted = {"leader", "follower"} if len(ports) > 1 else {"leader"}
    return wait_until("a leader", look, lambda roles: roles.keys() == wanted, seconds)


class Node:
    """A node that a test starts, asks and kills. A question waits at most `seconds`."""

    def __init__(self, name: str, command: list[object], log: Path, port: int, host: str = "127.0.0.1", seconds: float = 5) -> None:
        self.name, self.command, self.log = name, command, log
        self.host, self.port, self.seconds = host, port, seconds
        # None before its start, and after a kill.
        self.process: Process | None = None

    def __repr__(self) -> str:
        return self.name

    def start(self) -> None:
        self.process = Process(self.command, self.log)

    def kill(self) -> None:
        process, self.process = self.process, None
        if process:
            process.end()

    def check(self) -> None:
        """Fails if the node has exited by itself."""
        if self.process:
            self.process.check(self.name)

    def ask(self, *words: str, port: int | None = None) -> str:
        """Returns the reply as `request` does, or an empty text if the node does not answer."""
        try:
            return request(port or self.port, *words, host=self.host, seconds=self.seconds)
        except OSError:
            return ""

    def info(self, section: str = "raft") -> dict[str, str]:
        return fields(self.ask("INFO", section))


AnyNode = TypeVar("AnyNode", bound=Node)


def leaders(nodes: Iterable[AnyNode]) -> list[AnyNode]:
    return [node for node in nodes if node.info().get("raft_role") == "leader"]


def await_leader(nodes: Collection[AnyNode], seconds: float = PATIENCE_SECONDS, pause_seconds: float = 0.03) -> AnyNode:
    return wait_until(f"a leader among {list(nodes)}", lambda: leaders(nodes), seconds=seconds, pause_seconds=pause_seconds)[0]
