"""Measures the p99 of GET and SET under an open load, beside Redis and Valkey, for docs/reference/benchmarks.md.

  bench/run tail                                           all rows and stores; needs an idle machine
  bench/run tail lru --stores quorate --against PROGRAM    one row of two builds; writes no page
  bench/run tail --smoke                                   small sizes; writes no page

100 connections send 4,000 requests a second, 80 % GET, with values of 100 bytes. The rows are:

  steady      Nothing else happens.
  lru         The cache is full under allkeys-lru, and nine in ten SETs add a key.
  growth      A loader writes all keys to a new node, at most 100,000 a second.
  snapshot    Quorate runs BGSAVE, and the peers run BGREWRITEAOF.
  expiry      A third as many keys again expire in the same millisecond.
  three       Three nodes get half the keys and requests. Quorate's client uses a follower, and a peer's uses the master.

A turn lasts until its disturbance has ended, so its length differs between stores. One store runs at a time. Its trials and both
values of appendfsync share a filled server, except in `growth`. A turn with stolen time is repeated at most twice. If that does
not help, the attempt with the least stolen time counts, and its cell gets a †.

QUORATE and QUORATE_LOAD name programs that are built already.
"""

import argparse
import base64
import contextlib
import functools
import itertools
import json
import os
import random
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator

from comparison import machine, pages, report, steal, tails, works
from comparison.ratios import TRIALS, rotated
from comparison.systems import SYSTEMS, OtherBuild, Quorate, Redis, System
from comparison.tails import Turn
from nodes import PATIENCE_SECONDS, Connection, Failure, encoded, wait_until

STORES = [store for store in tails.STORES if store != "against"]
# A host that steals a hundredth of the time sets the p99, so this benchmark allows less than the others.
STOLEN_PERCENT = 0.5
DEFAULTS = {"keys": 1_000_000, "seconds": 2, "trials": TRIALS, "stolen_percent": STOLEN_PERCENT, "repeat_seconds": 60,
            "stores": ",".join(STORES)}
SMOKE = {"keys": 20_000, "seconds": 0.3, "trials": 1, "repeat_seconds": 0}
CONNECTIONS, BATCH_KEYS = 100, 200
GROWTH_RATE = 100_000
# The load runs this long before a turn. The turn outlasts its disturbance by as much, to include the removal of old files.
MARGIN_SECONDS = 0.2


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.set_defaults(**DEFAULTS)
    parser.add_argument("rows", nargs="*", metavar="ROW", help="default: all")
    parser.add_argument("--stores", help="some of %(default)s")
    parser.add_argument("--against", type=os.path.abspath, metavar="PROGRAM", help="another build of Quorate, as one more store")
    parser.add_argument("--keys", type=int, help="the keys of one node (default: %(default)s)")
    parser.add_argument("--seconds", type=float, help="the least length of a turn (default: %(default)s)")
    parser.add_argument("--trials", type=int, help="the turns of each row and store (default: %(default)s)")
    parser.add_argument("--stolen-percent", type=float, help="reject a turn that lost more of one core (default: %(default)s)")
    parser.add_argument("--repeat-seconds", type=float, help="extra time for repeats, split among the stores (default: %(default)s)")
    parser.add_argument("--smoke", action="store_true")
    parser.add_argument("--publish", action="store_true", help="write the page even if rows or stores are left out")
    parser.add_argument("--dir", help="a directory on a disk, for the data")
    if parser.parse_args().smoke:
        parser.set_defaults(**SMOKE)
    options = parser.parse_args()
    flags = [f"--{name.replace('_', '-')} {vars(options)[name]}" for name, usual in DEFAULTS.items() if vars(options)[name] != usual]
    options.command = " ".join(["bench/run tail", *options.rows, *flags])
    stores = set(options.stores.split(","))
    if unknown := set(options.rows) - set(tails.ROWS) or stores - set(STORES):
        parser.error(f"unknown name: {', '.join(sorted(unknown))}")
    if options.against and not shutil.which(options.against):
        parser.error(f"--against: {options.against} is not a program")
    if options.keys < SMOKE["keys"] or options.trials < 1 or not 0.1 <= options.seconds <= 600:
        parser.error(f"--keys must be at least {SMOKE['keys']}, --trials at least 1, and --seconds 0.1 to 600")
    is_trial = options.smoke or options.against or options.trials < TRIALS
    if options.publish and is_trial:
        parser.error(f"--smoke, --against and fewer than {TRIALS} trials write no page")
    options.stores = [store for store in STORES if store in stores] + ["against"] * bool(options.against)
    options.publish |= options.stores == STORES and not options.rows and not is_trial
    options.rows = [row for row in tails.ROWS if row in options.rows or not options.rows]
    return options


