"""Keeps the slots of a sharded cluster moving, for the tests of applications and for Redis's suite."""

import contextlib
import itertools
import os
import shutil
import threading
from collections.abc import Iterator, Sequence
from pathlib import Path

from nodes import PATIENCE_SECONDS, Failure, Process, fields, request, serve_command, wait_until

# The peer port and the direct port of a node lie this far above its client port.
PEER, DIRECT = 1000, 2000
# The client ports of the shards that come and go.
PORTS = range(7100, 8000)


def start_node(folder: Path, node: int, members: Sequence[int], first: int) -> Process:
    """Starts a member of a shard. Nodes are named by their client ports, and `first` is a node of the first shard."""
    command = serve_command(os.environ["QUORATE"], members.index(node) + 1, node, [it + PEER for it in members], folder / f"data-{node}")
    # An overloaded machine must not look like a lost quorum. A new node fills whole segments of its log with zeros.
    command += ["--peer-bind", f"127.0.0.1:{node + PEER}", "--request-timeout", "60s", "--wal-segment-size", "18MiB"]
    return Process([*command, *shard_flags(node, None if first in members else first)], folder / f"node-{node}.log")


def shard_flags(node: int, first: int | None) -> list[str]:
    return ["--direct-bind", f"127.0.0.1:{node + DIRECT}", *(["--shard-of", f"127.0.0.1:{first + PEER}"] if first else [])]


def change_shards(first_shard: Sequence[int], *words: str) -> int:
    """Repeats a change of the shards until the first shard has it. Returns the shard's number."""
    nodes = itertools.cycle(first_shard)
    reply = wait_until(" ".join(words), lambda: ask(next(nodes), "QUORATE", "SHARD", *words), lambda it: it.startswith(":"))
    return int(reply[1:])


def ask(node: int, *words: str) -> str:
    try:
        return request(node, *words, seconds=PATIENCE_SECONDS)
    except ConnectionError:
        return ""


class Turnover:
    """Adds a shard of one node, and replaces it by a new one again and again."""

    def __init__(self, folder: Path, first_shard: Sequence[int]) -> None:
        self.folder, self.first_shard = folder, first_shard
        self.replaced_count = 0
        self.failure: Exception | None = None
        # Locks are not fair, so whoever waits for the end of a replacement holds the turnstile.
        self.replacing, self.turnstile = threading.Lock(), threading.Lock()
        self.has_begun = threading.Event()
        threading.Thread(target=self.run, daemon=True).start()
        self.has_begun.wait()
        self.check()

    @contextlib.contextmanager
    def at_rest(self) -> Iterator[None]:
        """Holds the next shard back."""
        with self.turnstile, self.replacing:
            yield

    def check(self) -> None:
        if self.failure:
            raise Failure(f"the shards did not change: {self.failure}")

    def summary(self) -> str:
        wait_until("a shard to be replaced", lambda: self.failure or self.replaced_count)
        self.check()
        return f"{self.replaced_count} shards were replaced"

    def run(self) -> None:
        try:
            old = self.add(PORTS[0])
            self.wait_for(PORTS[0], "shards_resting", "1")
            self.has_begun.set()
            for old_node, node in itertools.pairwise(itertools.cycle(PORTS)):
                with self.turnstile:
                    self.replacing.acquire()
                try:
                    old = self.replace(old_node, *old, node)
                finally:
                    self.replacing.release()
        except (Failure, OSError) as failure:
            self.failure = failure
            self.has_begun.set()

    def add(self, node: int) -> tuple[int, Process]:
        process = start_node(self.folder, node, [node], self.first_shard[0])
        return change_shards(self.first_shard, "ADD", f"127.0.0.1:{node + PEER}"), process

    def replace(self, old_node: int, old_shard: int, old_process: Process, node: int) -> tuple[int, Process]:
        new = self.add(node)
        change_shards(self.first_shard, "REMOVE", str(old_shard))
        self.wait_for(old_node, "shard_standing", "retired")
        self.wait_for(node, "shards_resting", "1")
        # Blocked clients have left with their slots, and an orderly stop hands all other requests back.
        old_process.check(f"node {old_node}")
        old_process.terminate()
        old_process.wait()
        shutil.rmtree(self.folder / f"data-{old_node}")
        self.replaced_count += 1
        return new

    def wait_for(self, node: int, field: str, value: str) -> None:
        wait_until(f"{field}:{value} at node {node}", lambda: fields(ask(node, "INFO", "status")).get(field) == value, pause_seconds=0.1)
