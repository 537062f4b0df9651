"""Measures the capacity that shards add: one unsharded node's processor time, divided by that of the busiest shard.

  bench/run capacity                  about seven minutes: at a fixed rate, and at full load
  bench/run capacity --publish        also rewrites its figures in docs/reference/benchmarks.md
  bench/run capacity ordinary web     prints only these rows
  bench/run capacity --rate 0         measures only at full load
  bench/run capacity --smoke          seconds

Each shard has one node. The rows of Valkey and of twemproxy (Debian's nutcracker) need those programs.
QUORATE and QUORATE_LOAD name programs that are built already.
"""

import argparse
import contextlib
import dataclasses
import functools
import json
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from comparison import machine, pages, report, steal, works
from comparison.ratios import TRIALS, ratio, rotated, with_spread
from comparison.sharded import started
from comparison.systems import Quorate, Redis, System, Valkey
from nodes import Failure, fields, request, wait_until

ROUNDS, TURN_SECONDS, SHARD_COUNTS = 5, 1.2, (2, 8)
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
# twemproxy has no transactions. Their commands alone run as with `split-commands`.
PROXIED_MIX = {words.removeprefix("MULTI ; ").removesuffix(" ; EXEC"): share for words, share in WEB_MIX.items()}
PLAIN_FLAGS = ("--read-share", "0.8")
WEB_FLAGS, PROXIED_FLAGS = (
    (*(f"--command={words}" for words in mix), "--weights", ",".join(map(str, mix.values()))) for mix in (WEB_MIX, PROXIED_MIX)
)
# Debian installs it outside the PATH of ordinary users.
TWEMPROXY = shutil.which("nutcracker") or shutil.which("/usr/sbin/nutcracker")


@dataclasses.dataclass(frozen=True)
class Row:
    title: str
    system: str
    flags: tuple[str, ...]
    # True if the generator sends each command to the node of its slot.
    is_direct: bool = False
    # The value of Quorate's setting.
    split_commands: str = "no"


# The atomic web mix is last, because it leaves keys on loan.
ROWS = {
    "valkey": Row("`GET` and `SET`, Valkey Cluster", "valkey", PLAIN_FLAGS, is_direct=True),
    "direct": Row("`GET` and `SET`, direct ports", "quorate", PLAIN_FLAGS, is_direct=True),
    "twemproxy": Row("`GET` and `SET`, twemproxy and Redis", "redis", PLAIN_FLAGS),
    "ordinary": Row("`GET` and `SET`, ordinary ports", "quorate", PLAIN_FLAGS),
    "twemproxy-web": Row("web mix without `MULTI`, twemproxy and Redis", "redis", PROXIED_FLAGS),
    "split": Row("web mix, ordinary ports, `split-commands yes`", "quorate", WEB_FLAGS, split_commands="yes"),
    "web": Row("web mix, ordinary ports", "quorate", WEB_FLAGS),
}


@dataclasses.dataclass(frozen=True)
class Nodes:
    """One unsharded node, or the node of each shard."""

    ports: list[int]
    # The processes of each node. A Redis and its proxy count as one node.
    pids: list[tuple[int, ...]]

    def cpu_seconds(self) -> list[float]:
        return [sum(map(machine.cpu_seconds, own)) for own in self.pids]


class Servers(System):
    """Servers without a leader, which are ready once all answer."""

    def roles(self) -> tuple[int, int] | None:
        return (self.ports[0], self.ports[0]) if all(request(port, "PING") == "+PONG" for port in self.ports) else None


