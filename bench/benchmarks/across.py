"""Measures operations on keys of several shards: three shards through their ordinary ports, against one unsharded cluster.

  bench/run across           about four minutes; rewrites its figures in docs/reference/benchmarks.md
  bench/run across --smoke   under a minute
  bench/run across ROW...    prints only these rows

The job queues are those of tests/apps, which installs them. Sidekiq needs the Debian package ruby-sidekiq.
QUORATE and QUORATE_LOAD name programs that are built already.
"""

import argparse
import contextlib
import functools
import itertools
import os
import re
import shutil
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from comparison import machine, pages, report, works
from comparison.ratios import TRIALS, paired
from comparison.sharded import Cluster, started
from comparison.systems import NODES, Quorate
from nodes import Failure, request, wait_until

sys.path.append(str(machine.ROOT / "tests/apps"))

import libraries
from applications import APPLICATIONS
from scenario import Program

ROUNDS, TURN_SECONDS, SHARDS = 9, 1.5, 3
KEYS, CONNECTIONS, VALUE_BYTES = 100_000, 48, 128
# The jobs that are submitted and not done.
JOBS_IN_FLIGHT = 96
TRANSFER = "redis.call('DECRBY', KEYS[1], 1) return redis.call('INCRBY', KEYS[2], 1)"
ROWS = {
    "sidekiq": "Sidekiq's jobs",
    "celery": "Celery's jobs",
    "bullmq": "BullMQ's jobs",
    "transfers": "transfers between two random accounts",
    "mget": "`MGET` of 100 random keys",
}
# Runs one turn, and returns its rate.
Turn = Callable[[], float]


