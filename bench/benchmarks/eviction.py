"""The hit rate of a cache under each eviction policy, beside Redis's.

A client reads keys with a Zipf distribution, and writes each key that it misses. It sends the same
requests at the same pace to one Redis, and to the two followers of a cluster in turn. Each limit is
set so that it holds the same number of keys. docs/operating/memory.md has the figures.

  bench/run eviction           about two minutes for each policy
  bench/run eviction --smoke   seconds

QUORATE names a program that is built already.
"""

import argparse
import contextlib
import itertools
import random
import shutil
import socket
import statistics
import time
from collections.abc import Iterable, Sequence

from comparison import machine, works
from comparison.systems import Quorate, Redis, info
from nodes import Failure, request

POLICIES = ("allkeys-lru", "allkeys-lfu", "allkeys-random")
PIPELINE = 100
VALUE = b"v" * 200
# About the bytes that a key takes beside its value, in both systems.
KEY_BYTES = 92


class OneRedis(Redis):
    def start(self) -> None:
        del self.ports[1:]
        self.spawn(machine.reference("redis"), "--port", self.ports[0], "--bind", "127.0.0.1", "--dir", self.folder, "--save", "")

    def roles(self) -> list[int] | None:
        return self.ports * 2 if info(self.ports[0])["role"] == "master" else None


class Cache:
    """A client of one system. It uses its ports in turn."""

    def __init__(self, stack: contextlib.ExitStack, ports: Sequence[int]) -> None:
        self.port = ports[0]
        sockets = [stack.enter_context(socket.create_connection(("127.0.0.1", port), 60)) for port in ports]
        self.streams = itertools.cycle([stack.enter_context(it.makefile("rwb")) for it in sockets])
        self.hit_count = 0
        self.key_counts: list[int] = []

    def call(self, requests: Iterable[bytes]) -> list[bytes]:
        """Sends a pipeline, and returns the first line of each reply."""
        stream, lines = next(self.streams), []
        requests = list(requests)
        stream.write(b"".join(line + b"\r\n" for line in requests))
        stream.flush()
        for _ in requests:
            line = stream.readline().strip()
            if not line or line.startswith(b"-"):
                raise Failure(f"port {self.port} answered: {line.decode() or 'nothing'}")
            if line.startswith(b"$") and line != b"$-1":
                stream.readline()
            lines.append(line)
        return lines

    def write(self, keys: Iterable[int]) -> None:
        self.call(b"SET key:%08d %s" % (key, VALUE) for key in keys)

    def read(self, keys: Sequence[int]) -> int:
        """Reads keys and writes the missing ones. Returns the number of hits."""
        lines = self.call(b"GET key:%08d" % key for key in keys)
        missing = [key for key, line in zip(keys, lines, strict=True) if line == b"$-1"]
        self.write(dict.fromkeys(missing))
        return len(keys) - len(missing)

    def limit(self, policy: str, field: str, resident: int) -> None:
        """Sets the limit to the size of this number of keys, which the INFO field gives. Leaves the cache empty."""
        for first in range(0, resident, PIPELINE):
            self.write(range(first, first + PIPELINE))
        self.key_count()
        size = info(self.port, "memory")[field]
        self.call([b"FLUSHALL", f"CONFIG SET maxmemory {size} maxmemory-policy {policy}".encode()])

    def correct_limit(self, resident: int) -> None:
        """Moves the limit of a full cache towards this number of keys. Redis counts its buffers too."""
        if info(self.port, "stats")["evicted_keys"] != "0":
            size = int(info(self.port, "memory")["maxmemory"]) + (resident - self.key_count()) * (len(VALUE) + KEY_BYTES)
            self.call([b"CONFIG SET maxmemory %d" % size])

    def key_count(self) -> int:
        return int(request(self.port, "DBSIZE", seconds=60)[1:])


def measure(caches: Sequence[Cache], options: argparse.Namespace) -> float:
    """Runs the load, and counts its second half. Returns the reads per second."""
    weights = list(itertools.accumulate(rank**-options.exponent for rank in range(1, options.keys + 1)))
    dice, rounds, start = random.Random(1), options.reads // PIPELINE, time.monotonic()
    for number in range(rounds):
        time.sleep(max(0.0, start + number * PIPELINE / options.rate - time.monotonic()))
        keys = dice.choices(range(options.keys), cum_weights=weights, k=PIPELINE)
        for cache in caches:
            hit_count = cache.read(keys)
            if number in (rounds // 4, rounds // 3):
                cache.correct_limit(options.resident)
            elif number >= rounds // 2:
                cache.hit_count += hit_count
                if number % 50 == 0:
                    cache.key_counts.append(cache.key_count())
    return float(options.reads / (time.monotonic() - start))


def compare(policy: str, folder: str, options: argparse.Namespace) -> str:
    """Returns a line of the table."""
    with contextlib.ExitStack() as stack:
        cluster, redis = (stack.enter_context(works.started(system, folder)) for system in (Quorate, OneRedis))
        leader = cluster.ports[cluster.place(cluster.leader)]
        ours, theirs = Cache(stack, [port for port in cluster.ports if port != leader]), Cache(stack, redis.ports)
        ours.limit(policy, "used_memory_dataset", options.resident)
        theirs.limit(policy, "used_memory", options.resident)
        rate = measure([ours, theirs], options)
    cells = [f"{200 * it.hit_count / options.reads:.1f} % | {statistics.mean(it.key_counts):,.0f}" for it in (ours, theirs)]
    return f"| `{policy}` | {' | '.join(cells)} | {rate:,.0f} |"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--smoke", action="store_true")
    parser.add_argument("--policies", nargs="+", default=POLICIES, choices=POLICIES)
    parser.add_argument("--keys", type=int, default=200_000, help="keys that the client reads")
    parser.add_argument("--resident", type=int, default=20_000, help="keys that fit into the cache")
    parser.add_argument("--exponent", type=float, default=0.9, help="of the Zipf distribution")
    parser.add_argument("--reads", type=int, default=400_000)
    parser.add_argument("--rate", type=int, default=4_000, help="reads a second, at most")
    parser.add_argument("--dir", help="a directory on a disk, for the data")
    options = parser.parse_args()
    if options.smoke:
        options.keys, options.resident, options.reads = 10_000, 1_000, 10_000
    Quorate.program = machine.build_quorate()
    folder = machine.work_folder(options.dir)
    try:
        print("| policy | Quorate: hits | keys | Redis: hits | keys | reads a second |\n|---|---:|---:|---:|---:|---:|", flush=True)
        for policy in options.policies:
            print(compare(policy, folder, options), flush=True)
    finally:
        shutil.rmtree(folder, ignore_errors=True)