class Masters(Servers):
    """Masters without replicas that sync every write. Several of Valkey form a cluster."""

    def __init__(self, folder: Path, count: int, kind: type[Redis]) -> None:
        super().__init__(folder, count)
        self.label, self.program = kind.label, machine.reference(kind.reference)
        self.is_cluster = kind is Valkey and count > 1

    def start(self) -> None:
        for node, (port, bus_port) in enumerate(zip(self.ports, self.peer_ports, strict=True), 1):
            data = self.folder / f"node-{node}"
            data.mkdir()
            # A rewrite runs in a child, whose time would count in a later turn.
            self.spawn(
                self.program, "--port", port, "--bind", "127.0.0.1", "--dir", data, "--save", "",
                "--appendonly", "yes", "--appendfsync", "always", "--auto-aof-rewrite-percentage", 0,
                *(["--cluster-enabled", "yes", "--cluster-port", bus_port] if self.is_cluster else []),
            )  # fmt: skip

    def form_cluster(self) -> None:
        count = len(self.ports)
        for place, port in enumerate(self.ports):
            request(port, "CLUSTER", "ADDSLOTSRANGE", str(SLOT_COUNT * place // count), str(SLOT_COUNT * (place + 1) // count - 1))
            for other, bus_port in zip(self.ports[:place], self.peer_ports, strict=False):
                request(port, "CLUSTER", "MEET", "127.0.0.1", str(other), str(bus_port))
        wait_until("Valkey's cluster", lambda: all(fields(request(it, "CLUSTER", "INFO"))["cluster_state"] == "ok" for it in self.ports))


class Proxies(Servers):
    """One twemproxy for each master. Each of them reaches all masters, as a relay does."""

    label = "twemproxy"

    def __init__(self, folder: Path, masters: Masters) -> None:
        super().__init__(folder, len(masters.ports))
        self.servers = [f"127.0.0.1:{port}:1 shard-{place}" for place, port in enumerate(masters.ports)]

    def start(self) -> None:
        for port, stats_port in zip(self.ports, self.peer_ports, strict=True):
            # The default distribution is uneven, which would count against the busiest node.
            pool = {"listen": f"127.0.0.1:{port}", "redis": True, "hash": "murmur", "distribution": "modula", "preconnect": True}
            lines = [f"{name}: {json.dumps(value)}" for name, value in pool.items()] + ["servers:", *(f"  - {it}" for it in self.servers)]
            config = self.folder / f"{port}.yml"
            config.write_text("\n  ".join(["shards:", *lines]) + "\n")
            self.spawn(
                TWEMPROXY, "--conf-file", config, "--output", "/dev/stderr", "--pid-file", config.with_suffix(".pid"),
                "--stats-addr", "127.0.0.1", "--stats-port", stats_port,
            )  # fmt: skip


@contextlib.contextmanager
def running(system: str, count: int, folder: str, generator: Path) -> Iterator[Nodes]:
    if system == "quorate":
        with started(count, folder, generator, nodes=1) as cluster:
            cluster.add(count)
            yield Nodes([shard.ports[0] for shard in cluster.shards], [(pid,) for pid in cluster.pids()])
        return
    kind = Valkey if system == "valkey" else Redis
    with tempfile.TemporaryDirectory(dir=folder) as own, Masters(Path(own) / "nodes", count, kind) as masters:
        if masters.is_cluster:
            masters.form_cluster()
        if masters.is_cluster or count == 1:
            yield Nodes(masters.ports, [(process.pid,) for process in masters.processes])
            return
        with Proxies(Path(own) / "proxies", masters) as proxies:
            pairs = zip(masters.processes, proxies.processes, strict=True)
            yield Nodes(proxies.ports, [(master.pid, proxy.pid) for master, proxy in pairs])


def load(generator: Path, nodes: Nodes, is_direct: bool, *flags: object) -> int:
    """Runs the generator with equally many connections to each node. Returns the number of operations."""
    count, targets = len(nodes.ports), ",".join(f"127.0.0.1:{port}" for port in nodes.ports)
    connections = ("--cluster", "--connections", CONNECTIONS // count) if is_direct and count > 1 else ("--connections", CONNECTIONS)
    outcome = works.generate(generator, "--target", targets, *connections, "--value-bytes", VALUE_BYTES, "--patience", 60, *flags)
    if outcome["errors"] or outcome["unanswered"]:
        raise Failure(f"a command has failed: {outcome['first_error'] or 'it got no reply'}")
    return int(outcome["replies"])


def measure(row: Row, rate: int, clusters: list[Nodes], generator: Path, options: argparse.Namespace) -> list[list[str]]:
    """Returns the table's row for each cluster but the first, which is the unsharded node."""
    # Each node's microseconds for one operation, for each cluster and round.
    times: list[list[list[float]]] = [[] for _ in clusters]
    flags = ("--keys", options.keys, "--pipeline", options.pipeline, "--warm-up", 0, "--duration", options.seconds)
    pace = ("--rate", rate) if rate else ()
    for nodes in clusters if row.system == "quorate" else []:
        if (reply := request(nodes.ports[0], "CONFIG", "SET", "split-commands", row.split_commands, seconds=60)) != "+OK":
            raise Failure(f"split-commands was not set: {reply}")

    def turn(nodes: Nodes, seed: int) -> list[float]:
        before = nodes.cpu_seconds()
        count = load(generator, nodes, row.is_direct, *row.flags, *flags, *pace, "--seed", seed)
        return [(after - seconds) * 1e6 / count for after, seconds in zip(nodes.cpu_seconds(), before, strict=True)]

    for number in range(options.rounds):
        for nodes, own in rotated(list(zip(clusters, times, strict=True)), number):
            own.append(steal.seeded_turn(functools.partial(turn, nodes), number))
    unsharded = with_spread([turn[0] for turn in times[0]])
    lines: list[list[str]] = []
    for nodes, own in zip(clusters[1:], times[1:], strict=True):
        busiest, total = (with_spread([combine(turn) for turn in own]) for combine in (max, sum))
        lines.append(["" if lines else row.title, str(len(nodes.ports)), unsharded, total, busiest, ratio(unsharded, busiest)])
        machine.say(" | ".join(lines[-1]))
    return lines


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", metavar="ROW", help=f"some of {' '.join(ROWS)} (default: all whose programs are installed)")
    parser.add_argument("--smoke", action="store_true")
    parser.add_argument("--publish", action="store_true", help="replace these figures in the manual")
    parser.add_argument("--rounds", type=int, default=ROUNDS)
    parser.add_argument("--pipeline", type=int, default=1, help="the operations in flight on each connection (default: %(default)s)")
    parser.add_argument("--rate", type=int, default=RATE, help="the fixed rate, in operations a second; 0 omits it (default: %(default)s)")
    parser.add_argument("--dir", help="a directory on a disk, for the data")
    parser.set_defaults(seconds=TURN_SECONDS, keys=KEYS, shard_counts=SHARD_COUNTS)
    options = parser.parse_args()
    if unknown := set(options.rows) - ROWS.keys():
        parser.error(f"unknown row: {', '.join(sorted(unknown))}")
    if min(options.rounds, options.pipeline) < 1 or options.rate < 0:
        parser.error("--rounds and --pipeline must be positive, and --rate must not be negative")
    if options.publish and (options.rows or options.smoke or options.pipeline > 1 or options.rate != RATE or options.rounds < TRIALS):
        parser.error(f"--publish needs all rows, at least {TRIALS} rounds, and none of --smoke, --pipeline and --rate")
    if options.smoke:
        options.rounds, options.seconds, options.keys, options.shard_counts = 1, 0.3, 2_000, SHARD_COUNTS[:1]
        options.rate = min(options.rate, 1_000)
    has_valkey, has_redis = (machine.reference_path(kind.reference).exists() for kind in (Valkey, Redis))
    is_installed = {"quorate": True, "valkey": has_valkey, "redis": has_redis and TWEMPROXY is not None}
    options.rows = [name for name, row in ROWS.items() if (name in options.rows if options.rows else is_installed[row.system])]
    if not TWEMPROXY and (options.publish or any(ROWS[name].system == "redis" for name in options.rows)):
        parser.error("twemproxy is missing: install the package nutcracker")
    return options


def method(options: argparse.Namespace) -> str:
    depth = "without pipelines" if options.pipeline == 1 else f"in pipelines of {options.pipeline}"
    proxies = " A node of Redis includes its own twemproxy, but the unsharded one has none."
    return (
        f"{CONNECTIONS} connections, spread over all nodes, sent operations {depth}. They drew from {options.keys:,} keys with values of "
        f"{VALUE_BYTES} bytes. There were {options.rounds} rounds."
    ) + (proxies if any(ROWS[name].system == "redis" for name in options.rows) else "")


def main() -> None:
    options = arguments()
    Quorate.program, generator = machine.build(False)
    rates = ({"paced": options.rate} if options.rate else {}) | {"full": 0}
    systems = sorted({ROWS[name].system for name in options.rows}, reverse=True)
    # The table's lines for each pace and row.
    lines: dict[str, dict[str, list[list[str]]]] = {pace: {name: [] for name in options.rows} for pace in rates}
    folder = machine.work_folder(options.dir)
    try:
        described = machine.describe(folder, systems, Quorate.program)
        if TWEMPROXY and "redis" in systems:
            banner = subprocess.run([TWEMPROXY, "--version"], capture_output=True, text=True, check=True).stderr
            described["versions"]["twemproxy"] = banner.splitlines()[0].rpartition("-")[2]
        for system in systems:
            with contextlib.ExitStack() as stack:
                clusters = [stack.enter_context(running(system, count, folder, generator)) for count in (1, *options.shard_counts)]
                for nodes in clusters:
                    load(generator, nodes, system != "redis", "--keys", options.keys, "--fill", "--pipeline", 32)
                for name in (it for it in options.rows if ROWS[it].system == system):
                    for pace, rate in rates.items():
                        lines[pace][name] = measure(ROWS[name], rate, clusters, generator, options)
    finally:
        shutil.rmtree(folder, ignore_errors=True)
    tables: list[str] = []
    for pace, rate in rates.items():
        title = "processor µs for one operation, " + (f"at {rate:,} a second" if rate else "at full load")
        head = [title, "shards", "unsharded node", "all nodes", "busiest node", "unsharded ÷ busiest"]
        tables += ["", *report.table(head, [line for own in lines[pace].values() for line in own])]
    gains = {pace: {name: [line[-1] for line in own] for name, own in rows.items()} for pace, rows in lines.items()}
    pages.finish("capacity", pages.Part(machine=described, method=method(options), figures=gains), tables[1:], options.publish)
