"""One server with sessions: the times in which it loads them, replays their overwrites, and gives a copy to a new node."""

import contextlib
import functools
import os
import random
import statistics
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from bed import Bed
from nodes import Connection, Failure, Process, request, wait_until

from . import machine, sides, steal, works
from .ratios import rotated
from .single import template
from .systems import Quorate, Redis, System, info

NAME, NAME_BYTES, PIPELINE = "session:%032x", 40, 250
PATIENCE_SECONDS = 1200
# These flags make a node take snapshots only on request, at full speed.
ON_REQUEST = ("--snapshot-log-size-min", "1000GiB", "--snapshot-log-size-max", "1000GiB", "--snapshot-bytes-per-second", "16GiB",
              "--scrub-bytes-per-second", "0")
# The log that remains after a snapshot: its tail, and partial or prepared segments.
LOG_REST_BYTES = 400e6
SECONDS, TIME, MAIN_TIME = "seconds", "processor µs", "main thread's µs"


class Server(System):
    """A single server that keeps its log until it is asked to save."""

    def save(self) -> None:
        """Replaces the log with a snapshot."""
        raise NotImplementedError

    def snapshot_name(self) -> str:
        raise NotImplementedError

    def copier_command(self, port: int, data: Path) -> list[object]:
        """Returns the command line of a new server that copies this one."""
        raise NotImplementedError

    def roles(self) -> tuple[int, int] | None:
        return None if key_count(self.ports[0]) is None else (self.ports[0], self.ports[0])

    def wait_until(self, what: str, condition: Callable[[], object]) -> None:
        wait_until(what, lambda: self.check() or condition(), seconds=PATIENCE_SECONDS, pause_seconds=0.02)

    def write(self, numbers: Sequence[int], value_bytes: int) -> None:
        """Writes these sessions with random values."""
        form = template("SET", (NAME, NAME_BYTES), ("%b", value_bytes), "EX", "86400")
        with contextlib.closing(Connection(self.ports[0], self.label)) as connection:
            for first in range(0, len(numbers), PIPELINE):
                requests = [form % (number, random.randbytes(value_bytes)) for number in numbers[first : first + PIPELINE]]
                self.wait_until(f"{self.label} to have memory again", functools.partial(takes, connection, requests))
        self.wait_until_quiet()

    def timed_restart(self, count: int, is_cold: bool) -> sides.Turn:
        self.processes[0].end()
        if is_cold:
            evict([path for path in self.folder.rglob("*") if path.is_file()])
        began = time.monotonic()
        self.start_again(0)
        return arrival(self.processes[0], self.ports[0], count, began)

    def timed_copy(self, count: int) -> sides.Turn:
        (port,) = machine.free_ports(1)
        with tempfile.TemporaryDirectory(dir=self.folder) as data, contextlib.ExitStack() as stack:
            began = time.monotonic()
            process = Process(self.copier_command(port, Path(data)), self.folder / "log-copier")
            stack.callback(process.end)
            return arrival(process, port, count, began)


class Node(Server, Quorate):
    # A node with a peer port listens for other members before it serves, so only the source of a copy has one.
    has_peer_port = False
    flags: Sequence[str] = ()

    def start(self) -> None:
        peers = ["--peer-bind", f"127.0.0.1:{self.peer_ports[0]}"] * self.has_peer_port
        self.spawn(self.program, "serve", "--bind", f"127.0.0.1:{self.ports[0]}", "--data-dir", self.folder / "data", *peers,
                   *ON_REQUEST, *self.flags)

    def save(self) -> None:
        def is_saved() -> bool:
            reply = request(self.ports[0], "SAVE", seconds=PATIENCE_SECONDS)
            if reply != "+OK" and "already in progress" not in reply:
                raise Failure(f"{self.label} has written no snapshot: {reply}")
            return reply == "+OK"

        self.wait_until("a snapshot", is_saved)
        self.wait_until("the log to shrink", lambda: int(info(self.ports[0], "persistence")["log_disk_bytes"]) < LOG_REST_BYTES)

    def snapshot_name(self) -> str:
        return str(info(self.ports[0], "persistence")["snapshot_index"])

    def copier_command(self, port: int, data: Path) -> list[object]:
        return [self.program, "serve", "--bind", f"127.0.0.1:{port}", "--peer-bind", f"127.0.0.1:{machine.free_ports(1)[0]}",
                "--data-dir", data, "--join", self.leader, "--learner", *self.flags]


