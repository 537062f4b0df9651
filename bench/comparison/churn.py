"""Measures the resident memory and the latency of a SET while a server compacts its memory or removes expired keys."""

import contextlib
import time
from collections.abc import Callable, Iterator, Sequence
from typing import TypedDict

from nodes import Failure, wait_until

from . import disks, machine, memory, single
from .machine import say
from .ratios import figure, ratio
from .report import table
from .single import Server, template, text
from .systems import SYSTEMS

# The client pauses after each SET, so that its requests meet every phase of the server's work.
PAUSE_SECONDS = 0.001
# The time between two looks at the server's state.
LOOK_SECONDS = 0.2
USUAL_SECONDS = 4
COMPACTION_SECONDS_MAX = 60
EXPIRY_SECONDS_MAX = 120
# A server has finished when it has neither compacted nor shrunk for this time. jemalloc returns free pages within ten seconds.
QUIET_SECONDS = 10
CACHE_BYTES_MIN = 32 << 20
PROBE = template("SET", "probe", "x" * 128)


class Outcome(TypedDict):
    data_bytes: int
    # The resident bytes of the empty server, and at the end.
    empty_bytes: int
    end_bytes: int
    # The time until the server had finished.
    seconds: float
    # The median, the 99th percentile and the maximum.
    usual_ms: list[float]
    meanwhile_ms: list[float]


# By event and system.
Outcomes = dict[str, dict[str, Outcome]]


class Trial:
    """One event at one new server."""

    def __init__(self, server: Server, keys: int) -> None:
        self.connection, self.pid, self.keys = server.connection, server.process.pid, keys
        self.empty_bytes = machine.resident_bytes(self.pid)
        # A smoke test waits less.
        self.time_share = 1 if keys > memory.SMOKE_KEYS else 0.05
        # A server that has just got its keys is still busy, so the usual latency is that of the empty one, after a warm-up.
        self.probe(self.time_share)
        self.usual = self.probe(USUAL_SECONDS * self.time_share)

    def delete(self) -> Outcome:
        """Uses values with allocations of their own. Smaller ones are the easier case, because their segments compact them."""
        count = self.keys // 5
        self.feed(memory.string("", 1, 900).pipelines(0, count))
        self.wait_for_snapshot()
        self.feed(template("DEL", *(memory.KEY[0] % n for n in batch if n % 10 != 9)) for batch in single.batches(0, count))
        return self.watch_compaction()

    def grow(self) -> Outcome:
        """Fills a cache, and then writes larger values. A tenth of the old keys stay in use, so few old pages become free."""
        limit = cache_bytes(self.keys)
        self.connection.call("CONFIG", "SET", "maxmemory", str(limit), "maxmemory-policy", "allkeys-lru")
        old, new = limit // 1000, limit // 2000
        self.feed(memory.string("", 1, 900).pipelines(0, old))
        touch = template("TOUCH", *(memory.KEY[0] % n for n in range(0, old, 10)))
        pipelines = memory.string("", 1, 2400).pipelines(old, old + new)
        self.feed(touch * (count % 5 == 0) + pipeline for count, pipeline in enumerate(pipelines))
        return self.watch_compaction()

    def expire(self) -> Outcome:
        count = self.keys // 2
        request = template("SET", memory.KEY, ("%b", 128), "PXAT", ("%d", 13))
        lead_seconds = 0.5 + count / 60_000
        while True:
            began = time.time()
            due_ms = int((began + lead_seconds) * 1000)
            self.feed(b"".join([request % (n, text(n, 128), due_ms) for n in batch]) for batch in single.batches(0, count))
            self.wait_for_snapshot()
            if (left_seconds := due_ms / 1000 - time.time()) > 0:
                break
            say("memory: the keys expired before all were written, so they get more time")
            lead_seconds = 2 * (time.time() - began)
        time.sleep(left_seconds)
        began, meanwhile = time.monotonic(), self.probe(LOOK_SECONDS)
        while self.connection.call("DBSIZE") != 1:
            if time.monotonic() > began + EXPIRY_SECONDS_MAX:
                raise Failure(f"{self.connection.label} still has expired keys after {EXPIRY_SECONDS_MAX} s")
            meanwhile += self.probe(LOOK_SECONDS)
        return self.outcome(time.monotonic() - began, meanwhile)

    def watch_compaction(self) -> Outcome:
        """Keeps only the latencies of the times in which the server compacts or shrinks. Quiet times would dilute them."""
        began = active_at = time.monotonic()
        smallest = machine.resident_bytes(self.pid)
        meanwhile: list[float] = []
        was_running = True
        while time.monotonic() < min(began + COMPACTION_SECONDS_MAX, active_at + QUIET_SECONDS * self.time_share):
            latencies = self.probe(LOOK_SECONDS)
            is_running = self.connection.info("memory").get("active_defrag_running", "0") != "0"
            resident = machine.resident_bytes(self.pid)
            if was_running or is_running or resident < smallest * 0.99:
                meanwhile += latencies
                active_at, smallest = time.monotonic(), min(smallest, resident)
            was_running = is_running
        return self.outcome(active_at - began, meanwhile)

    def feed(self, pipelines: Iterator[bytes]) -> None:
        single.feed([self.connection], pipelines)

    def wait_for_snapshot(self) -> None:
        wait_until("a snapshot to end", lambda: not single.is_saving(self.connection))

    def probe(self, seconds: float) -> list[float]:
        """Returns the milliseconds of each SET."""
        latencies: list[float] = []
        end = time.monotonic() + seconds
        while (began := time.monotonic()) < end or not latencies:
            self.connection.send_batch(PROBE)
            self.connection.await_batch()
            latencies.append((time.monotonic() - began) * 1000)
            time.sleep(PAUSE_SECONDS)
        return latencies

    def outcome(self, seconds: float, meanwhile: list[float]) -> Outcome:
        return Outcome(
            data_bytes=int(self.connection.info("memory")["used_memory"]),
            empty_bytes=self.empty_bytes,
            end_bytes=machine.resident_bytes(self.pid),
            seconds=round(seconds, 2),
            usual_ms=percentiles(self.usual),
            meanwhile_ms=percentiles(meanwhile),
        )


