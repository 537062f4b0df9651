"""Measures the bytes of a key or an element, and Quorate's peaks of memory.

A key's figure divides all anonymous memory of the process. Subtracting an empty process would not repeat: that still holds memory from
its start, and pages of the program that the kernel drops later. Each row has at least 400 MB instead, so that fixed costs matter little.
"""

import contextlib
import dataclasses
import math
import signal
import statistics
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import TypedDict

from nodes import OPENER, PATIENCE_SECONDS, Connection, request, serve_command, wait_until

from . import machine, single, works
from .machine import say
from .ratios import figure, printed, ratio, with_range
from .report import mebibytes, number, table
from .single import Server, template, text
from .systems import SYSTEMS, Quorate

KEYS, SMOKE_KEYS = 10_000_000, 10_000
# A node's `used_memory`, and its resident bytes at rest and at the peak, by event and trial.
Peaks = dict[str, list[list[int]]]
# Quorate returns free memory once a second.
REST_SECONDS = 2.2
BACKGROUND_SECONDS_MAX = 600
# After a snapshot, each log entry merges the copies of more than this many keys.
MERGED_KEYS = 1000
KEY = ("key:%011d", 15)
# With little data, a leader keeps at most 160 MiB of log for a follower that lags.
PADDING_MIB = 192


class Size(TypedDict):
    count: int
    # The bytes of one key or element, by system and trial.
    bytes: dict[str, list[float]]


Sizes = dict[str, Size]


@dataclasses.dataclass(frozen=True)
class Row:
    title: str
    # The number of its keys or elements, as a share of `--keys`.
    share: float
    template: bytes
    # Returns the values for the template from the number of a key or element.
    values: Callable[[int], tuple[object, ...]]

    def count(self, keys: int) -> int:
        return max(int(keys * self.share), 2)

    def pipelines(self, start: int, end: int) -> Iterator[bytes]:
        return (b"".join([self.template % self.values(n) for n in batch]) for batch in single.batches(start, end))


def string(title: str, share: float, size: int, *options: str) -> Row:
    return Row(title, share, template("SET", KEY, ("%b", size), *options), lambda n: (n, text(n, size)))


FIELDS: list[str | tuple[str, int]] = [word for field in range(10) for word in (f"field{field}", ("%b", 10))]
ROWS = {
    "counter": Row("counter", 1, template("INCRBY", KEY, "123456"), lambda n: (n,)),
    "string-32": string("string of 32 bytes", 1, 32),
    "string-128": string("string of 128 bytes", 1 / 2, 128),
    "expiring": string("string of 128 bytes with an expiry", 1 / 2, 128, "EX", "86400"),
    "hash": Row("hash of 10 fields: names of 6 bytes, values of 10", 1 / 4, template("HSET", KEY, *FIELDS),
                lambda n: (n, *[text(n, 10)] * 10)),
    "set": Row("set of 5 members of 8 bytes", 1 / 2, template("SADD", KEY, *[(f"{member}%b", 8) for member in "abcde"]),
               lambda n: (n, *[text(n, 7)] * 5)),
    "string-1000": string("string of 1,000 bytes", 1 / 8, 1000),
    "sorted-set": Row("member of 15 bytes in a large sorted set", 1, template("ZADD", "ranking", ("%d", 9), KEY),
                      lambda n: (10**8 + n * 2654435761 % (9 * 10**8), n)),
    "list": Row("element of 100 bytes in a large list", 1 / 2, template("RPUSH", "list", ("%b", 100)), lambda n: (text(n, 100),)),
    "stream": Row("entry of 10 bytes in a large stream", 2, template("XADD", "stream", "*", "field", ("%b", 10)), lambda n: (text(n, 10),)),
}  # fmt: skip
EVENTS = {"overwrite": "every key is overwritten during snapshots", "install": "a follower installs a snapshot"}