def main() -> None:
    options = arguments()
    Quorate.program, options.generator = machine.build(with_etcd=False)
    OtherBuild.program = options.against
    folder, failures = machine.work_folder(options.dir), []
    try:
        run = Run(options, folder)
        # Growth comes last. It keeps all cores busy, so it may use up the time for repeats.
        for part, name in itertools.product((run.one_node, run.three_nodes, run.new_nodes), run.stores):
            try:
                part(name)
            except (Failure, OSError) as failure:
                failures.append(f"{name}: {failure}")
                machine.say(failures[-1])
        print(*report.origin(run.machine, options.command), *tails.table(run.results, " / "), sep="\n")
        if failures:
            raise Failure("; ".join(failures))
        if options.publish:
            method = (
                f"{options.keys:,} keys got {tails.RATE:,} requests a second, {100 * tails.READ_SHARE:.0f} % of them GETs, in "
                f"{options.trials} trials of at least {options.seconds:g} s. Three nodes got half the keys and requests."
            )
            pages.publish({"tail": pages.Part(machine=run.machine, method=method, figures=run.results)})
    finally:
        shutil.rmtree(folder, ignore_errors=True)


class Run:
    """Orders the turns, and repeats those with stolen time."""

    def __init__(self, options: argparse.Namespace, folder: str) -> None:
        self.options, self.folder, self.began = options, folder, time.monotonic()
        # The stores of each system.
        self.stores = {name: list(own) for name, own in itertools.groupby(options.stores, lambda it: it.removesuffix("-everysec"))}
        # The stores run one after another, so the first must not use up the others' time for repeats.
        self.limits = {it: steal.Limits(options.stolen_percent, options.repeat_seconds / len(options.stores)) for it in options.stores}
        self.machine = machine.describe(folder, self.stores, Quorate.program)
        self.results = tails.Results(stolen_percent_max=options.stolen_percent, rows={row: {} for row in options.rows})

    def one_node(self, name: str) -> None:
        if set(self.options.rows) - {"three", "growth"}:
            with self.server(name, 1) as server:
                server.fill()
                # The snapshot empties the log, so the keys that will expire do not cause another one.
                self.trials(name, {"steady": server.steady, "snapshot": server.snapshot, "expiry": server.expiry})
                self.trials(name, {"lru": server.lru})

    def three_nodes(self, name: str) -> None:
        if "three" in self.options.rows:
            with self.server(name, 3) as server:
                server.fill()
                self.trials(name, {"three": server.steady})

    def new_nodes(self, name: str) -> None:
        def growth(store: str) -> Turn:
            with self.server(name, 1) as server:
                return server.growth(store)

        self.trials(name, {"growth": growth})

    @contextlib.contextmanager
    def server(self, name: str, nodes: int) -> Iterator[Server]:
        with works.started(SYSTEMS[name], self.folder, nodes=nodes) as system:
            server = Server(system, self.options)
            with contextlib.closing(server.client):
                yield server

    def trials(self, name: str, rows: dict[str, Callable[[str], Turn]]) -> None:
        for trial in range(self.options.trials):
            for store, row in itertools.product(rotated(self.stores[name], trial), rows):
                if row in self.options.rows:
                    turn = self.least_stolen(row, store, rows[row])
                    self.results["rows"][row].setdefault(store, []).append(turn)

    def least_stolen(self, row: str, store: str, measure: Callable[[str], Turn]) -> Turn:
        turn = steal.attempts(lambda: measure(store), lambda it: it["stolen_percent"], self.limits[store])[0]
        figures = "".join(f"{command}{ms:8.2f} ms   " for command, ms in turn["p99_ms"].items())
        machine.say(f"{time.monotonic() - self.began:4.0f} s  {row:9}{store:16}{figures}{turn['stolen_percent']} % stolen")
        return turn