EVENTS: dict[str, Callable[[Trial], Outcome]] = {"deleted": Trial.delete, "grown": Trial.grow, "expiry": Trial.expire}


def cache_bytes(keys: int) -> int:
    return max((200 << 20) * keys // memory.KEYS, CACHE_BYTES_MIN)


def percentiles(values: list[float]) -> list[float]:
    ordered = sorted(values)
    return [round(ordered[int(share * (len(ordered) - 1))], 4) for share in (0.5, 0.99, 1)]


def measure(event: str, systems: Sequence[str], folder: str, keys: int) -> dict[str, Outcome]:
    """Runs the systems one after another, except Valkey. Their files are on tmpfs, because the syncs of a disk would hide short pauses."""
    outcomes = {}
    for system in (name for name in systems if name != "valkey"):
        say(f"memory: {event}, {system}")
        # A container's /dev/shm may be too small for the smoke test.
        with disks.prepared("tmpfs" if keys > memory.SMOKE_KEYS else "disk", folder) as (own, _), contextlib.ExitStack() as stack:
            # A Redis whose allocator cannot compact refuses these flags. By default, it would ignore 100 MiB of waste.
            flags = ["--activedefrag", "yes", "--active-defrag-ignore-bytes", "8mb"] if system == "redis" else []
            outcomes[system] = EVENTS[event](Trial(Server(stack, system, own, flags), keys))
    return outcomes


def lines(outcomes: Outcomes, keys: int) -> list[str]:
    titles = {
        "deleted": f"90 % of {keys // 5:,} values of 900 bytes are deleted",
        "grown": f"values grow from 900 to 2,400 bytes in a cache of {cache_bytes(keys) >> 20} MiB",
        "expiry": f"{keys // 2:,} keys expire at once",
    }
    sizes, times = [], []
    for event, title in titles.items():
        for system, own in outcomes.get(event, {}).items():
            names = [title if system == "quorate" else "", SYSTEMS[system].label]
            if event != "expiry":
                sizes.append([*names, *(figure(size / 2**20) for size in (own["data_bytes"], own["empty_bytes"], own["end_bytes"]))])
            (usual_p50, usual_p99, _), (p50, p99, longest) = map(figure, own["usual_ms"]), map(figure, own["meanwhile_ms"])
            times.append([*names, figure(own["seconds"]), usual_p50, p50, usual_p99, p99, ratio(p99, usual_p99), longest])
    first = table(["MiB after", "system", "data", "resident when empty", "resident at the end"], sizes, 2)
    head = ["ms of a SET after", "system", "seconds of work", "usual p50", "busy p50", "usual p99", "busy p99", "busy p99 ÷ usual p99"]
    return [*first, *[""] * bool(first), *table([*head, "busy maximum"], times, 2)]
