"""Starts, asks and awaits local nodes, for the benchmarks and for the tests of applications and packages."""

import ctypes
import os
import signal
import socket
import subprocess
import time
import urllib.request
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import TypeVar

PATIENCE_SECONDS = 120
# Ignores a proxy that the environment names.
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))
LIBC = ctypes.CDLL(None)
PR_SET_PDEATHSIG = 1
Seen = TypeVar("Seen")


class Failure(Exception):
    """A one-line message for the user."""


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


def request(port: int, *words: str, seconds: float = 5, host: str = "127.0.0.1", database: int = 0) -> str:
    """Returns the content of a bulk reply, or the first line of any other reply. Raises OSError if none comes."""
    with socket.create_connection((host, port), seconds) as connection, connection.makefile("rb") as stream:
        if database:
            connection.sendall(f"SELECT {database}\r\n".encode())
            stream.readline()
        connection.sendall((f"*{len(words)}\r\n" + "".join(f"${len(word.encode())}\r\n{word}\r\n" for word in words)).encode())
        line = stream.readline()
        if not line.endswith(b"\r\n"):
            raise ConnectionError("the server closed the connection")
        return (stream.read(max(int(line[1:]), 0)) if line.startswith(b"$") else line.strip()).decode()


def fields(reply: str) -> dict[str, str]:
    """Parses the reply to INFO."""
    return dict(line.split(":", 1) for line in reply.split("\r\n") if ":" in line)