def measure(name: str, systems: Sequence[str], folder: str, keys: int, trials: int) -> Size:
    """Fills new servers in each trial."""
    count = ROWS[name].count(keys)
    sizes: dict[str, list[float]] = {system: [] for system in systems}
    for _ in range(trials):
        with contextlib.ExitStack() as stack:
            servers = [Server(stack, system, folder, ()) for system in systems]
            single.feed([server.connection for server in servers], ROWS[name].pipelines(0, count))
            for server in servers:
                finish_background_work(server.connection, bool(single.quorate_program(server.system)), count)
            if keys > SMOKE_KEYS:
                resting_bytes([server.process.pid for server in servers])
            for server in servers:
                sizes[server.system].append(round(machine.allocated_bytes(server.process.pid) / count, 2))
        say(f"{name:14}" + "".join(f"{system:>9} {figure(own[-1]):>6} bytes" for system, own in sizes.items()))
    return Size(count=count, bytes=sizes)


def finish_background_work(connection: Connection, is_quorate: bool, keys: int) -> None:
    """Lets a server free its temporary copies now. An idle server would take many seconds for that."""
    if is_quorate:
        wait_until("a snapshot to end", lambda: not single.is_saving(connection), seconds=BACKGROUND_SECONDS_MAX)
        for _ in range(keys // MERGED_KEYS):
            connection.call("DEL", "absent")
        return

    def has_rehashed() -> bool:
        # Each lookup advances the rehashing.
        single.feed([connection], [template("EXISTS", "absent") * single.BATCH])
        return connection.info("memory").get("mem_overhead_db_hashtable_rehashing", "0") == "0"

    wait_until(f"{connection.label} to rehash", has_rehashed, seconds=BACKGROUND_SECONDS_MAX, pause_seconds=0)
    connection.call("MEMORY", "PURGE")


def resting_bytes(pids: Sequence[int]) -> dict[int, int]:
    """Waits until no process shrinks by a hundredth during a rest, and returns their resident bytes."""
    now = {pid: machine.resident_bytes(pid) for pid in pids}
    while True:
        time.sleep(REST_SECONDS)
        before, now = now, {pid: machine.resident_bytes(pid) for pid in pids}
        if all(now[pid] > before[pid] * 0.99 for pid in pids):
            return now


class Cluster(Quorate):
    """Three nodes that serve their metrics."""

    def start(self) -> None:
        self.admin_ports = machine.free_ports(len(self.ports))
        for node, (port, admin_port) in enumerate(zip(self.ports, self.admin_ports, strict=True), 1):
            flags = ["--admin-bind", f"127.0.0.1:{admin_port}", "--request-timeout", "60s"]
            self.spawn(*serve_command(self.program, node, port, self.peer_ports, self.folder / f"node-{node}", *flags))

    def snapshots_received(self, place: int) -> int:
        self.check()
        with OPENER.open(f"http://127.0.0.1:{self.admin_ports[place]}/metrics", timeout=PATIENCE_SECONDS) as reply:
            lines = reply.read().decode().splitlines()
        return next(int(line.split()[-1]) for line in lines if line.startswith("quorate_snapshots_received_total"))


def measure_peaks(folder: str, keys: int, trials: int) -> Peaks:
    outcomes = [peaks_trial(folder, keys) for _ in range(trials)]
    return {event: [outcome[event] for outcome in outcomes] for event in EVENTS}


def peaks_trial(folder: str, keys: int) -> dict[str, list[int]]:
    """Pauses a follower, overwrites every key while the leader writes snapshots, and lets the follower catch up."""
    row = ROWS["string-128"]
    with works.started(Cluster, folder) as cluster, contextlib.ExitStack() as stack:
        leader, follower = cluster.place(cluster.leader), cluster.place(cluster.follower)
        port = cluster.ports[leader]
        leader_pid, follower_pid = cluster.processes[leader].pid, cluster.processes[follower].pid
        connection = Connection(port, cluster.label)
        stack.callback(connection.close)
        say("memory: three nodes get their keys")
        single.feed([connection], row.pipelines(0, keys))
        cluster.wait_until_saved()
        finish_background_work(connection, True, keys)
        data, rest = int(connection.info("memory")["used_memory"]), resting_bytes([leader_pid, follower_pid])
        received = cluster.snapshots_received(follower)
        cluster.processes[follower].send_signal(signal.SIGSTOP)

        say(f"memory: {EVENTS['overwrite']}")
        forget_peak(leader_pid)
        single.feed([connection], overwrites(row, keys, port))
        wait_until("a snapshot to end", lambda: not cluster.is_saving(port))
        peaks = {"overwrite": [data, rest[leader_pid], peak_bytes(leader_pid)]}

        say(f"memory: {EVENTS['install']}")
        # With few keys, the follower could catch up from the log.
        single.feed([connection], [template("SET", "padding", "x" * (1 << 20)) + template("DEL", "padding")] * PADDING_MIB)
        # SAVE is refused while a snapshot runs.
        wait_until("the leader to save", lambda: request(port, "SAVE", seconds=PATIENCE_SECONDS), lambda reply: reply == "+OK")
        forget_peak(follower_pid)
        cluster.processes[follower].send_signal(signal.SIGCONT)
        wait_until("the follower to get a snapshot", lambda: cluster.snapshots_received(follower) > received, pause_seconds=0.2)
        cluster.wait_until_settled()
        return peaks | {"install": [data, rest[follower_pid], peak_bytes(follower_pid)]}


def overwrites(row: Row, keys: int, port: int) -> Iterator[bytes]:
    """Yields a write of a new value to each key, in a scattered order. It asks for a snapshot whenever none runs."""
    step = next(step for step in range(keys * 5 // 8 + 1, 2 * keys + 2) if math.gcd(step, keys) == 1)
    for count, batch in enumerate(single.batches(0, keys)):
        if count % 10 == 0:
            # The reply is an error while a snapshot runs.
            request(port, "BGSAVE", seconds=PATIENCE_SECONDS)
        yield b"".join([row.template % (n * step % keys, *row.values(keys + n)[1:]) for n in batch])


def forget_peak(pid: int) -> None:
    """Resets the kernel's record of the largest resident set: see proc(5)."""
    Path(f"/proc/{pid}/clear_refs").write_text("5")


def peak_bytes(pid: int) -> int:
    return int(Path(f"/proc/{pid}/status").read_text().partition("VmHWM:")[2].split()[0]) * 1024


def ratios(sizes: Sizes) -> dict[str, str]:
    """Returns our size divided by the smallest peer's, for each row that has a peer."""
    medians = {name: {system: statistics.median(own) for system, own in row["bytes"].items()} for name, row in sizes.items()}
    peers = {name: [size for system, size in row.items() if system != "quorate"] for name, row in medians.items()}
    return {name: ratio(figure(medians[name]["quorate"]), figure(min(own))) for name, own in peers.items() if own}


def geometric_mean(sizes: Sizes) -> str:
    return figure(statistics.geometric_mean(map(printed, ratios(sizes).values())))


def lines(sizes: Sizes) -> list[str]:
    systems, column = next((list(row["bytes"]) for row in sizes.values()), []), ratios(sizes)
    head = ["bytes of one", "number", *(SYSTEMS[system].label for system in systems)]
    rows = [[ROWS[name].title, number(row["count"]), *map(with_range, row["bytes"].values())] for name, row in sizes.items()]
    if not column:
        return table(head, rows)
    rows = [[*row, cell] for row, cell in zip(rows, column.values(), strict=True)]
    return table([*head, "Quorate ÷ the better"], [*rows, ["**geometric mean**", *[""] * (len(head) - 1), f"**{geometric_mean(sizes)}**"]])


def peak_lines(peaks: Peaks) -> list[str]:
    cells = {event: [with_range(sizes, mebibytes) for sizes in zip(*trials, strict=True)] for event, trials in peaks.items()}
    rows = [[EVENTS[event], data, rest, peak, ratio(peak, rest), ratio(peak, data)] for event, (data, rest, peak) in cells.items()]
    head = ["event", "data, MiB", "at rest, MiB", "peak, MiB", "peak ÷ rest", "peak ÷ data"]
    return table(head, rows)
