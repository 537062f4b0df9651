"""One server of Quorate, Redis or Valkey with chosen flags, and the long pipelines that fill it."""

import contextlib
import random
import tempfile
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from nodes import Connection, Failure, Process, wait_until

from . import machine
from .systems import SYSTEMS, Quorate

# The commands of one pipeline.
BATCH = 1000
# Values are cut from this text. It is random, so that nothing can compress or share them.
TEXT_STARTS = 1 << 20
TEXT = random.Random(1).randbytes(TEXT_STARTS + 2400).translate(bytes(ord("a") + byte % 26 for byte in range(256)))


def text(number: int, size: int) -> bytes:
    start = number * 1009 % TEXT_STARTS
    return TEXT[start : start + size]


def template(*words: str | tuple[str, int]) -> bytes:
    """Returns a request in RESP, for the operator `%`. A pair is a format, and the length of its result."""
    pairs = [word if isinstance(word, tuple) else (word, len(word)) for word in words]
    return (f"*{len(pairs)}\r\n" + "".join(f"${length}\r\n{word}\r\n" for word, length in pairs)).encode()


def feed(connections: Sequence[Connection], pipelines: Iterable[bytes]) -> None:
    """Sends each pipeline on all connections. It builds the next one while the servers work."""
    waiting: Sequence[Connection] = ()
    for pipeline in pipelines:
        for connection in waiting:
            connection.await_batch()
        for connection in (waiting := connections):
            connection.send_batch(pipeline)
    for connection in waiting:
        connection.await_batch()


def batches(start: int, end: int) -> Iterator[range]:
    return (range(first, min(first + BATCH, end)) for first in range(start, end, BATCH))


def quorate_program(system: str) -> Path | None:
    """Returns the program of a build of Quorate, or None for another system."""
    kind = SYSTEMS[system]
    return kind.program if issubclass(kind, Quorate) else None


class Server:
    """A running server. With `certificates`, a directory that `quorate cert` has written, its port speaks TLS."""

    def __init__(self, stack: contextlib.ExitStack, system: str, folder: str, flags: Sequence[object], certificates: Path | None = None):
        self.system, self.label = system, SYSTEMS[system].label
        self.authority = certificates / "ca.crt" if certificates else None
        (self.port,) = machine.free_ports(1)
        own = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix=f"{system}-", dir=folder)))
        self.process = Process([*self.command(own, certificates), *flags], own / "log")
        stack.callback(self.process.end)
        connection = wait_until(f"{self.label} to be ready", self.connect)
        assert connection
        self.connection = connection
        stack.callback(connection.close)

    def command(self, own: Path, certificates: Path | None) -> list[object]:
        if program := quorate_program(self.system):
            tls = ["--tls-cert", certificates / "node.crt", "--tls-key", certificates / "node.key"] if certificates else []
            return [program, "serve", "--bind", f"127.0.0.1:{self.port}", "--data-dir", own / "data", *tls]
        command = [machine.reference(self.system), "--bind", "127.0.0.1", "--dir", own, "--save", ""]
        if not certificates:
            return [*command, "--port", self.port]
        files = ["--tls-cert-file", certificates / "node.crt", "--tls-key-file", certificates / "node.key"]
        return [*command, "--port", 0, "--tls-port", self.port, "--tls-auth-clients", "no", *files]

    def connect(self) -> Connection | None:
        self.process.check(self.label)
        try:
            connection = Connection(self.port, self.label, authority=self.authority)
            # A write waits for the first election.
            connection.call("DEL", "absent")
        except (OSError, Failure):
            return None
        return connection


def is_saving(connection: Connection) -> bool:
    state = connection.info("persistence")
    return state["rdb_bgsave_in_progress"] != "0" or state.get("aof_rewrite_in_progress", "0") != "0"