class SpillingNode(Node):
    memory_bytes = 0

    def spawn(self, *command: object) -> None:
        self.bed = Bed()
        own = self.bed.machine(self.folder, can_freeze=False)
        self.bed.limit_memory(own, self.memory_bytes)
        super().spawn(*own.launcher, *command, "--spill=yes")

    def roles(self) -> tuple[int, int] | None:
        return super().roles() if info(self.ports[0], "memory")["spill_state"] != "off" else None


class LoneRedis(Server, Redis):
    def spawn(self, *command: object) -> None:
        super().spawn(*command, "--auto-aof-rewrite-percentage", 0)

    def is_saving(self, port: int) -> bool:
        return bool(info(port, "persistence")["aof_rewrite_in_progress"] != "0")

    def save(self) -> None:
        before = self.snapshot_name()
        request(self.ports[0], "BGREWRITEAOF")
        self.wait_until("the rewrite to end", lambda: not self.is_saving(self.ports[0]))
        if self.snapshot_name() == before:
            raise Failure(f"{self.label} has not rewritten its append-only file: {self.last_words()}")

    def snapshot_name(self) -> str:
        return str(sorted(self.folder.rglob("*.base.rdb")))

    def copier_command(self, port: int, data: Path) -> list[object]:
        return [machine.reference(self.reference), "--port", port, "--bind", "127.0.0.1", "--dir", data, "--save", "",
                "--appendonly", "yes", "--appendfsync", "always", "--replicaof", "127.0.0.1", self.ports[0]]


def takes(connection: Connection, requests: list[bytes]) -> bool:
    """Returns false for OOM, which a spilling node answers while its disk lags behind."""
    connection.socket.sendall(b"".join(requests))
    errors = {connection.replies.readline() for _ in requests} - {b"+OK\r\n"}
    if others := [it for it in errors if not it.startswith(b"-OOM ")]:
        raise Failure(f"{connection.label} has not taken a write: {others[0].decode().strip() or 'it has closed the connection'}")
    return not errors


def key_count(port: int) -> int | None:
    """Returns None while the server serves no reads."""
    try:
        reply = request(port, "DBSIZE")
    except OSError:
        return None
    return int(reply[1:]) if reply.startswith(":") else None


def evict(paths: Sequence[Path]) -> None:
    """Removes these files from the page cache."""
    for path in paths:
        with open(path, "rb") as file:
            os.fdatasync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def arrival(process: Process, port: int, count: int, began: float) -> sides.Turn:
    """Waits until a new process serves all keys. Returns the time since `began`, and the process's times for each key."""

    def look() -> int | None:
        process.check("a starting server")
        return key_count(port)

    # A new replica of Redis answers with 0 before its copy.
    if (found := wait_until("a server to have keys", look, seconds=PATIENCE_SECONDS, pause_seconds=0.01)) != count:
        raise Failure(f"a server has {found} keys after its start, not {count}")
    seconds, main_ns = time.monotonic() - began, int(Path(f"/proc/{process.pid}/schedstat").read_text().split()[0])
    return {SECONDS: seconds, TIME: 1e6 * machine.cpu_seconds(process.pid) / count, MAIN_TIME: main_ns / 1000 / count}


@contextlib.contextmanager
def filled(kinds: Sequence[type[Server]], folder: str, count: int, value_bytes: int) -> Iterator[list[Server]]:
    """Runs a server of each kind, whose snapshot has all sessions."""
    with contextlib.ExitStack() as stack:
        servers = [stack.enter_context(works.started(kind, folder, nodes=1)) for kind in kinds]
        for server in servers:
            machine.say(f"{server.label}: writing {count:,} sessions of {value_bytes:,} bytes, and a snapshot")
            server.write(range(count), value_bytes)
            server.save()
            server.wait_until_quiet()
        yield servers


def trials(title: str, servers: Sequence[Server], measure: Callable[[Server], sides.Turn], count: int) -> dict[str, list[sides.Turn]]:
    turns: dict[str, list[sides.Turn]] = {server.label: [] for server in servers}
    for trial in range(count):
        for server in rotated(servers, trial):
            turns[server.label].append({name: round(value, 3) for name, value in steal.turn(measure, server).items()})
            machine.say(f"{title}, {server.label}: {turns[server.label][-1][SECONDS]:.2f} s")
            server.wait_until_quiet()
    return turns


def excess(turn: sides.Turn, loads: list[sides.Turn], scale: float) -> sides.Turn:
    """Subtracts the median load from a start. `scale` turns the times for each key into those for each overwrite."""
    rest = {name: value - statistics.median(it[name] for it in loads) for name, value in turn.items()}
    # Noise can exceed a short replay, and a ratio needs figures above 0.
    return {name: max(round(value * (1 if name == SECONDS else scale), 3), 0.001) for name, value in rest.items()}
