"""One node with one search index, and the clients that `bench/run search` runs against it."""

import contextlib
import itertools
import os
import statistics
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from nodes import Connection, Failure, Refusal, encoded, wait_until

from . import machine, works
from .searches import Load
from .systems import Quorate, System

INDEX = "passages"
PATIENCE_SECONDS = 1_800
LOAD_BATCH_COUNT, WRITE_BATCH_COUNT = 1_000, 10
# The connections that ask costly queries at the same time.
RATE_CONNECTION_COUNT = 4


def search(query: str, *options: object) -> bytes:
    """Returns the request for the first ten keys and the total count."""
    return encoded("FT.SEARCH", INDEX, query, "NOCONTENT", *options, "LIMIT", 0, 10, "TIMEOUT", 60_000, "DIALECT", 2)


class Node:
    """`write(key, source)` returns the request that gives a key the content of the document `source`."""

    def __init__(self, system: System, client: Connection, count: int, write: Callable[[int, int], bytes]) -> None:
        self.system, self.client, self.count, self.write = system, client, count, write
        self.pid: int = system.processes[0].pid
        self.written_count = 0

    def build(self, *schema: object) -> tuple[float, int]:
        """Writes the documents, and then indexes them. Returns the processor seconds of the index, and the memory's growth by it."""
        self.load(self.write(key, key) for key in range(self.count))
        self.wait_until_idle()
        seconds, resident_bytes = self.system.cpu_seconds(), machine.allocated_bytes(self.pid)
        self.client.call("FT.CREATE", INDEX, "PREFIX", 1, "passage:", "SCHEMA", *schema)
        wait_until("the index", self.is_built, seconds=PATIENCE_SECONDS, pause_seconds=0.2)
        self.wait_until_idle()
        if (indexed_count := int(self.info()["num_docs"])) != self.count:
            raise Failure(f"the index has {indexed_count:,} of {self.count:,} documents")
        return self.system.cpu_seconds() - seconds, machine.allocated_bytes(self.pid) - resident_bytes

    def turn(self, requests: Sequence[bytes], seconds: float, write_rate: int = 0) -> float:
        """Repeats the requests, one at a time, and returns the node's processor milliseconds for each."""
        before, stop = self.system.cpu_seconds(), threading.Event()
        with ThreadPoolExecutor(1) as pool:
            writer = pool.submit(self.keep_writing, write_rate, stop)
            try:
                asked_count = repeat(self.client, requests, seconds)
            finally:
                stop.set()
            writer.result()
        return float(1000 * (self.system.cpu_seconds() - before) / asked_count)

    def rate(self, request: bytes, core_count: int, seconds: float) -> float:
        """Returns the queries a second of several connections, while the node may use only that many cores."""
        cores = sorted(os.sched_getaffinity(0))
        with contextlib.ExitStack() as stack:
            stack.callback(self.confine, cores)
            self.confine(cores[:core_count])
            clients = [stack.enter_context(connected(self.system)) for _ in range(RATE_CONNECTION_COUNT)]
            pool, start = stack.enter_context(ThreadPoolExecutor(len(clients))), time.monotonic()
            return sum(pool.map(lambda client: repeat(client, [request], seconds), clients)) / (time.monotonic() - start)

    def bulk_load(self, count: int, request: bytes) -> Load:
        """Adds documents at full speed, and meanwhile repeats a query. The last query begins after the last write.

        Afterwards it deletes them, so that each trial begins with equally many.
        """
        writes = [self.write(self.count + source, source) for source in range(count)]
        waits, refused_count, is_last = [], 0, False
        with ThreadPoolExecutor(1) as pool:
            loader = pool.submit(self.load, writes)
            while not is_last:
                time.sleep(0.01)
                is_last, start = loader.done(), time.monotonic()
                try:
                    self.client.ask(request)
                except Refusal as refusal:
                    refused_count += 1
                    machine.say(str(refusal))
                waits.append(1000 * (time.monotonic() - start))
        machine.say(f"{len(waits):,} queries ran beside the load, and their median took {statistics.median(waits):.1f} ms")
        self.load(encoded("DEL", f"passage:{self.count + source}") for source in range(count))
        self.wait_until_idle()
        return {"wait_ms": round(max(waits), 2), "rate": round(count / loader.result()), "refused": refused_count}

    def wait_until_idle(self) -> None:
        """Waits until no thread has work. On a busy machine, a thread with work may get no processor time."""

        def is_idle() -> bool:
            self.system.check()
            before = self.system.cpu_seconds()
            time.sleep(0.3)
            with contextlib.suppress(OSError):
                states = [(thread / "stat").read_text().rpartition(") ")[2][0] for thread in self.threads()]
                return self.system.cpu_seconds() - before < 0.01 and not {"R", "D"} & set(states)
            return False

        wait_until("the node to be idle", is_idle, seconds=PATIENCE_SECONDS, pause_seconds=0)

    def is_built(self) -> bool:
        try:
            return int(self.info()["indexing"]) == 0
        except Refusal as refusal:
            # FT.INFO waits for the build's thread, which a busy machine may starve.
            if "LOADING" in str(refusal):
                return False
            raise

    def index_bytes(self) -> int:
        return round(float(self.info()["total_index_memory_sz_mb"]) * 2**20)

    def data_bytes(self) -> int:
        return int(self.client.info("memory")["used_memory"])

    def info(self) -> dict[str, Any]:
        reply = self.client.call("FT.INFO", INDEX)
        return dict(zip(reply[::2], reply[1::2], strict=True))

    def load(self, writes: Iterable[bytes]) -> float:
        """Returns the seconds until the last write is acknowledged."""
        rest, start = iter(writes), time.monotonic()
        with connected(self.system) as client:
            while batch := list(itertools.islice(rest, LOAD_BATCH_COUNT)):
                client.pipeline(batch)
        return time.monotonic() - start

    def keep_writing(self, rate: int, stop: threading.Event) -> None:
        """Gives one document after the other the content of another."""
        if not rate:
            return
        with connected(self.system) as client:
            due = time.monotonic()
            while not stop.is_set():
                numbers = range(self.written_count + 1, self.written_count + WRITE_BATCH_COUNT + 1)
                # A prime step spreads the writes over the index.
                client.pipeline([self.write(number * 7919 % self.count, number % self.count) for number in numbers])
                self.written_count += WRITE_BATCH_COUNT
                due += WRITE_BATCH_COUNT / rate
                stop.wait(due - time.monotonic())

    def confine(self, cores: list[int]) -> None:
        for thread in self.threads():
            with contextlib.suppress(ProcessLookupError):
                os.sched_setaffinity(int(thread.name), cores)

    def threads(self) -> list[Path]:
        return list(Path(f"/proc/{self.pid}/task").iterdir())


def connected(system: System) -> contextlib.closing[Connection]:
    return contextlib.closing(Connection(system.ports[0], "the node", seconds=PATIENCE_SECONDS))


@contextlib.contextmanager
def started(folder: str, count: int, write: Callable[[int, int], bytes]) -> Iterator[Node]:
    with works.started(Quorate, folder, nodes=1) as system, connected(system) as client:
        yield Node(system, client, count, write)


def repeat(client: Connection, requests: Sequence[bytes], seconds: float) -> int:
    """Sends all requests at least once, and returns the number of replies."""
    asked_count, deadline = 0, time.monotonic() + seconds
    while not asked_count or time.monotonic() < deadline:
        for request in requests:
            client.ask(request)
        asked_count += len(requests)
    return asked_count
