"""Measures one node with `spill yes`, beside the same program with enough memory and without the switch, and beside Kvrocks.

  bench/run spill                       all rows, in three trials; rewrites bench/pages/spill.md
  bench/run spill backlog --trials 1    these rows
  bench/run spill --smoke               little data, which need not reach the disk; Kvrocks only if it is installed

  jobs      a list of Celery's jobs as large as the limit, with enough memory on both sides: its memory, filling and draining
  backlog   a list of ten times the limit: filling, draining, and the latency of other clients during the drain
  hot       twice that limit and reserve, and strings of four times the limit: GET of a few keys
  cold      the same strings: GET of any key, beside Kvrocks with equal memory and synced writes

Kvrocks has no setting for direct reads. So the test bed delays each read of either store, also one that the page cache answers.
It installs Kvrocks from conda-forge. QUORATE, QUORATE_LOAD, QUORATE_BED and KVROCKS name programs that are built already.
"""

import argparse
import base64
import concurrent.futures
import contextlib
import functools
import json
import os
import random
import shutil
import statistics
import subprocess
import tempfile
import time
import uuid
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any

from bed import Bed
from comparison import machine, pages, report, steal, works
from comparison.ratios import TRIALS, rotated, with_spread
from comparison.single import batches, feed, is_saving, template, text
from nodes import Connection, Failure, Process, Refusal, encoded, wait_until

MIB = 1 << 20
ROWS = ["jobs", "backlog", "hot", "cold"]
PAGE = "bench/pages/spill.md"
SPILLING, RESIDENT, KVROCKS = "spilling", "in memory", "Kvrocks"
KVROCKS_VERSION = "2.14.0"
VALUE_BYTES = 1024
# The bytes that `used_memory` counts for a key beside its value.
KEY_BYTES = 96
# The sizes of the data, as multiples of the limit.
BACKLOG_SIZE, VALUES_SIZE, HOT_SIZE = 10, 4, 0.02
GET_TURNS, GET_CONNECTIONS = 5, 32
OTHER_KEYS, OTHER_RATE = 1000, 2000


