"""Runs the Go program: follows the history while its clients write it, and asks for Porcupine's verdict."""

import collections
import json
import subprocess
import time
from collections.abc import Callable, Collection
from pathlib import Path
from typing import NamedTuple

from libraries import build_path
from nodes import Failure, Node, Process, wait_until

PROGRAM = build_path(Path(__file__).resolve().parent)
WORKLOADS = "registers", "lists", "scripts", "transactions"
# Each request of each workload must succeed at least this often.
SUCCESSES_MIN = 10


class Operation(NamedTuple):
    """The fields of operation.go that tell whether clients are served. The times are those of `time.monotonic_ns`."""

    workload: str
    node: str
    template: str
    is_write: bool
    called_at: int
    returned_at: int
    outcome: str


def address(node: Node) -> str:
    return f"{node.host}:{node.port}"


class Recording:
    def __init__(self, folder: Path, writers: Collection[Node], readers: Collection[Node], seed: int, pause_ms: int,
                 check_nodes: Callable[[], None], timeout_seconds: int = 2) -> None:
        self.path, self.writers, self.readers, self.check_nodes = folder / "history.jsonl", writers, readers, check_nodes
        self.operations: list[Operation] = []
        self.line_counts: dict[int, int] = {}
        self.path.touch()
        self.file, self.unfinished_line = self.path.open(), ""
        self.process = Process([PROGRAM, "record", "-writers", ",".join(map(address, writers)), "-readers", ",".join(map(address, readers)),
                                "-seed", seed, "-pause", f"{pause_ms}ms", "-timeout", f"{timeout_seconds}s", self.path],
                               folder / "clients.log")

    def now(self) -> int:
        """Returns a moment for the methods below."""
        moment = time.monotonic_ns()
        self.line_counts[moment] = len(self.operations)
        return moment

    def since(self, moment: int, nodes: Collection[Node]) -> list[Operation]:
        """Returns the operations at these nodes that have ended after `moment`."""
        self.check_nodes()
        self.process.check("the clients")
        self.follow()
        addresses = set(map(address, nodes))
        # A client's operation reaches the file after its return, so the lines before `start` are older.
        start = self.line_counts.get(moment, 0)
        return [it for it in self.operations[start:] if it.returned_at > moment and it.node in addresses]

    def follow(self) -> None:
        *lines, self.unfinished_line = (self.unfinished_line + self.file.read()).split("\n")
        names = "Workload", "Node", "Template", "IsWrite", "Call", "Return", "Outcome"
        self.operations += [Operation(*(line[name] for name in names)) for line in map(json.loads, lines)]

    def await_service(self, moment: int, nodes: Collection[Node], count: int = 2) -> None:
        """Waits until each client of these nodes has had `count` successes that began after `moment`."""
        clients = [(workload, address(node), is_write) for workload in WORKLOADS for node in nodes
                   for is_write, served in [(True, self.writers), (False, self.readers)] if node in served]

        def unserved() -> list[tuple[str, str, bool]]:
            done = collections.Counter((it.workload, it.node, it.is_write) for it in self.since(moment, nodes)
                                       if it.called_at > moment and it.outcome == "done")
            return [client for client in clients if done[client] < count]

        wait_until(f"the clients of {list(nodes)} to be served", unserved, lambda it: not it, pause_seconds=0.2)

    def await_error(self, moment: int, nodes: Collection[Node]) -> None:
        """A conflict of WATCH needs no fault, so it does not count."""
        wait_until(f"a client of {list(nodes)} to notice the fault",
                   lambda: any(it.outcome not in ("done", "aborted") for it in self.since(moment, nodes)), pause_seconds=0.2)

    def await_refusal(self, moment: int, nodes: Collection[Node]) -> None:
        """Waits until one of these nodes has said that a write had no effect."""
        wait_until(f"{list(nodes)} to refuse a write",
                   lambda: any(it.is_write and it.outcome == "refused" for it in self.since(moment, nodes)), pause_seconds=0.2)

    def require_no_error(self) -> None:
        if failed := [it for it in self.since(0, self.readers) if it.outcome not in ("done", "aborted")]:
            raise Failure(f"{len(failed)} operations have failed although a majority lived, such as {failed[0]}")

    def finish(self) -> None:
        """Stops the clients once each kind of request has succeeded often enough. They then read all keys again."""
        def rare() -> list[tuple[str, str]]:
            operations = self.since(0, self.readers)
            done = collections.Counter((it.workload, it.template) for it in operations if it.outcome == "done")
            return [kind for kind in {(it.workload, it.template) for it in operations} if done[kind] < SUCCESSES_MIN]

        wait_until(f"{SUCCESSES_MIN} successes of each request", rare, lambda it: not it, pause_seconds=0.2)
        self.process.terminate()
        wait_until("the last reads", lambda: self.process.poll() is not None)
        if self.process.returncode != 0:
            self.process.check("the clients")
        self.check_nodes()
        self.follow()

    def summary(self) -> str:
        done = sum(it.outcome == "done" for it in self.operations)
        failed = collections.Counter(it.outcome for it in self.operations if it.is_write)
        return f"{done:,} operations done; writes: {failed['open']:,} open, {failed['refused']:,} refused, {failed['aborted']:,} aborted"


def verdicts(path: Path) -> dict[str, collections.Counter[str]]:
    """Returns the number of histories that Porcupine calls Ok, Illegal or Unknown, for each workload."""
    result = subprocess.run([PROGRAM, "check", path], capture_output=True, text=True)
    if result.returncode != 0:
        raise Failure(f"the check of {path} failed: {result.stderr.strip()}")
    counts = json.loads(result.stdout)
    if set(counts) != set(WORKLOADS):
        raise Failure(f"{path} has the workloads {list(counts)}, not {WORKLOADS}")
    return {workload: collections.Counter(counts[workload]) for workload in WORKLOADS}


def require_linearizable(path: Path) -> int:
    """Returns the number of histories. Porcupine's Unknown, a timeout, is a failure too."""
    total: collections.Counter[str] = sum(verdicts(path).values(), collections.Counter())
    if set(total) != {"Ok"}:
        raise Failure(f"Porcupine's results for {path} are {dict(total)}: open the HTML files beside it")
    return total["Ok"]