class Server:
    """A running system. Each row is a method that measures one turn."""

    def __init__(self, system: System, options: argparse.Namespace) -> None:
        self.system, self.options, self.is_peer = system, options, isinstance(system, Redis)
        self.keys, self.rate = (count if len(system.ports) == 1 else count // 2 for count in (options.keys, tails.RATE))
        self.client = Connection(system.ports[system.place(system.leader)], system.label)
        # Each turn has its own seed. Otherwise its SETs would find their keys in the cache.
        self.seed = 0
        # The time allowed for writing the keys that will expire.
        self.lead_seconds = 0.0

    def fill(self) -> None:
        self.lead_seconds = 0.5 * self.write("SET {key} {value}", self.keys)
        self.system.wait_until_saved()
        self.system.wait_until_settled()
        self.system.wait_until_quiet()

    def steady(self, store: str) -> Turn:
        return self.turn(store)

    def snapshot(self, store: str) -> Turn:
        return self.turn(store, disturb=lambda: self.client.call("BGREWRITEAOF" if self.is_peer else "BGSAVE"), is_over=self.is_saved)

    def expiry(self, store: str) -> Turn:
        count = self.keys // 3
        while True:
            due = time.time() + self.lead_seconds + 3 * MARGIN_SECONDS
            seconds = self.write(f"SET brief:{{key}} {{value}} PXAT {due * 1000:.0f}", count, value_bytes=20)
            self.system.wait_until_saved()
            goal = self.statistic("expired_keys") + count
            if time.time() < due - 2 * MARGIN_SECONDS:
                break
            self.lead_seconds = 1.5 * max(seconds, self.lead_seconds)
        return self.turn(store, prepare=lambda: pause(due - MARGIN_SECONDS - time.time()),
                         is_over=lambda: self.statistic("expired_keys") >= goal)

    def lru(self, store: str) -> Turn:
        def top_up() -> None:
            # This runs under the load, because the peers count its connections as used memory.
            if self.is_peer:
                # Their timer shrinks the buffers of new connections. Hurry it, or that would make room during the turn.
                self.client.call("CONFIG", "SET", "hz", 500)
                pause(2 * MARGIN_SECONDS)
                self.client.call("CONFIG", "SET", "hz", 10)
            if (memory := self.client.info("memory"))["maxmemory"] == "0":
                self.client.call("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
                self.client.call("CONFIG", "SET", "maxmemory", memory["used_memory"])
            before = self.statistic("evicted_keys")
            for batch in batches(f"{self.seed:03}", self.keys):
                self.send(batch)
                if self.statistic("evicted_keys") > before:
                    return
            raise Failure("the full cache evicts no key")

        return self.turn(store, prepare=top_up, key_factor=10)

    def growth(self, store: str) -> Turn:
        def grow() -> None:
            began = time.monotonic()
            for number, batch in enumerate(ready):
                pause(began + number * BATCH_KEYS / GROWTH_RATE - time.monotonic())
                self.send(batch)

        ready = growth_batches(self.keys)
        self.system.wait_until_quiet()
        return self.turn(store, disturb=grow, is_over=self.is_saved)

    def turn(self, store: str, *, prepare: Callable[[], object] = lambda: None, disturb: Callable[[], object] = lambda: None,
             is_over: Callable[[], bool] = lambda: True, key_factor: int = 1) -> Turn:
        """Starts the load, calls `prepare`, and measures from the call of `disturb` on."""
        for port in self.system.ports if self.is_peer else []:
            with contextlib.closing(Connection(port)) as node:
                node.call("CONFIG", "SET", "appendfsync", store.partition("-")[2] or "always")
        self.system.wait_until_saved()
        with self.load(self.keys * key_factor) as samples:
            prepare()
            pause(MARGIN_SECONDS)
            began, watch = time.monotonic(), steal.Watch()
            disturb()
            pause(began + self.options.seconds - MARGIN_SECONDS - time.monotonic())
            wait_until("the disturbance to end", is_over, pause_seconds=0.1)
            pause(MARGIN_SECONDS)
            ended, stolen_percent = time.monotonic(), watch.percent()
        return tails.turn_of([it for it in samples if began <= it[0] / 1e6 < ended], stolen_percent)

    @contextlib.contextmanager
    def load(self, keys: int) -> Iterator[list[tails.Sample]]:
        """Runs the open load during the block. The list has the samples afterwards."""
        self.seed += 1
        command = [
            self.options.generator, "--json", "--samples", "--until-eof", "--warm-up", 0, "--duration", 3600, "--seed", self.seed,
            "--target", self.system.leader if self.is_peer else self.system.follower, "--connections", CONNECTIONS,
            "--rate", self.rate, "--read-share", tails.READ_SHARE, "--keys", keys, "--value-bytes", tails.VALUE_BYTES,
        ]  # fmt: skip
        samples: list[tails.Sample] = []
        with subprocess.Popen([*map(str, command)], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as generator:
            assert generator.stderr
            if "running" not in (line := generator.stderr.readline().decode()):
                raise Failure(f"the load did not start: {line.strip()}")
            yield samples
            output, complaint = generator.communicate()
        if not output:
            raise Failure(f"the load gave no report: {complaint.decode().strip()}")
        done = json.loads(output)
        if done["errors"] or done["unanswered"]:
            raise Failure(f"{done['errors'] + done['unanswered']} requests failed: {done['first_error'] or 'no reply'}")
        samples += done["samples_us"]

    def write(self, command: str, count: int, value_bytes: int = tails.VALUE_BYTES) -> float:
        """Writes keys at full speed, and returns the seconds that it took."""
        done = works.generate(self.options.generator, "--fill", "--target", self.system.leader, "--command", command, "--keys", count,
                              "--value-bytes", value_bytes, "--connections", 16, "--pipeline", 250, "--patience", PATIENCE_SECONDS)
        return float(done["elapsed_seconds"])

    def send(self, batch: bytes) -> None:
        self.client.send_batch(batch)
        self.client.await_batch()

    def is_saved(self) -> bool:
        return not self.system.is_saving(self.system.ports[0])

    def statistic(self, name: str) -> int:
        return int(self.client.info("stats")[name])


def batches(prefix: str, count: int) -> Iterator[bytes]:
    """Yields pipelines of SETs. Their keys and values have the form of the load generator's."""
    source = random.Random(prefix)
    template = encoded("SET", f"{prefix}:{'#' * 12}", "@" * tails.VALUE_BYTES)
    template = template.replace(b"#" * 12, b"%012d").replace(b"@" * tails.VALUE_BYTES, b"%%.%db" % tails.VALUE_BYTES)
    for first in range(0, count, BATCH_KEYS):
        numbers = range(first, first + BATCH_KEYS)
        yield b"".join(template % (number, base64.b64encode(source.randbytes(tails.VALUE_BYTES))) for number in numbers)


@functools.cache
def growth_batches(count: int) -> list[bytes]:
    """Encodes the loader's requests in advance, so that it takes little processor time from the store."""
    return list(batches("key", count))


def pause(seconds: float) -> None:
    time.sleep(max(seconds, 0))
