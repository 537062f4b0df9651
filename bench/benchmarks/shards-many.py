"""Measures what the links of many shards cost each node, and how long their backup holds writes. Each shard has one node.

  bench/run shards-many              thirty shards: about a minute
  bench/run shards-many --shards N   another number; the figures hold only while the cores have idle time, and forty shards fill two
  bench/run shards-many --smoke      seconds

All but the last rewrite the figures of docs/operating/shards.md.
QUORATE and QUORATE_LOAD name programs that are built already.
"""

import argparse
import contextlib
import shutil
import socket
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator

from comparison import machine, pages, report
from comparison.ratios import figure
from comparison.sharded import PAGE, Cluster, started
from comparison.systems import Quorate
from nodes import Failure, request

SHARDS, SECONDS, BACKUPS = 30, 10, 10
# The messages that clients publish in a second, in the whole cluster.
PUBLISH_RATE = 50
# Each node prepares two files of its log.
SMALL_LOG = ("--max-entry-size", "1MiB", "--wal-segment-size", "2MiB")


def processor_row(title: str, cluster: Cluster, work: Callable[[], None]) -> list[str]:
    """Returns the share of a core that the median node and the busiest node need during some work."""
    began, before = time.monotonic(), [machine.cpu_seconds(pid) for pid in cluster.pids()]
    work()
    seconds = time.monotonic() - began
    shares = [(machine.cpu_seconds(pid) - used) / seconds for pid, used in zip(cluster.pids(), before, strict=True)]
    return [title, *(f"{pick(shares) * 100:.1f} %" for pick in (statistics.median, max))]


@contextlib.contextmanager
def subscribers(cluster: Cluster) -> Iterator[list[socket.socket]]:
    """Connects a subscriber to each node."""
    with contextlib.ExitStack() as stack:
        connections = [stack.enter_context(socket.create_connection(("127.0.0.1", it.ports[0]), 60)) for it in cluster.shards]
        for connection in connections:
            connection.sendall(b"SUBSCRIBE news\r\n")
            read_until(connection, b":1\r\n", 1)
        yield connections


def read_until(connection: socket.socket, mark: bytes, count: int) -> None:
    received = b""
    while received.count(mark) < count:
        if not (part := connection.recv(1 << 16)):
            raise Failure("a node has disconnected its subscriber")
        received += part


def publish(cluster: Cluster, listeners: list[socket.socket], seconds: float) -> None:
    """Publishes at each shard in turn, and waits until every subscriber has every message."""
    began, count = time.monotonic(), round(seconds * PUBLISH_RATE)
    for number in range(count):
        time.sleep(max(began + number / PUBLISH_RATE - time.monotonic(), 0))
        request(cluster.shards[number % len(cluster.shards)].ports[0], "PUBLISH", "news", "hello", seconds=60)
    for listener in listeners:
        read_until(listener, b"hello", count)


def measure(cluster: Cluster, seconds: float) -> tuple[float, list[list[str]]]:
    """Returns the time that the shards need to join, and the rows of the table."""

    def rest() -> None:
        time.sleep(seconds)

    rows = [processor_row("unsharded and idle", cluster, rest)]
    began = time.monotonic()
    cluster.add(len(cluster.shards))
    joining_seconds = time.monotonic() - began
    rows.append(processor_row("shards at rest", cluster, rest))
    with subscribers(cluster) as listeners:
        rows.append(processor_row("a subscriber on every node", cluster, rest))
        rows.append(processor_row(f"and {PUBLISH_RATE} messages a second", cluster, lambda: publish(cluster, listeners, seconds)))
    return joining_seconds, rows


def back_up(cluster: Cluster, folder: str) -> tuple[float, float]:
    """Takes a backup while a client writes to the first shard. Returns its seconds, and those of the slowest write."""
    port, began, slowest = cluster.shards[0].ports[0], time.monotonic(), 0.0
    command = [str(Quorate.program), "backup", "--cluster", f"127.0.0.1:{port}", folder]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as backup:
        while backup.poll() is None:
            sent = time.monotonic()
            request(port, "INCR", "counter", seconds=60, database=1)
            slowest = max(slowest, time.monotonic() - sent)
    if backup.returncode:
        raise Failure("the backup has failed")
    return time.monotonic() - began, slowest


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--smoke", action="store_true")
    parser.add_argument("--shards", type=int, default=SHARDS)
    parser.add_argument("--dir", help="a directory on a disk, for the data")
    options = parser.parse_args()
    count, seconds, backup_count = (3, 0.2, 1) if options.smoke else (options.shards, SECONDS, BACKUPS)
    Quorate.program, generator = machine.build(False)
    folder = machine.work_folder(options.dir)
    command = "bench/run shards-many" + (f" --shards {count}" if count != SHARDS else "")
    try:
        origin = report.origin(machine.describe(folder, [], Quorate.program), command)
        with started(count, folder, generator, nodes=1, flags=SMALL_LOG) as cluster:
            joining_seconds, rows = measure(cluster, seconds)
            durations, pauses = zip(*(back_up(cluster, folder) for _ in range(backup_count)), strict=True)
    finally:
        shutil.rmtree(folder, ignore_errors=True)
    method = (
        f"{count} empty shards of one node ran on that machine. They joined and came to rest in {figure(joining_seconds)} s. "
        f"{backup_count} backups took a median of {figure(statistics.median(durations))} s. The slowest write during each took a median of "
        f"{statistics.median(pauses) * 1000:.0f} ms, and at most {max(pauses) * 1000:.0f} ms. "
        f"A figure in the table is a node's share of one core, over {seconds} s."
    )
    part = [*report.paragraph(" ".join([*origin[:-1], method])), *report.table(["load", "median node", "busiest node"], rows)]
    print(*part, sep="\n")
    if not options.smoke:
        pages.replace_parts(PAGE, {"many": part})