class Queue:
    """Producers and workers of one application. Its jobs do nothing but write their journal."""

    def __init__(self, name: str, ports: list[int], folder: Path, stack: contextlib.ExitStack) -> None:
        application, journal = APPLICATIONS[name], folder / "journal"
        self.journal = stack.enter_context(journal.open("a+b", buffering=0))
        self.programs: list[Program] = []
        self.submitted_count = self.done_count = 0
        os.environ.update(JOURNAL=str(journal), JOBS="0", JOB_MILLISECONDS="0")
        for command, port in itertools.product([[*application.client, "client"], application.worker], ports):
            self.programs.append(Program(command, port, folder / f"log-{len(self.programs)}"))
            stack.callback(self.programs[-1].kill)
        self.producers = self.programs[: len(ports)]
        # Each thread of Sidekiq waits on its own connection.
        self.worker_connection_count = len(ports) * (3 if name == "sidekiq" else 1)

    def wait_until_ready(self, port: int) -> None:
        """Waits until all workers wait for jobs, and all producers for their numbers."""

        def is_ready() -> bool:
            for program in self.programs:
                program.check()
            blocked = [line for line in request(port, "CLIENT", "LIST").splitlines() if re.search(r" flags=\w*b", line)]
            ready_count = Path(self.journal.name).read_text().count("ready")
            return len(blocked) >= self.worker_connection_count and ready_count == len(self.producers)

        wait_until("the queue's programs to start", is_ready, pause_seconds=0.1)

    def turn(self, seconds: float) -> float:
        self.feed(seconds / 5)
        done_count, began = self.done_count, time.monotonic()
        self.feed(seconds)
        wait_until("a job to be done", lambda: self.count_done() > done_count, pause_seconds=0.005)
        rate = (self.done_count - done_count) / (time.monotonic() - began)
        wait_until("the queue to be empty", lambda: self.count_done() >= self.submitted_count)
        return rate

    def feed(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            while self.submitted_count < self.done_count + JOBS_IN_FLIGHT:
                self.producers[self.submitted_count % len(self.producers)].send(self.submitted_count)
                self.submitted_count += 1
            time.sleep(0.005)
            self.count_done()

    def count_done(self) -> int:
        self.done_count += self.journal.read().count(b"end ")
        return self.done_count


def ports_of(cluster: Cluster) -> list[int]:
    """Returns three ordinary ports: those of the shards' leaders, or that of the one leader three times."""
    ports = [int(shard.leader.rpartition(":")[2]) for shard in cluster.shards]
    return ports * (SHARDS // len(ports))


@contextlib.contextmanager
def queue_turns(name: str, cluster: Cluster, folder: str, seconds: float) -> Iterator[Turn]:
    with contextlib.ExitStack() as stack:
        queue = Queue(name, ports_of(cluster), Path(tempfile.mkdtemp(dir=folder)), stack)
        queue.wait_until_ready(ports_of(cluster)[0])
        yield functools.partial(queue.turn, seconds)
        for program in queue.programs:
            program.check()


@contextlib.contextmanager
def command_turns(name: str, cluster: Cluster, keys: int, seconds: float) -> Iterator[Turn]:
    ports, seeds = ports_of(cluster), itertools.count()
    common = ("--keys", keys, "--connections", CONNECTIONS, "--patience", 60)

    def load(*flags: object) -> float:
        targets = ",".join(f"127.0.0.1:{port}" for port in ports)
        outcome = works.generate(cluster.generator, "--target", targets, *common, *flags)
        if outcome["errors"] or outcome["unanswered"]:
            raise Failure(f"a command has failed: {outcome['first_error'] or 'it got no reply'}")
        return float(outcome["throughput"])

    if name == "mget":
        load("--fill", "--pipeline", 32, "--value-bytes", VALUE_BYTES)
        command = "MGET" + " {other}" * 100
    else:
        load("--fill", "--pipeline", 32, "--command", "SET account:{key} 1000")
        command = f"EVALSHA {request(ports[0], 'SCRIPT', 'LOAD', TRANSFER)} 2 account:{{key}} account:{{other}}"
    yield lambda: load("--command", command, "--warm-up", seconds / 5, "--duration", seconds, "--seed", next(seeds))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", metavar="ROW", help=", ".join(ROWS))
    parser.add_argument("--smoke", action="store_true")
    parser.add_argument("--rounds", type=int, default=ROUNDS)
    parser.add_argument("--dir", help="a directory on a disk, for the data")
    options = parser.parse_args()
    names = options.rows or list(ROWS)
    if options.rounds < 1 or not ROWS.keys() >= set(names):
        parser.error(f"give at least one round, and choose rows from {', '.join(ROWS)}")
    rounds, seconds, keys = (1, 0.3, 2_000) if options.smoke else (options.rounds, TURN_SECONDS, KEYS)
    Quorate.program, generator = machine.build(False)
    libraries.install({APPLICATIONS[name].client[0] for name in names if name in APPLICATIONS})
    os.environ.update(libraries.variables())
    folder, rows = machine.work_folder(options.dir), []

    def turns(name: str, cluster: Cluster) -> contextlib.AbstractContextManager[Turn]:
        return queue_turns(name, cluster, folder, seconds) if name in APPLICATIONS else command_turns(name, cluster, keys, seconds)

    try:
        described = machine.describe(folder, [], Quorate.program)
        with started(1, folder, generator) as one, started(SHARDS, folder, generator) as three:
            three.add(SHARDS)
            for name in names:
                with turns(name, three) as sharded, turns(name, one) as unsharded:
                    rows.append([ROWS[name], *paired(sharded, unsharded, rounds)])
                machine.say(" | ".join(rows[-1]))
    finally:
        shutil.rmtree(folder, ignore_errors=True)
    method = (
        f"Each shard and the unsharded cluster had {NODES} nodes. Clients used the ordinary ports of the leaders, and "
        f"database 0. A queue had {SHARDS} producers and {SHARDS} workers, and its jobs did nothing. {CONNECTIONS} connections without "
        f"pipelines sent the other commands, on {keys:,} keys; a transfer was a script. There were {rounds} rounds."
    )
    head = ["operations a second", "three shards", "unsharded", "three ÷ unsharded"]
    part = pages.Part(machine=described, method=method, figures=[row[-1] for row in rows])
    pages.finish("across", part, report.table(head, rows), rounds >= TRIALS and not options.rows)
