"""Measures the capacity that shards add: one unsharded node's processor time, divided by that of the busiest shard.

  bench/run capacity                  under four minutes
  bench/run capacity --publish        also rewrites its figures in docs/reference/benchmarks.md
  bench/run capacity ordinary web     prints only these rows
  bench/run capacity --rate 0         loads each cluster as much as the machine allows
  bench/run capacity --smoke          seconds

Each shard has one node. QUORATE and QUORATE_LOAD name programs that are built already.
"""

import argparse
import contextlib
import dataclasses
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

from comparison import machine, pages, report, works
from comparison.ratios import ratio, rotated, with_spread
from comparison.sharded import started
from comparison.systems import Quorate, System, Valkey
from nodes import Failure, fields, request, wait_until

ROUNDS, TURN_SECONDS, SHARD_COUNTS = 9, 1.2, (2, 8)
KEYS, CONNECTIONS, VALUE_BYTES = 100_000, 128, 128
# A fixed rate gives all clusters the same requests. Two cores must sustain it for the web mix on eight shards.
RATE = 10_000
SLOT_COUNT = 16_384
# The percentage of each operation. All keys are drawn separately, so most operations on several keys span shards.
WEB_MIX = {
    "GET {key}": 63,
    "SET {key} {value}": 15,
    "MGET" + " {other}" * 10: 10,
    "MULTI ; " + "SET {other} {value} ; " * 3 + "EXEC": 10,
    "DEL" + " {other}" * 5: 2,
}
PLAIN_FLAGS = ("--read-share", "0.8")
WEB_FLAGS = (*(f"--command={words}" for words in WEB_MIX), "--weights", ",".join(map(str, WEB_MIX.values())))


@dataclasses.dataclass(frozen=True)
class Row:
    title: str
    flags: tuple[str, ...]
    # True if the generator sends each command to the node of its slot.
    is_direct: bool


# The web mix is last, because it leaves keys on loan.
ROWS = {
    "valkey": Row("`GET` and `SET`, Valkey Cluster", PLAIN_FLAGS, True),
    "direct": Row("`GET` and `SET`, direct ports", PLAIN_FLAGS, True),
    "ordinary": Row("`GET` and `SET`, ordinary ports", PLAIN_FLAGS, False),
    "web": Row("web mix, ordinary ports", WEB_FLAGS, False),
}


@dataclasses.dataclass(frozen=True)
class Nodes:
    """One unsharded node, or the node of each shard."""

    ports: list[int]
    pids: list[int]