class Store:
    """One server on the test bed."""

    def __init__(self, stack: contextlib.ExitStack, side: str, options: argparse.Namespace, is_limited: bool = True) -> None:
        self.side, self.options = side, options
        self.refused_seconds = 0.0
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=options.folder)))
        self.bed = stack.enter_context(contextlib.closing(Bed()))
        self.port = self.bed.free_port()
        self.machine = self.bed.machine(self.folder, can_freeze=False, can_delay_reads=True)
        if is_limited and side != RESIDENT:
            self.bed.limit_memory(self.machine, options.limit * MIB)
        self.process = Process([*self.machine.launcher, *self.command()], self.folder / "log")
        stack.callback(self.process.end)
        # A server's last words explain more than its client's error.
        stack.callback(self.check)
        connection = wait_until(f"the server ({side}) to be ready", self.connect)
        assert connection
        self.connection = stack.enter_context(contextlib.closing(connection))
        if side == SPILLING:
            wait_until("the switch to take effect", lambda: self.connection.info("memory")["spill_state"] != "off")

    def command(self) -> list[object]:
        if self.side == KVROCKS:
            # A worker of Kvrocks waits for its read, so it gets as many workers as connections.
            settings = {"bind": "127.0.0.1", "port": self.port, "dir": self.folder, "log-dir": "stdout", "workers": GET_CONNECTIONS,
                        "rocksdb.write_options.sync": "yes", "rocksdb.block_cache_size": self.options.limit // 2,
                        "rocksdb.write_buffer_size": self.options.limit // 16, "rocksdb.max_write_buffer_number": 2}
            return [self.options.kvrocks, *(word for name, value in settings.items() for word in (f"--{name}", value))]
        # The measurements wait for the snapshot of the fill, so that gets a higher rate.
        return [self.options.quorate, "serve", "--bind", f"127.0.0.1:{self.port}", "--data-dir", self.folder / "data",
                f"--memory-reserve={self.options.reserve}MiB", "--snapshot-bytes-per-second=1GiB",
                *(["--spill=yes"] if self.side == SPILLING else [])]

    def check(self) -> None:
        self.process.check(f"the server ({self.side})")

    def connect(self) -> Connection | None:
        self.check()
        try:
            connection = Connection(self.port, f"the server ({self.side})")
            connection.call("DEL", "absent")
        except (OSError, Failure):
            return None
        return connection

    def fill(self, pipelines: Iterable[bytes], may_repeat: bool = False) -> float:
        """Returns the seconds of the writes. Afterwards it waits for the background work, and delays the reads."""
        began = time.monotonic()
        if may_repeat:
            for pipeline in pipelines:
                self.insist(pipeline)
        else:
            feed([self.connection], pipelines)
        seconds = time.monotonic() - began
        wait_until("the background work to end", self.is_idle, seconds=600, pause_seconds=0.2)
        self.bed.set_reads(self.machine, ".sst" if self.side == KVROCKS else ".spill", self.options.read_ms)
        return seconds

    def insist(self, pipeline: bytes) -> None:
        """Repeats writes that get OOM, as a nearly full node answers during a snapshot, and counts that time."""
        if not self.takes(pipeline):
            began = time.monotonic()
            wait_until(f"the server ({self.side}) to have memory again", lambda: self.takes(pipeline), seconds=120, pause_seconds=0.2)
            self.refused_seconds += time.monotonic() - began

    def takes(self, pipeline: bytes) -> bool:
        self.connection.send_batch(pipeline)
        is_taken = True
        while True:
            try:
                if self.connection.read() == "PONG":
                    return is_taken
            except Refusal as refusal:
                if "OOM" not in str(refusal):
                    raise
                is_taken = False

    def is_idle(self) -> bool:
        if self.side != KVROCKS:
            return not is_saving(self.connection)
        state = self.connection.info("rocksdb")
        return state["num_running_compactions"] == state["num_running_flushes"] == "0"

    def load(self, *flags: object) -> dict[str, Any]:
        done = works.generate(self.options.generator, "--target", f"127.0.0.1:{self.port}", *flags)
        if faults := {name: done[name] for name in ("first_error", "misses", "unanswered") if done[name]}:
            raise Failure(f"the load on the server ({self.side}) ended with {faults}")
        return done

    def drain(self, job_count: int) -> float:
        """Pops each job with its own command, and returns the rate."""
        done = self.load("--fill", "--keys", job_count, "--command=RPOP jobs", "--connections", 16, "--pipeline", 16)
        if left := self.connection.call("LLEN", "jobs"):
            raise Failure(f"the drain has left {left} jobs ({self.side})")
        return float(done["throughput"])

    def read(self, key_count: int, seed: int) -> dict[str, Any]:
        self.drop_page_cache()
        return self.load("--read-share", 1, "--keys", key_count, "--seed", seed, "--connections", GET_CONNECTIONS,
                         "--duration", self.options.seconds, "--warm-up", self.options.seconds / 4)

    def drop_page_cache(self) -> None:
        for path in self.folder.rglob("*.sst"):
            with contextlib.suppress(FileNotFoundError), open(path, "rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def confirm_reads(self) -> None:
        """Fails unless the bed has seen this store's reads, because its figure would flatter it."""
        if self.side == RESIDENT:
            return
        count = self.bed.read_count(self.machine)
        state = [f"{name} {value}" for name, value in self.connection.info("memory").items() if name.startswith("spill_")]
        machine.say(", ".join([f"{self.side}: {count} delayed reads", *state]))
        if not count and not self.options.smoke:
            raise Failure(f"the test bed has delayed no read of the server ({self.side})")

    def peak_mib(self) -> float:
        return int(Path(f"/proc/{self.process.pid}/status").read_text().split("VmHWM:")[1].split()[0]) / 1024


class Figures:
    """The measurements of each line and side. Those at the same index are a pair."""

    def __init__(self) -> None:
        self.lines: dict[str, dict[str, list[float]]] = {}
        self.refused_seconds: list[float] = []

    def add(self, title: str, store: Store, value: float) -> None:
        self.lines.setdefault(title, {}).setdefault(store.side, []).append(value)
        machine.say(f"{title} ({store.side}): {with_spread([value])}")

    def add_pair(self, measure: Callable[[str, Figures], None], trial: int) -> None:
        """Measures a node with the switch and one without. Each is one turn."""

        def attempt(side: str) -> Figures:
            measure(side, own := Figures())
            return own

        for side in rotated([SPILLING, RESIDENT], trial):
            for title, sides in steal.turn(attempt, side).lines.items():
                self.lines.setdefault(title, {}).setdefault(side, []).extend(sides[side])

    def table(self) -> list[str]:
        rows = []
        for title, sides in self.lines.items():
            (other,) = set(sides) - {SPILLING}
            ratios = [ours / theirs for ours, theirs in zip(sides[SPILLING], sides[other], strict=True)]
            rows.append([title, other, *map(with_spread, (sides[SPILLING], sides[other], ratios))])
        return report.table(["", "other side", "`spill yes`", "other", "ratio"], rows, 2)


def celery_job(source: random.Random) -> str:
    """Returns a message in Celery's format, with its own ids and arguments."""
    task, tag = (str(uuid.UUID(int=source.getrandbits(128), version=4)) for _ in range(2))
    arguments = source.randrange(10**7), f"user{source.randrange(10**6)}@example.com"
    body = json.dumps([arguments, {}, dict.fromkeys(["callbacks", "errbacks", "chain", "chord"])])
    headers = {"lang": "py", "task": "shop.tasks.send_invoice", "id": task,
               **dict.fromkeys(["shadow", "eta", "expires", "group", "group_index"]), "retries": 0, "timelimit": [None, None],
               "root_id": task, "parent_id": None, "argsrepr": repr(arguments), "kwargsrepr": "{}",
               "origin": f"gen17@web-{source.randrange(8)}", "ignore_result": False, "stamped_headers": None, "stamps": dict[str, str]()}
    properties = {"correlation_id": task, "reply_to": "5b1f0c52-7d3e-3a96-8c41-e07a92d6b3f8", "delivery_mode": 2,
                  "delivery_info": {"exchange": "", "routing_key": "celery"}, "priority": 0, "body_encoding": "base64", "delivery_tag": tag}
    return json.dumps({"body": base64.b64encode(body.encode()).decode(), "content-encoding": "utf-8", "content-type": "application/json",
                       "headers": headers, "properties": properties})


def measure_jobs(options: argparse.Namespace, trial: int, figures: Figures) -> None:
    # The pipelines repeat after megabytes, which is farther than the compression looks.
    source, count = random.Random(trial), options.unit_count // 1000 * 1000
    pipelines = [b"".join(encoded("LPUSH", "jobs", celery_job(source)) for _ in range(1000)) for _ in range(10)]

    def measure(side: str, figures: Figures) -> None:
        with contextlib.ExitStack() as stack:
            store = Store(stack, side, options, is_limited=False)
            seconds = store.fill(pipelines[number % len(pipelines)] for number in range(count // 1000))
            figures.add("Celery's jobs: `mem_data`, MiB", store, int(store.connection.info("memory")["mem_data"]) / MIB)
            figures.add("Celery's jobs: anonymous memory, MiB", store, machine.allocated_bytes(store.process.pid) / MIB)
            figures.add("Celery's jobs: pushes a second", store, count / seconds)
            figures.add("Celery's jobs: pops a second", store, store.drain(count))

    figures.add_pair(measure, trial)


def measure_backlog(options: argparse.Namespace, trial: int, figures: Figures) -> None:
    count, push = BACKLOG_SIZE * options.unit_count, template("LPUSH", "jobs", ("%b", VALUE_BYTES))

    def measure(side: str, figures: Figures) -> None:
        with concurrent.futures.ThreadPoolExecutor(1) as pool, contextlib.ExitStack() as stack:
            store = Store(stack, side, options)
            seconds = store.fill(b"".join([push % text(job, VALUE_BYTES) for job in jobs]) for jobs in batches(0, count))
            figures.add("backlog: pushes a second", store, count / seconds)
            store.load("--fill", "--keys", OTHER_KEYS)
            draining, turns_ms = pool.submit(store.drain, count), list[float]()
            while not turns_ms or not draining.done():
                done = store.load("--keys", OTHER_KEYS, "--read-share", 0.9, "--connections", 16, "--rate", OTHER_RATE,
                                  "--duration", options.seconds, "--warm-up", 0)
                turns_ms.append(done["latency_us"]["p99"] / 1000)
            figures.add("backlog: pops a second", store, draining.result())
            # The last turn outlasts the drain.
            figures.add("backlog: other clients' p99 in the median turn, ms", store, statistics.median(turns_ms[:-1] or turns_ms))
            figures.add("backlog: other clients' p99 in the worst turn, ms", store, max(turns_ms))
            figures.add("backlog: peak memory, MiB", store, store.peak_mib())
            store.confirm_reads()

    figures.add_pair(measure, trial)


def strings(count: int) -> Iterator[bytes]:
    """Yields pipelines that write the load generator's keys. Its own values overlap, so a block of them would shrink."""
    pair = template(("key:%012d", 16), ("%b", VALUE_BYTES)).removeprefix(b"*2\r\n")
    for keys in batches(0, count):
        # Kvrocks syncs once for each command.
        parts = (keys[first : first + 100] for first in range(0, len(keys), 100))
        yield b"".join(b"*%d\r\n$4\r\nMSET\r\n" % (2 * len(part) + 1) + b"".join([pair % (key, text(key, VALUE_BYTES)) for key in part])
                       for part in parts)


def for_values(options: argparse.Namespace) -> argparse.Namespace:
    """Doubles the memory. All keys stay in it, beside about 100 MiB that any node needs."""
    unit_count = 2 * options.unit_count * VALUE_BYTES // (VALUE_BYTES + KEY_BYTES)
    return argparse.Namespace(**vars(options) | {"limit": 2 * options.limit, "reserve": 2 * options.reserve, "unit_count": unit_count})


def measure_values(options: argparse.Namespace, trial: int, figures: Figures) -> None:
    options = for_values(options)
    count, hot_count = VALUES_SIZE * options.unit_count, int(HOT_SIZE * options.unit_count)
    with contextlib.ExitStack() as own:
        ours = Store(own, SPILLING, options)
        ours.fill(strings(count), may_repeat=True)
        figures.refused_seconds.append(ours.refused_seconds)
        for row, side, key_count in ("hot", RESIDENT, hot_count), ("cold", KVROCKS, count):
            if row not in options.rows:
                continue
            with contextlib.ExitStack() as stack:
                stores = [ours, Store(stack, side, options)]
                stores[1].fill(strings(count))
                # The hot keys are the oldest, so they must first return from the disk.
                for store in stores * (10 if row == "hot" else 0):
                    store.load("--fill", "--keys", hot_count, "--command=GET {key}")
                for turn in range(GET_TURNS):
                    for store in rotated(stores, trial + turn):
                        done = steal.seeded_turn(functools.partial(store.read, key_count), turn)
                        figures.add(f"{row} keys: GETs a second", store, done["throughput"])
                for store in stores:
                    figures.add(f"{row} keys: peak memory, MiB", store, store.peak_mib())
                    store.confirm_reads()


def install_kvrocks(program: Path) -> None:
    if "KVROCKS" in os.environ:
        raise Failure(f"KVROCKS is {program}, which does not exist")
    command = ["micromamba", "create", "-qy", "-p", str(program.parents[1]), "-c", "conda-forge", f"kvrocks={KVROCKS_VERSION}"]
    if not shutil.which("micromamba") or subprocess.run(command).returncode != 0:
        raise Failure("micromamba could not install Kvrocks: name the program by KVROCKS, or leave out the row cold")


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", metavar="ROW", default=ROWS)
    parser.add_argument("--limit", type=int, default=256, metavar="MIB", help="the memory of a server (default: %(default)s)")
    parser.add_argument("--reserve", type=int, default=32, metavar="MIB", help="the setting memory-reserve (default: %(default)s)")
    parser.add_argument("--read-ms", type=float, default=1, metavar="MS", help="the added time of a read (default: %(default)s)")
    parser.add_argument("--trials", type=int, default=TRIALS, metavar="N")
    parser.add_argument("--smoke", action="store_true")
    parser.add_argument("--dir", help="a directory on a disk, with room for fifty times the limit")
    options = parser.parse_args()
    if unknown := set(options.rows) - set(ROWS):
        parser.error(f"unknown row {min(unknown)}: choose from {', '.join(ROWS)}")
    if options.trials < 1 or options.read_ms < 0 or not 0 < 3 * options.reserve < options.limit:
        parser.error("give at least one trial, no negative delay, and a limit above three reserves")
    # This many values are as large as the limit.
    options.unit_count, options.seconds = options.limit * MIB // VALUE_BYTES, 1
    if options.smoke:
        options.unit_count, options.seconds, options.trials = 4000, 0.1, 1
    return options


def main() -> None:
    options = arguments()
    options.kvrocks = Path(os.environ.get("KVROCKS", machine.reference_path("kvrocks").with_name("kvrocks"))).resolve()
    if "cold" in options.rows and not options.kvrocks.exists():
        if options.smoke:
            options.rows = [row for row in options.rows if row != "cold"]
        else:
            install_kvrocks(options.kvrocks)
    options.quorate, options.generator = machine.build(False)
    options.folder, figures = machine.work_folder(options.dir), Figures()
    try:
        described = machine.describe(options.folder, [], options.quorate)
        for trial in range(options.trials):
            for rows, measure in ({"jobs"}, measure_jobs), ({"backlog"}, measure_backlog), ({"hot", "cold"}, measure_values):
                if rows & set(options.rows):
                    measure(options, trial, figures)
    finally:
        shutil.rmtree(options.folder, ignore_errors=True)
    if "cold" in options.rows:
        described["versions"][KVROCKS] = machine.output(options.kvrocks, "--version").split()[2]
    method = (
        f"Each side was one server. The limit was {options.limit} MiB, with a reserve of {options.reserve} MiB, "
        f"and twice that for the keys. The backlog had {BACKLOG_SIZE * options.unit_count:,} jobs, "
        f"and there were {VALUES_SIZE * for_values(options).unit_count:,} keys; "
        f"each job or value had {VALUE_BYTES:,} random letters. After the fill, a read took {options.read_ms:g} ms more. "
        f"A turn lasted {options.seconds:g} s. A ratio is the median of the pairs' ratios, with `--trials {options.trials}`."
    )
    if refused_seconds := round(max(figures.refused_seconds, default=0)):
        method += f" While it was loading the keys, the spilling node answered `OOM` for up to {refused_seconds} s in all."
    lines = [*report.origin(described, "bench/run spill"), *report.paragraph(method), *figures.table()]
    print(*lines, sep="\n")
    if options.rows == ROWS and options.trials >= TRIALS:
        pages.replace_parts(machine.ROOT / PAGE, {"spill": lines})