class ValkeyMasters(System):
    """Masters without replicas that sync every write. Several form a cluster."""

    label = Valkey.label

    def start(self) -> None:
        for node, (port, bus_port) in enumerate(zip(self.ports, self.peer_ports, strict=True), 1):
            data = self.folder / f"node-{node}"
            data.mkdir()
            # A rewrite runs in a child, whose time would count in a later turn.
            self.spawn(
                machine.reference(Valkey.reference), "--port", port, "--bind", "127.0.0.1", "--dir", data, "--save", "",
                "--appendonly", "yes", "--appendfsync", "always", "--auto-aof-rewrite-percentage", 0,
                *(["--cluster-enabled", "yes", "--cluster-port", bus_port] if len(self.ports) > 1 else []),
            )  # fmt: skip

    def roles(self) -> tuple[int, int] | None:
        return (self.ports[0], self.ports[0]) if all(request(port, "PING") == "+PONG" for port in self.ports) else None

    def form_cluster(self) -> None:
        count = len(self.ports)
        for place, port in enumerate(self.ports):
            request(port, "CLUSTER", "ADDSLOTSRANGE", str(SLOT_COUNT * place // count), str(SLOT_COUNT * (place + 1) // count - 1))
            for other, bus_port in zip(self.ports[:place], self.peer_ports, strict=False):
                request(port, "CLUSTER", "MEET", "127.0.0.1", str(other), str(bus_port))
        wait_until("Valkey's cluster", lambda: all(fields(request(it, "CLUSTER", "INFO"))["cluster_state"] == "ok" for it in self.ports))


@contextlib.contextmanager
def quorate_nodes(count: int, folder: str, generator: Path) -> Iterator[Nodes]:
    with started(count, folder, generator, nodes=1) as cluster:
        cluster.add(count)
        yield Nodes([shard.ports[0] for shard in cluster.shards], cluster.pids())


@contextlib.contextmanager
def valkey_nodes(count: int, folder: str) -> Iterator[Nodes]:
    with tempfile.TemporaryDirectory(dir=folder) as own, ValkeyMasters(Path(own) / "nodes", count) as masters:
        if count > 1:
            masters.form_cluster()
        yield Nodes(masters.ports, [process.pid for process in masters.processes])


def load(generator: Path, nodes: Nodes, is_direct: bool, *flags: object) -> int:
    """Runs the generator with equally many connections to each node. Returns the number of operations."""
    count, targets = len(nodes.ports), ",".join(f"127.0.0.1:{port}" for port in nodes.ports)
    connections = ("--cluster", "--connections", CONNECTIONS // count) if is_direct and count > 1 else ("--connections", CONNECTIONS)
    outcome = works.generate(generator, "--target", targets, *connections, "--value-bytes", VALUE_BYTES, "--patience", 60, *flags)
    if outcome["errors"] or outcome["unanswered"]:
        raise Failure(f"a command has failed: {outcome['first_error'] or 'it got no reply'}")
    return int(outcome["replies"])


def measure(row: Row, clusters: list[Nodes], generator: Path, options: argparse.Namespace) -> list[list[str]]:
    """Returns the table's row for each cluster but the first, which is the unsharded node."""
    # Each node's microseconds for one operation, for each cluster and round.
    times: list[list[list[float]]] = [[] for _ in clusters]
    flags = ("--keys", options.keys, "--pipeline", options.pipeline, "--warm-up", 0, "--duration", options.seconds)
    pace = ("--rate", options.rate) if options.rate else ()
    for number in range(options.rounds):
        for nodes, own in rotated(list(zip(clusters, times, strict=True)), number):
            before = [machine.cpu_seconds(pid) for pid in nodes.pids]
            count = load(generator, nodes, row.is_direct, *row.flags, *flags, *pace, "--seed", number)
            own.append([(machine.cpu_seconds(pid) - seconds) * 1e6 / count for pid, seconds in zip(nodes.pids, before, strict=True)])
    unsharded = with_spread([turn[0] for turn in times[0]])
    lines: list[list[str]] = []
    for nodes, own in zip(clusters[1:], times[1:], strict=True):
        busiest, total = (with_spread([combine(turn) for turn in own]) for combine in (max, sum))
        lines.append(["" if lines else row.title, str(len(nodes.ports)), unsharded, total, busiest, ratio(unsharded, busiest)])
        machine.say(" | ".join(lines[-1]))
    return lines


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", metavar="ROW", help=f"some of {' '.join(ROWS)} (default: all; valkey only if it is installed)")
    parser.add_argument("--smoke", action="store_true")
    parser.add_argument("--publish", action="store_true", help="replace these figures in the manual")
    parser.add_argument("--rounds", type=int, default=ROUNDS)
    parser.add_argument("--pipeline", type=int, default=1, help="the operations in flight on each connection (default: %(default)s)")
    parser.add_argument("--rate", type=int, default=RATE, help="operations a second; 0 is as many as possible (default: %(default)s)")
    parser.add_argument("--dir", help="a directory on a disk, for the data")
    parser.set_defaults(seconds=TURN_SECONDS, keys=KEYS, shard_counts=SHARD_COUNTS)
    options = parser.parse_args()
    if unknown := set(options.rows) - ROWS.keys():
        parser.error(f"unknown row: {', '.join(sorted(unknown))}")
    if min(options.rounds, options.pipeline) < 1 or options.rate < 0:
        parser.error("--rounds and --pipeline must be positive, and --rate must not be negative")
    if options.publish and (options.rows or options.smoke or options.pipeline > 1 or options.rate != RATE):
        parser.error("--publish needs all rows, and none of --smoke, --pipeline and --rate")
    if options.smoke:
        options.rounds, options.seconds, options.keys, options.shard_counts = 1, 0.3, 2_000, SHARD_COUNTS[:1]
        options.rate = min(options.rate, 1_000)
    has_valkey = machine.reference_path(Valkey.reference).exists()
    options.rows = options.rows or [name for name in ROWS if name != "valkey" or has_valkey]
    return options


def main() -> None:
    options = arguments()
    Quorate.program, generator = machine.build(False)
    folder, lines = machine.work_folder(options.dir), []
    try:
        described = machine.describe(folder, options.rows, Quorate.program)
        for is_valkey in (True, False):
            rows = [row for name, row in ROWS.items() if name in options.rows and (name == "valkey") == is_valkey]
            with contextlib.ExitStack() as stack:
                clusters = [
                    stack.enter_context(valkey_nodes(count, folder) if is_valkey else quorate_nodes(count, folder, generator))
                    for count in ((1, *options.shard_counts) if rows else ())
                ]
                for nodes in clusters:
                    load(generator, nodes, True, "--keys", options.keys, "--fill", "--pipeline", 32)
                lines += [line for row in rows for line in measure(row, clusters, generator, options)]
    finally:
        shutil.rmtree(folder, ignore_errors=True)
    pace = f"{options.rate:,} operations a second" if options.rate else "as many operations as they could"
    depth = "without pipelines" if options.pipeline == 1 else f"in pipelines of {options.pipeline}"
    method = (
        f"{CONNECTIONS} connections, spread over all nodes, sent {pace} {depth}. They drew from {options.keys:,} keys with values of "
        f"{VALUE_BYTES} bytes. A figure is the median of {options.rounds} rounds."
    )
    head = ["processor µs for one operation", "shards", "unsharded node", "all nodes", "busiest node", "unsharded ÷ busiest"]
    part = [*report.paragraph(pages.origin(described, "bench/run capacity") + " " + method), *report.table(head, lines)]
    print(*part, sep="\n")
    if options.publish:
        # Each row has a line for each number of shards.
        most = lines[len(SHARD_COUNTS) - 1 :: len(SHARD_COUNTS)]
        pages.publish_part("capacity", part, described, {name: line[-1] for name, line in zip(options.rows, most, strict=True)})
